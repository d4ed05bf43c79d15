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

    @Test("the list of alarms, with which etcdctl checks an endpoint, waits for the log only then")
    func alarms() throws {
        let host = try HostedMember()
        host.isLogPaused = true
        _ = try host.response(to: .put, PutRequest(key: "k").encoded())
        #expect(try host.response(to: .alarm, Bytes()) != nil)
        try pass(seconds: 2, host)
        #expect(try host.response(to: .alarm, Bytes()) == nil)
        (host.responses, host.isLogPaused) = ([], false)
        try host.run([])
        #expect(host.responses.count { if case .success = $0 { true } else { false } } == 2)
    }
}
