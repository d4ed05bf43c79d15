import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import Testing

@Suite("Changes that wait for the database")
struct BatchTests {
    @discardableResult
    private func put(_ bytes: Int, _ host: HostedMember) throws -> Bool {
        try host.response(to: .put, PutRequest(key: "k", value: Bytes([UInt8](repeating: 1, count: bytes))).encoded()) != nil
    }

    @Test("a few are committed once a second; many, and those of a shrinking file, in each interval")
    func due() throws {
        let host = try HostedMember()
        let state = try #require(host.state)
        func isDue(after milliseconds: Int) -> Bool { state.isBatchDue(now: Instant(nanoseconds: host.time) + .milliseconds(milliseconds)) }
        try host.run([.seal])
        #expect(!isDue(after: 5000))
        try put(600_000, host)
        #expect(!isDue(after: 900) && isDue(after: 1000))
        try put(600_000, host)
        #expect(isDue(after: 100))
        try host.run([.seal])
        try put(1, host)
        #expect(!isDue(after: 100))
        state.statistics.isShrinking = true
        #expect(isDue(after: 100))
    }

    @Test("a write that may not fit has them committed, and the file decides")
    func quota() throws {
        let host = try HostedMember(quotaBytes: 500_000, requestBytesMax: 60_000)
        let state = try #require(host.state)
        #expect(try (0..<20).count { _ in try put(50_000, host) } == 9)
        try host.run([.runPeriodicTasks(unixOffset: 0)])
        #expect(state.alarms.contains(.noSpace) && state.statistics.sizeBytes + 50_000 >= 500_000)
    }

    @Test("behind a disk that hangs, they hold writes back, and raise no alarm and no finding")
    func hangingDatabase() throws {
        let host = try HostedMember(quotaBytes: 500_000, requestBytesMax: 60_000)
        let state = try #require(host.state)
        host.isDatabasePaused = true
        #expect(try (0..<10).count { _ in try put(50_000, host) } == 9)
        host.responses = []
        host.time += 8_000_000_000
        try host.run([.runPeriodicTasks(unixOffset: 0), .tick(connections: [:])])
        #expect(host.responses.count { if case .end(_, .timeout) = $0 { true } else { false } } == 1)
        #expect(!state.alarms.contains(.noSpace) && !state.findings.contains { $0.code == .storeFilling })
    }

    @Test("they raise no alarm if they fit into free pages")
    func freePages() throws {
        let host = try HostedMember(quotaBytes: 500_000, requestBytesMax: 60_000)
        host.state?.statistics.sizeBytes = 400_000
        #expect(try (0..<6).allSatisfy { _ in try put(50_000, host) })
    }
}
