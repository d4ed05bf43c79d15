import EtcdAdmission
import EtcdBase
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Entries that have left memory")
struct UnloadedEntriesTests {
    private var pools: PoolSizes {
        var pools = PoolSizes()
        (pools.followerEntries, pools.uncommitted, pools.logRead, pools.followerWindow) = (5000, 5000, 3000, 3000)
        return pools
    }

    private func value(_ number: Int) -> Bytes { Bytes([UInt8](repeating: UInt8(number), count: 1000)) }

    /// A member with 60 committed puts, of which its database has got none.
    private func memberBehindItsLog(_ disk: SimulatedDisk) throws -> SimulatedMember {
        let member = try SimulatedMember(disk, ceiling: .max, pools: pools)
        for number in 1...60 {
            _ = member.put(Bytes("k\(number)"), value(number))
            try member.settle(committing: false)
        }
        return member
    }

    private func catchUp(_ member: SimulatedMember) throws {
        for _ in 0..<30 { try member.settle() }
    }

    @Test("while the database hangs, applying pauses, and later goes on from the WAL")
    func hungDatabase() throws {
        let member = try memberBehindItsLog(SimulatedDisk(seed: 1))
        #expect(member.revision < 10)
        #expect(member.replica?.consensus.storage.loadedBytes ?? .max <= 5000)
        try catchUp(member)
        #expect(member.logReads > 0 && member.revision == 61)
        for number in 1...60 { #expect(try member.value(Bytes("k\(number)")) == value(number)) }
    }

    @Test(
        "a follower waits for its compaction only if it is overfull, or far behind with a full store",
        arguments: [(100, 0, false, true), (0, 0, false, false), (100, 1, false, false), (0, 0, true, true)] as [(UInt64, Int, Bool, Bool)])
    func compactionWhileCatchingUp(missing: UInt64, spareBytes: Int, isOverfull: Bool, waits: Bool) throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1), ceiling: .max)
        member.replica?.spareIndexBytes = spareBytes
        member.replica?.isOverfull = isOverfull
        let (last, term) = (member.position.index, member.position.term)
        let put = InternalRaftRequest.Body.put(PutRequest(key: "k", value: "v"))
        let entries = [put, put, .compaction(CompactionRequest(revision: 3)), put].enumerated().map { position, body in
            let index = last + 1 + UInt64(position)
            return Entry(term: 9, index: index, data: InternalRaftRequest(header: RequestHeader(id: index), body: body).encoded())
        }
        let local = try #require(member.replica?.apply.state.membership.localID)
        member.replica?.receive(
            Message(type: .append, to: local, from: 3, term: 9, logTerm: term, index: last, entries: entries, commit: last + 4 + missing))
        try member.settle()
        #expect(member.revision == (waits ? 3 : 4))
        #expect(member.replica?.wantsCompactionDone == (spareBytes == 0))
        member.replica?.apply.compactionSlice()
        try member.settle()
        #expect(member.revision == 4)
    }

    @Test("a start loads only the newest entries, and applies all")
    func start() throws {
        let disk = SimulatedDisk(seed: 1)
        _ = try memberBehindItsLog(disk)
        let member = try SimulatedMember(disk.crash(), ceiling: .max, pools: pools)
        #expect(member.loadedAtStart <= 5000)
        try catchUp(member)
        // The crash loses the last commit index, and Raft holds no election before it has applied the members.
        member.replica?.consensus.campaign()
        try catchUp(member)
        for number in 1...60 { #expect(try member.value(Bytes("k\(number)")) == value(number)) }
    }

    @Test("a member stops if its WAL has lost entries that it has not applied")
    func lostEntries() throws {
        let disk = SimulatedDisk(seed: 1)
        let member = try memberBehindItsLog(disk)
        for name in try disk.list("d/member/wal") where name.hasSuffix(".wal") { try disk.remove("d/member/wal/" + name) }
        try catchUp(member)
        #expect(member.unreadableLog != nil && member.revision < 61)
    }
}
