import EtcdAuth
import EtcdBase
import EtcdGoCompatibility
import EtcdMessages
import EtcdServerLog
import Synchronization
import Testing

@testable import EtcdServer

@Suite("Steps of slow requests")
struct RequestTraceTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

    private func fields(_ trace: RequestTrace) -> [String: LogField.Value] {
        Dictionary(
            uniqueKeysWithValues: trace.fields(number: 7, unixOffset: 1_000_000_000).map { ($0.key, $0.value) }
        )
    }

    @Test("the outline of a transaction's response counts the outer responses, and finds nested puts", arguments: [false, true])
    func outline(hasPut: Bool) throws {
        let nested = TxnResponse(responses: [.range(RangeResponse()), hasPut ? .put(PutResponse()) : .none])
        let response = TxnResponse(succeeded: true, responses: [.txn(nested), .deleteRange(DeleteRangeResponse()), .none])
        #expect(try TxnOutline(response.encoded()) == TxnOutline(count: 3, hasPut: hasPut))
    }

    @Test("an entry with very many operations is not decoded for the log")
    func largeEntry() {
        let entry = InternalRaftRequest(body: .txn(TxnRequest(success: Array(repeating: .put(PutRequest(key: "k")), count: 2000))))
        #expect(RequestText.entry(encoded: entry.encoded()) == "...(\(entry.encodedSize) bytes)")
    }

    @Test("the line has etcd's fields; short steps are left out")
    func line() {
        var trace = RequestTrace(
            operation: "put",
            details: [("key", "k"), ("req_size", "5")],
            begun: at(1000),
            ended: at(1250),
            steps: [
                .init(name: "first", at: at(1200)), .init(name: "short", at: at(1220)),
                .init(name: "last", at: at(1250)),
            ]
        )
        let fields = fields(trace)
        #expect(
            trace.fields(number: 7, unixOffset: 0).map(\.key) == [
                "trace_id", "operation", "detail", "duration", "start", "end", "steps", "step_count",
            ]
        )
        #expect(fields["trace_id"] == .int(7) && fields["operation"] == .string("put"))
        #expect(fields["detail"] == .string("{key:k; req_size:5; }"))
        #expect(fields["duration"] == .duration(.milliseconds(250)))
        #expect(fields["start"] == .string("1970-01-01T00:00:02.000000Z"))
        #expect(fields["end"] == .string("1970-01-01T00:00:02.250000Z"))
        // With three steps, those longer than a quarter of the threshold are logged.
        #expect(fields["steps"] == .strings(["'first'  (duration: 200ms)", "'last'  (duration: 30ms)"]))
        #expect(fields["step_count"] == .int(2))
        trace.logsAll = true
        #expect(self.fields(trace)["step_count"] == .int(3))
    }

    @Test("of keys with megabytes, the beginning and the size are written")
    func longKeys() {
        let key = String(repeating: "k", count: 1024)
        #expect(RequestTrace.text(Bytes(key)) == key && RequestTrace.text(Bytes(key + "k")) == key + "...(1025 bytes)")
    }

    @Test("a login without a token can't fill the log with the name of its user")
    func longNames() throws {
        let lines = Mutex<[String]>([])
        let logger = try ServerLogger(
            destinations: [.custom { line in lines.withLock { $0.append(String(decoding: line, as: UTF8.self)) } }])
        logger.writeRefusedLogin(String(repeating: "n", count: 1_000_000), .failed)
        let name = String(repeating: "n", count: 1024) + "...(1000000 bytes)"
        let written = lines.withLock { $0 }
        #expect(written.count == 1 && written.joined().contains("\"user\":\"\(name)\","))
    }

    @Test("a trace without details has no braces")
    func empty() {
        let trace = RequestTrace(operation: "range", begun: at(0), ended: at(101))
        #expect(fields(trace)["detail"] == .string("") && fields(trace)["steps"] == .strings([]))
    }
}
