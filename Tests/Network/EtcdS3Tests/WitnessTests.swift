// One bad object, and a failure of the whole bucket.

import EtcdBase
import EtcdHTTPClient
import NIOHTTP1
import Synchronization
import Testing

@testable import EtcdBackup
@testable import EtcdS3

private let names: [String] = (1...3).map { "snapshot-000000000000000\($0)-0000000000000000.db" }
private let failures: [PeerResponse] = [
    PeerResponse(status: 404, body: "<Error><Code>Unheard</Code></Error>"), PeerResponse(status: 400), PeerResponse(status: 416),
    PeerResponse(status: 500), PeerResponse(status: 503), PeerResponse(status: 200, body: "<html>Welcome</html>"),
    PeerResponse(status: 206, headers: ["Content-Range": "bytes 0-0/1"], body: Bytes()),
]

/// A store that has listed `names`, and an object of another program.
private func listed(_ fault: @escaping @Sendable (String) -> PeerResponse?) throws -> (store: S3Store, host: FakeHost) {
    let entries: String = (names + ["unencrypted"]).map { "<Contents><Key>p/\($0)</Key><Size>1</Size></Contents>" }.joined()
    let host = FakeHost { request in
        if request.query.contains("list-type") { return listing(entries) }
        return fault(request.path) ?? PeerResponse(status: 206, headers: ["Content-Range": "bytes 0-0/1"], body: "x")
    }
    let store: S3Store = try host.store(keys)
    #expect(failure(of: store) == nil)
    return (store, host)
}

@Suite("Witnesses for a bucket")
struct WitnessTests {
    @Test("an object that keeps failing while others are served is refused alone", arguments: failures.indices, names)
    func badObject(number: Int, bad: String) throws {
        let (store, host) = try listed { $0.hasSuffix(bad) ? failures[number] : nil }
        for secondsMax in [15, 1] {
            let begun: Instant = host.instant
            for (name, part) in zip(names, try store.read(names.map(ObjectRange.firstByte))) {
                switch part {
                case .success(let byte): #expect(name != bad && byte == "x")
                case .failure(let error): #expect(name == bad && error.scope == .object && !error.cause.contains("AWS_ENDPOINT_URL must"))
                }
            }
            #expect(host.instant - begun < .seconds(secondsMax))
        }
    }

    @Test("a bucket that stops serving the backup is not taken for a bad object", arguments: failures.indices)
    func outage(number: Int) throws {
        let isAway = Mutex(false)
        let (store, _) = try listed { path in isAway.withLock { $0 } && !path.hasSuffix("unencrypted") ? failures[number] : nil }
        #expect(try store.firstByte(of: names[1]) == .success("x"))
        isAway.withLock { $0 = true }
        let error = #expect(throws: BucketError.self) { try store.firstByte(of: names[0]) }
        #expect(error?.isRefusal == false)
    }

    @Test("an object is read if the outage ends before any request", arguments: 1...20)
    func recovery(failed: Int) throws {
        let count = Mutex(0)
        let (store, _) = try listed { _ in count.withLock { exchange(&$0, with: $0 + 1) } < failed ? PeerResponse(status: 500) : nil }
        #expect(try store.firstByte(of: names[0]) == .success("x"))
    }
}
