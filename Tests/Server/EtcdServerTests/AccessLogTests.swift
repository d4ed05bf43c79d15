// The access log of a member: what its lines contain, and what happens if the disk is slow or full.

import Dispatch
import EtcdBase
import EtcdMessages
import EtcdServerConfiguration
import EtcdServerLog
import Foundation
import NIOCore
import Synchronization
import Testing

@testable import EtcdAccessLog
@testable import EtcdClientListener
@testable import EtcdServer

/// Takes the place of the file.
private final class FakeFile: Sendable {
    private let bytes = Mutex<[UInt8]>([])
    /// How many further bytes the file takes.
    private let space: Mutex<Int>

    init(space: Int = .max) { self.space = Mutex(space) }

    var lines: [Substring] { text.split(separator: "\n", omittingEmptySubsequences: false).dropLast() }
    var text: String { String(decoding: bytes.withLock { $0 }, as: UTF8.self) }

    func free(_ count: Int) { space.withLock { $0 = count } }

    func write(_ written: [UInt8]) -> LogWriteFailure? {
        let taken = space.withLock { space in
            let taken = min(space, written.count)
            space -= taken
            return taken
        }
        bytes.withLock { $0 += written.prefix(taken) }
        return taken == written.count ? nil : LogWriteFailure(writtenBytes: taken, reason: "no space left on device")
    }
}

private final class Counter: Sendable {
    private let count = Mutex(0)
    var value: Int { count.withLock { $0 } }
    func add() { count.withLock { $0 += 1 } }
}

@Suite("Access log")
struct AccessLogTests {
    private func call(_ rpc: RPC, _ request: Bytes?, _ response: Bytes? = nil, _ code: GRPCStatusCode? = .ok) -> LoggedCall {
        LoggedCall(
            rpc: rpc, caller: CallerName(user: "ann", address: "10.0.0.7"), remote: nil, request: request, response: response,
            begun: Instant(nanoseconds: 5_000_000), ended: Instant(nanoseconds: 7_000_000), code: code)
    }

    private func line(_ rpc: RPC, _ request: Bytes?, _ response: Bytes? = nil, _ code: GRPCStatusCode? = .ok) -> AccessLogLine {
        line(call(rpc, request, response, code))
    }

    private func line(_ call: LoggedCall) -> AccessLogLine {
        AccessLogLine(Bytes(text([call]))) ?? AccessLogLine(time: "", caller: nil, address: "", method: "")
    }

    /// The lines of calls.
    private func text(_ calls: [LoggedCall]) -> String {
        let file = FakeFile()
        var output = AccessLogOutput(AccessLogMeter()) { file.write($0) }
        var batch = AccessLogQueue.Batch()
        batch.calls = calls
        output.write(batch, unixOffset: 1_795_479_095_516_203_999 - 7_000_000)
        return file.text
    }

    private let header = ResponseHeader(clusterID: 1, memberID: 2, revision: 9, raftTerm: 3)

    // MARK: The file

    @Test("the file is closed when the log has ended, because the program of an embedded member goes on")
    func closedFile() throws {
        let name = "access-\(UUID().uuidString).log"
        let path = FileManager.default.temporaryDirectory.appendingPathComponent(name).path
        defer { try? FileManager.default.removeItem(atPath: path) }
        func isOpen() throws -> Bool {
            try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").contains { number in
                let target = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/fd/\(number)")
                return target?.hasSuffix(name) == true
            }
        }
        var file: AccessLogFile? = AccessLogFile(path: path, LogRotation())
        #expect(file?.write([UInt8(ascii: "\n")]) == nil)
        #expect(try isOpen())
        file = nil
        #expect(try !isOpen())
    }

    // MARK: Lines

    @Test("a line says who has called what, when and how long")
    func put() {
        let line = line(.put, PutRequest(key: "a", value: "secret", lease: 5).encoded(), PutResponse(header: header).encoded())
        var expected = AccessLogLine(
            time: "2026-11-24T00:11:35.516203Z", caller: "ann", address: "10.0.0.7", method: "etcdserverpb.KV/Put")
        expected.keys = [AccessedKeys(.put, "a", lease: 5)]
        expected.revision = 9
        expected.hasChanges = true
        expected.microseconds = 2000
        expected.code = "OK"
        #expect(line == expected)
    }

    @Test("a line has its own time and caller, also if the line before has the same second or the same connection")
    func heads() throws {
        let remote = try SocketAddress(ipAddress: "10.0.0.7", port: 4321)
        // The user, and the time in microseconds.
        let calls: [(String?, UInt64)] = [("ann", 7000), ("ann", 7001), ("bob", 490_000), (nil, 490_999)]
        let lines = text(
            calls.map { user, ended in
                LoggedCall(
                    rpc: .put, caller: CallerName(user: user, address: "10.0.0.7"), remote: remote, request: nil, response: nil,
                    begun: Instant(nanoseconds: 0), ended: Instant(nanoseconds: 1000 * ended), code: .ok)
            }
        ).split(separator: "\n").compactMap { AccessLogLine(Bytes(String($0))) }
        let times = ["35.516203", "35.516204", "35.999203", "36.000202"]
        #expect(lines.map(\.time) == times.map { "2026-11-24T00:11:\($0)Z" })
        #expect(lines.map(\.caller) == calls.map(\.0) && lines.allSatisfy { $0.address == "10.0.0.7:4321" })
    }

    @Test("a transaction shows the operations that were executed, and whether they have changed anything")
    func transactions() {
        let deletion = TxnRequest(success: [.deleteRange(DeleteRangeRequest(key: "b"))])
        let request = TxnRequest(
            compare: [Compare(key: "c", targetUnion: .value("secret"))],
            success: [.put(PutRequest(key: "a", value: "secret")), .txn(deletion)],
            failure: [.range(RangeRequest(key: "d", rangeEnd: "e"))]
        ).encoded()
        func response(_ succeeded: Bool, _ responses: [ResponseOp]) -> Bytes {
            TxnResponse(header: header, succeeded: succeeded, responses: responses).encoded()
        }
        let inner = TxnResponse(succeeded: true, responses: [.deleteRange(DeleteRangeResponse(deleted: 1))])
        let executed = line(.txn, request, response(true, [.put(PutResponse()), .txn(inner)]))
        #expect(executed.keys == [AccessedKeys(.put, "a"), AccessedKeys(.delete, "b")] && executed.hasChanges)
        let failed = line(.txn, request, response(false, [.range(RangeResponse())]))
        #expect(failed.keys == [AccessedKeys(.get, "d", end: "e")] && !failed.hasChanges && failed.revision == 9)
        let refused = line(.txn, request, nil, .permissionDenied)
        #expect(refused.keys == executed.keys + failed.keys && !refused.hasChanges && refused.code == "PermissionDenied")
    }

    @Test("a deletion counts as a change only if there was a key", arguments: [(0, false), (2, true)] as [(Int64, Bool)])
    func deletions(deleted: Int64, hasChanges: Bool) {
        let response = DeleteRangeResponse(header: header, deleted: deleted).encoded()
        #expect(line(.deleteRange, DeleteRangeRequest(key: "a", rangeEnd: "b").encoded(), response).hasChanges == hasChanges)
    }

    /// Encodes a field with text, bytes or a message.
    private func field(_ number: UInt8, _ content: [UInt8]) -> [UInt8] { [number << 3 | 2, UInt8(content.count)] + content }
    private func field(_ number: UInt8, _ text: String) -> [UInt8] { field(number, Array(text.utf8)) }

    @Test("requests of users, roles, leases and members show their names")
    func names() {
        let granted = line(.authUserGrantRole, Bytes(field(1, "bob") + field(2, "r")))
        #expect(granted.user == "bob" && granted.role == "r")
        let allowed = line(.authRoleGrantPermission, Bytes(field(1, "r") + field(2, field(2, "a") + field(3, "b"))))
        #expect(allowed.role == "r" && allowed.keys == [AccessedKeys(.grant, "a", end: "b")])
        #expect(line(.leaseRevoke, LeaseRevokeRequest(id: 0x77).encoded()).lease == 0x77)
        let lease = LeaseGrantResponse(id: 0x78, ttl: 5).encoded()
        #expect(line(.leaseGrant, LeaseGrantRequest(ttl: 5).encoded(), lease).lease == 0x78)
        // The number 171 in the first field.
        #expect(line(.memberRemove, Bytes([8, 0xAB, 1])).member == "ab")
        let watch = line(.watch, WatchRequest.create(WatchCreateRequest(key: "a", rangeEnd: "b")).encoded(), nil, nil)
        #expect(watch.keys == [AccessedKeys(.watch, "a", end: "b")] && watch.code.isEmpty)
    }

    @Test("a line has the names that the member uses, also if fields are repeated or have the wrong type")
    func unusualFields() {
        // Field 1 as a number and as bytes.
        let (number, bytes): ([UInt8], [UInt8]) = ([8, 5], field(1, ""))
        #expect(line(.unlock, Bytes(number + field(1, "k"))).keys == [AccessedKeys(.unlock, "k")])
        #expect(line(.leaseRevoke, Bytes(bytes + number)).lease == 5)
        #expect(line(.authUserAdd, Bytes(number + field(1, "bob"))).user == "bob")
        let allowed = line(.authRoleGrantPermission, Bytes(field(1, "r") + field(2, field(2, "secret")) + field(2, "")))
        #expect(allowed.keys == [AccessedKeys(.grant, "secret")])
        let resigned = line(.electionResign, Bytes(field(1, [16, 1] + field(2, "k")) + bytes))
        #expect(resigned.keys == [AccessedKeys(.unlock, "k")])
    }

    @Test("a line says that a put keeps the key's lease, and that a proclamation has changed its key")
    func keptLeases() {
        let response = PutResponse(header: header).encoded()
        let kept = #"{"op":"put","key":"k","ignore_lease":true}],"revision":9,"changed":true"#
        #expect(text([call(.put, PutRequest(key: "k", ignoreLease: true).encoded(), response)]).contains(kept))
        #expect(text([call(.electionProclaim, Bytes(field(1, field(2, "k"))), response)]).contains(kept))
        #expect(line(.electionProclaim, Bytes(field(1, field(2, "k") + [32, 7])), response).keys == [AccessedKeys(.put, "k", lease: 7)])
    }

    @Test("a large write keeps its key if its client has not waited, as long as the queue has much room")
    func cancelledWrites() {
        let request = PutRequest(key: "k", value: Bytes([UInt8](repeating: 0, count: 1 << 20))).encoded()
        let queue = AccessLogQueue {}
        for _ in 0..<100 {
            let cancelled = FinishedCall(
                rpc: .put, caller: CallerName(user: nil, address: "a"), remote: nil, request: request, response: nil,
                begun: Instant(nanoseconds: 1), ended: Instant(nanoseconds: 2), code: .canceled)
            queue.add(LoggedCall(cancelled))
        }
        let batch = queue.take()
        #expect(batch.dropped == 0)
        #expect(batch.calls.first.map(line)?.keys == [AccessedKeys(.put, "k")])
        #expect(batch.calls.last.map(line)?.omittedKeys == 1)
    }

    @Test("no line contains a value, a password or a token", arguments: RPC.allCases)
    func secrets(rpc: RPC) {
        let secret = "s3cret"
        let request: Bytes
        switch rpc {
        case .put: request = PutRequest(key: "k", value: Bytes(secret)).encoded()
        case .txn:
            let put = RequestOp.put(PutRequest(key: "k", value: Bytes(secret)))
            request = TxnRequest(compare: [Compare(key: "k", targetUnion: .value(Bytes(secret)))], success: [put]).encoded()
        // The name, and then the password and its hash, which are in different fields.
        case .authenticate, .authUserAdd, .authUserChangePassword:
            request = Bytes(field(1, "u") + field(2, secret) + field(3, secret) + field(4, secret))
        case .electionCampaign: request = Bytes(field(1, "k") + field(3, secret))
        case .electionProclaim: request = Bytes(field(1, field(2, "k")) + field(2, secret))
        // Other requests contain nothing secret. A field that is unknown to this member must not be logged, either.
        default: request = Bytes(field(15, secret))
        }
        // A response may contain a token, or earlier values.
        for response in [nil, Bytes(field(2, secret))] {
            let text = text([call(rpc, request, response)])
            #expect(!text.isEmpty && !text.contains(secret))
        }
    }

    @Test("large responses and refused requests occupy little memory, and lines still show what has changed")
    func largeCalls() {
        let large = Bytes([UInt8](repeating: 0, count: 1_000_000))
        func finished(_ request: Bytes, _ response: Bytes?, _ code: GRPCStatusCode) -> LoggedCall {
            LoggedCall(
                FinishedCall(
                    rpc: .txn, caller: CallerName(user: nil, address: "a"), remote: nil, request: request, response: response,
                    begun: Instant(nanoseconds: 1), ended: Instant(nanoseconds: 2), code: code))
        }
        let request = TxnRequest(
            success: [.put(PutRequest(key: "x"))],
            failure: [.range(RangeRequest(key: "b")), .deleteRange(DeleteRangeRequest(key: "a"))]
        ).encoded()
        let pair = KeyValue(key: "b", createRevision: 1, modRevision: 1, version: 1, value: large, lease: 0)
        let responses: [ResponseOp] = [.range(RangeResponse(kvs: [pair.encoded()])), .deleteRange(DeleteRangeResponse(deleted: 1))]
        let call = finished(request, TxnResponse(header: header, responses: responses).encoded(), .ok)
        #expect(call.sizeBytes < 1000)
        let line = line(call)
        #expect(line.keys == [AccessedKeys(.get, "b"), AccessedKeys(.delete, "a")] && line.hasChanges && line.revision == 9)
        let refused = finished(large, nil, .permissionDenied)
        #expect(refused.sizeBytes == 0 && self.line(refused).omittedKeys == 1)
        for rpc in [RPC.unlock, .electionProclaim, .leaseRevoke] { #expect(self.line(rpc, nil, nil, .canceled).omittedKeys == 1) }
    }

    @Test("a deletion whose response contains large values occupies little memory, and its line says that it has changed something")
    func largeDeletions() {
        let large = Bytes([UInt8](repeating: 0, count: 1_000_000))
        let pair = KeyValue(key: "a", createRevision: 1, modRevision: 1, version: 1, value: large, lease: 0).encoded()
        let deletion = DeleteRangeRequest(key: "a", prevKV: true)
        let deleted = DeleteRangeResponse(header: header, deleted: 1, prevKVs: [pair])
        // The conditions of the inner transaction do not hold.
        let inner = TxnRequest(success: [.put(PutRequest(key: "x"))], failure: [.deleteRange(deletion)])
        let innerResult = TxnResponse(responses: [.deleteRange(deleted)])
        let calls: [(RPC, Bytes, Bytes)] = [
            (.deleteRange, deletion.encoded(), deleted.encoded()),
            (
                .txn, TxnRequest(success: [.txn(inner)]).encoded(),
                TxnResponse(header: header, succeeded: true, responses: [.txn(innerResult)]).encoded()
            ),
        ]
        for (rpc, request, response) in calls {
            let call = LoggedCall(
                FinishedCall(
                    rpc: rpc, caller: CallerName(user: nil, address: "a"), remote: nil, request: request, response: response,
                    begun: Instant(nanoseconds: 1), ended: Instant(nanoseconds: 2), code: .ok))
            #expect(call.sizeBytes < 1000)
            let line = line(call)
            #expect(line.keys == [AccessedKeys(.delete, "a")] && line.hasChanges && line.revision == 9)
        }
    }

    @Test("verbs select the calls")
    func verbs() {
        let expected: [AccessLogVerb: [RPC]] = [
            .write: [.put, .deleteRange, .txn, .compact, .leaseRevoke, .lock, .electionResign],
            .read: [.range, .rangeStream, .electionLeader], .watch: [.watch, .electionObserve],
            .lease: [.leaseGrant, .leaseKeepAlive, .leaseTimeToLive], .auth: [.authenticate, .authUserAdd, .authUserList],
            .cluster: [.memberAdd, .memberPromote, .alarm, .defragment, .snapshot, .moveLeader, .downgrade],
            .status: [.memberList, .status, .hashKV, .healthCheck, .healthWatch, .reflectionV1, .clientUsage],
        ]
        for (verb, calls) in expected { for rpc in calls { #expect(rpc.accessLogVerb == verb, "\(rpc)") } }

        let queue = AccessLogQueue {}
        let observer = AccessLogObserver(queue, ServerConfiguration().accessLog.verbs)
        for rpc in [RPC.put, .range, .authenticate, .status] {
            observer.finished(
                FinishedCall(
                    rpc: rpc, caller: CallerName(user: nil, address: "a"), remote: nil, request: nil, response: nil,
                    begun: Instant(nanoseconds: 1), ended: Instant(nanoseconds: 2), code: .ok))
        }
        #expect(queue.take().calls.map(\.rpc) == [.put, .authenticate])
    }

    // MARK: A slow or full disk

    @Test("the queue drops calls beyond its limits, and counts them")
    func queue() {
        let wakes = Counter()
        let queue = AccessLogQueue(callsMax: 3) { wakes.add() }
        for _ in 0..<5 { queue.add(call(.put, "x")) }
        var batch = queue.take()
        #expect(batch.calls.count == 3 && batch.dropped == 2 && wakes.value == 1)

        // A single call may be larger than the limit. Otherwise it would never be logged.
        let large = Bytes([UInt8](repeating: 0, count: AccessLogQueue.bytesMax))
        for _ in 0..<2 { queue.add(call(.put, large)) }
        batch = queue.take()
        #expect(batch.calls.count == 1 && batch.dropped == 1 && wakes.value == 2)
        #expect(queue.take().dropped == 0)
    }

    @Test("a disk that hangs costs lines, but delays no call")
    func slowDisk() throws {
        let (isWriting, mayWrite) = (DispatchSemaphore(value: 0), DispatchSemaphore(value: 0))
        let (file, messages) = (FakeFile(), FakeFile())
        let logger = try ServerLogger(destinations: [.custom { _ = messages.write($0) }])
        let log = AccessLog(path: "a.log", logger, callsMax: 4) { bytes in
            if !bytes.isEmpty {
                isWriting.signal()
                mayWrite.wait()
            }
            return file.write(bytes)
        }
        log.queue.add(call(.put, "x"))
        isWriting.wait()
        // The disk hangs now. These calls return all the same.
        for _ in 0..<10 { log.queue.add(call(.put, "x")) }
        for _ in 0..<2 { mayWrite.signal() }
        log.stop()
        #expect(log.meter.all == AccessLogMeter.Counts(written: 5, lostInQueue: 6, lostInFile: 0))
        #expect(file.lines.count == 5)
        let fields = #""path":"a.log","lines":6,"error":"calls end faster than their lines can be written""#
        #expect(messages.text.contains(#""msg":"lost lines of the access log","# + fields))
    }

    @Test("a new watch has a line, but not a request for a progress report")
    func watches() {
        let file = FakeFile()
        var output = AccessLogOutput(AccessLogMeter()) { file.write($0) }
        var batch = AccessLogQueue.Batch()
        batch.calls = [
            call(.watch, WatchRequest.progress.encoded(), nil, nil),
            call(.watch, WatchRequest.cancel(watchID: 1).encoded(), nil, nil),
            call(.watch, WatchRequest.create(WatchCreateRequest(key: "a")).encoded(), nil, nil),
        ]
        output.write(batch, unixOffset: 0)
        #expect(file.lines.count == 1 && file.text.contains(#""keys":[{"op":"watch","key":"a"}]}"#))
    }

    @Test("a full disk costs lines, and the next complete line begins on its own")
    func fullDisk() {
        let meter = AccessLogMeter()
        let file = FakeFile()
        var output = AccessLogOutput(meter) { file.write($0) }
        var batch = AccessLogQueue.Batch()
        batch.calls = [call(.put, "x"), call(.put, "x")]
        output.write(batch, unixOffset: 0)
        let size = file.text.utf8.count / 2
        #expect(output.takeReport(now: Instant(nanoseconds: 0))?.lost == nil)

        // The disk takes one and a half lines, and then nothing.
        file.free(size + size / 2)
        for _ in 0..<2 { output.write(batch, unixOffset: 0) }
        #expect(meter.all == AccessLogMeter.Counts(written: 3, lostInQueue: 0, lostInFile: 3))
        let first = output.takeReport(now: Instant(nanoseconds: 1))
        #expect(first?.lost == 3 && first?.reason == "no space left on device")

        file.free(.max)
        output.write(batch, unixOffset: 0)
        #expect(meter.all.written == 5)
        let whole = file.lines.filter { $0.utf8.count == size - 1 }
        #expect(whole.count == 5 && file.lines.count == 6)

        // Later losses are reported after a minute, or at the end.
        file.free(0)
        output.write(batch, unixOffset: 0)
        #expect(output.takeReport(now: Instant(nanoseconds: 2))?.lost == nil)
        #expect(output.takeReport(now: Instant(nanoseconds: 1) + AccessLogOutput.reportInterval)?.lost == 2)
        output.write(batch, unixOffset: 0)
        #expect(output.takeReport(now: Instant(nanoseconds: 1) + AccessLogOutput.reportInterval, isLast: true)?.lost == 2)
    }
}
