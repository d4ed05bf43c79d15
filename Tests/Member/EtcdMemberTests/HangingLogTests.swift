import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMessages
import Testing

@Suite("A single member whose log hangs")
struct HangingLogTests {
    private func pass(seconds: Int, _ host: HostedMember) throws {
        for _ in 0..<10 * seconds {
            host.time += 100_000_000
            try host.run([.runPeriodicTasks(unixOffset: 0), .tick(connections: [:])])
        }
    }

    @Test("the time does not count for leases, also if the member's own thread has waited", arguments: [false, true])
    func leases(isInline: Bool) throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 5, id: 1).encoded())
        if isInline {
            try host.run([.blocked(since: Instant(nanoseconds: host.time))])
            host.time += 30_000_000_000
        } else {
            host.isLogPaused = true
            _ = try host.response(to: .put, PutRequest(key: "k").encoded())
            try pass(seconds: 30, host)
            host.isLogPaused = false
        }
        try pass(seconds: 3, host)
        #expect(host.state?.lessor.contains(1) == true)
        try pass(seconds: 3, host)
        #expect(host.state?.lessor.contains(1) == false)
    }

    @Test("the list of alarms, with which etcdctl checks an endpoint, waits for the log, also in an idle cluster")
    func alarms() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        let client = try begin(.alarm, host)
        try pass(seconds: 2, host)
        #expect(client.isOpen && statusErrors(host).contains("a write of its log does not end"))
        host.isLogPaused = false
        try host.run([])
        #expect(client.messages.count == 1)
    }

    @Test("the list of alarms waits while a write of the database hangs, and not for one that makes progress")
    func alarmsBehindDatabase() throws {
        let host = try HostedMember()
        try tick(databaseWait: .milliseconds(900), host)
        #expect(try begin(.alarm, host).messages.count == 1)
        try tick(databaseWait: .seconds(5), host)
        let failing = try begin(.alarm, host)
        for seconds in 6...9 { try tick(databaseWait: .seconds(seconds), after: 1, host) }
        let passing = try begin(.alarm, host)
        for seconds in 10...12 { try tick(databaseWait: .seconds(seconds), after: 1, host) }
        #expect(failing.error == .timeout && passing.isOpen && statusErrors(host).contains("a write of its database does not end"))
        try tick(databaseWait: .zero, host)
        #expect(passing.messages.count == 1 && !statusErrors(host).contains("disk"))
    }

    @Test("a snapshot waits for a slow disk, and fails after 30 seconds without progress", arguments: [10, 32])
    func snapshot(seconds: Int) throws {
        let host = try HostedMember()
        (host.isLogPaused, host.isDatabasePaused) = (true, true)
        _ = try host.response(to: .put, PutRequest(key: "k").encoded())
        try pass(seconds: 2, host)
        let client = try begin(.snapshot, host)
        try pass(seconds: seconds - 2, host)
        (host.isLogPaused, host.isDatabasePaused) = (false, false)
        try host.run([])
        #expect(!client.isOpen && client.messages.isEmpty == (seconds > 30))
        #expect((client.error?.message.hasSuffix("save the snapshot at another member") == true) == (seconds > 30))
    }

    private func begin(_ rpc: RPC, _ host: HostedMember) throws -> RecordingClient {
        let client = RecordingClient()
        host.services?.call(rpc, Bytes(), CallMetadata(), client)
        try host.run([])
        return client
    }

    private func tick(databaseWait: Duration, after seconds: UInt64 = 0, _ host: HostedMember) throws {
        var times = HostTimes()
        times.databaseWait = databaseWait
        host.time += seconds * 1_000_000_000
        try host.run([.tick(connections: [:], times: times)])
    }

    private func statusErrors(_ host: HostedMember) -> String {
        let status = try? Etcdserverpb_StatusResponse(decoding: host.services?.statusResponse ?? Bytes())
        return status?.errors.joined(separator: "\n") ?? ""
    }
}
