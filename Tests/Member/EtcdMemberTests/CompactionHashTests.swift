import EtcdBBolt
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("A compaction and its hash")
struct CompactionHashTests {
    /// Has 61 revisions of three keys, and compacts in steps of five rows. Its jobs are paused.
    private func member() throws -> HostedMember {
        let host = try HostedMember()
        for number in 0..<60 { _ = try host.response(to: .put, PutRequest(key: Bytes("k\(number % 3)"), value: "v").encoded()) }
        try host.run([.seal])
        host.state?.replica.applySettings.compactionRowsMax = 5
        host.areJobsPaused = true
        return host
    }

    private func compact(_ host: HostedMember, at revision: Int64) throws -> HashKVResult {
        let expected = try #require(host.state).view.hashKV(revision, isCompaction: true)
        _ = try #require(try host.response(to: .compact, CompactionRequest(revision: revision).encoded()))
        return expected
    }

    private func removeRows(_ host: HostedMember) throws -> UInt64? {
        for _ in 0..<20 { try host.run([.compactionSlice]) }
        return host.state?.replica.stateMachine.store.compactedRows
    }

    @Test("the removals stay just behind the hash, which keeps no old state of the file")
    func follows() throws {
        let host = try member()
        let expected = try compact(host, at: 51)
        #expect(try removeRows(host) == 0)
        for step in 1...9 as ClosedRange<UInt64> {
            try host.finishJobs()
            #expect(try removeRows(host) == 5 * step)
        }
        // The states of the last commit, of the one before it, and of the next step.
        #expect(try #require(host.state).statistics.openReadTransactions <= 3)
        #expect(try #require(host.state).statistics.pendingPages < 10)
        try host.finishJobs()
        #expect(try removeRows(host) == 47 && host.state?.replica.apply.isCompacting == false)
        #expect(host.services?.compactionHashes.hashes == [expected])
    }

    @Test("if another compaction begins, the removals no longer wait, and both hashes are right")
    func overtaken() throws {
        let host = try member()
        let first = try compact(host, at: 31)
        try host.finishJobs()
        #expect(try removeRows(host) == 5)
        let second = try compact(host, at: 61)
        #expect(try removeRows(host) == 57 && host.state?.replica.apply.isCompacting == false)
        host.areJobsPaused = false
        try host.run([])
        #expect(host.services?.compactionHashes.hashes == [first, second])
    }

    @Test("a store that has replaced the hashed one is compacted without waiting")
    func replaced() throws {
        let host = try member()
        _ = try compact(host, at: 51)
        host.services?.storeReplaced()
        #expect(try removeRows(host) == 47)
    }
}
