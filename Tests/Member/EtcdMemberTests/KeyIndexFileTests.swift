// Tests starts with the file that has the key index and the free pages. A member must start with the right keys, whatever has happened
// to its directory since the file was written.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Starts with a stored key index")
struct KeyIndexFileTests {
    private static let path = "d/member/key-index"
    private static let database = "d/member/snap/db"

    private static func put(_ key: String, lease: LeaseID = 0, on host: HostedMember) throws {
        _ = try #require(try host.response(to: .put, PutRequest(key: Bytes(key), value: "value", lease: lease).encoded()))
    }

    /// The disk of a member that has stopped, with 30 keys. A quarter of them are attached to a lease.
    private static func stoppedMember(prefix: String = "key") throws -> SimulatedDisk {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 5).encoded())
        for number in 0..<30 { try put("\(prefix)-\(number)", lease: number % 4 == 0 ? 5 : 0, on: host) }
        _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: Bytes("\(prefix)-3")).encoded())
        #expect(try host.shutDown())
        return host.disk.copy()
    }

    /// Compares the member's keys and leases with the rows of its database.
    private static func expectRightKeys(_ host: HostedMember, _ comment: Comment? = nil) throws {
        try host.run([.seal])
        let state = try #require(host.state)
        let reader = state.replica.apply.state.backend.fileReader
        var store = Store()
        let attachments = try store.restore(reader)
        let isSame = state.replica.apply.state.store.hasSameKeys(as: store)
        let lessor = state.lessor
        #expect(isSame, comment)
        #expect(attachments.allSatisfy { lessor.lease(of: $0.key) == $0.lease }, comment)
        #expect(lessor.keys(of: 5).count == attachments.count, comment)
        #expect(reader.check() == [], comment)
    }

    @Test("a member that was shut down starts with its key index, again and again")
    func cleanStops() throws {
        var disk = try Self.stoppedMember()
        for round in 0..<3 {
            let host = try HostedMember(disk)
            #expect(host.hasStoredKeyIndex && !host.hasIgnoredKeyIndex)
            #expect(host.state?.view.latestRevision == 32 + Int64(round))
            try Self.expectRightKeys(host)
            try Self.put("other-\(round)", lease: 5, on: host)
            #expect(try host.shutDown())
            disk = host.disk.copy()
        }
    }

    @Test("after further changes and a crash, the file lacks only the newer rows")
    func crash() throws {
        let host = try HostedMember(try Self.stoppedMember())
        try Self.put("new", on: host)
        try Self.put("key-4", on: host)
        _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: "key-8").encoded())
        try host.run([.seal])
        let next = try HostedMember(host.disk.crash())
        #expect(next.hasOlderKeyIndex && !next.hasStoredKeyIndex && !next.hasIgnoredKeyIndex)
        #expect(next.state?.view.latestRevision == 35)
        try Self.expectRightKeys(next)
    }

    @Test("a running member saves its key index for a start after a crash, but not while a compaction is under way")
    func runningMember() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 5).encoded())
        for number in 0..<30 { try Self.put("key-\(number)", lease: number % 4 == 0 ? 5 : 0, on: host) }
        try Self.save(host)
        try Self.put("key-4", on: host)
        try Self.put("key-5", lease: 5, on: host)
        try host.run([.seal])
        let next = try HostedMember(host.disk.copy())
        #expect(next.hasOlderKeyIndex)
        try Self.expectRightKeys(next)

        _ = try next.response(to: .compact, CompactionRequest(revision: 33).encoded())
        let checkpoint = next.state?.replica.apply.keyIndexCheckpoint
        #expect(checkpoint == nil)
        while next.state?.replica.apply.isCompacting == true { try next.run([.compactionSlice]) }
        try next.run([.seal])
        // The file is older than the compaction, but its journal has the later rows.
        let third = try HostedMember(next.disk.copy())
        #expect(third.hasOlderKeyIndex && !third.hasIgnoredKeyIndex)
        try Self.expectRightKeys(third)
        try Self.save(third)
        let fourth = try HostedMember(third.disk.copy())
        #expect(fourth.hasOlderKeyIndex)
        try Self.expectRightKeys(fourth)
    }

    private static func save(_ host: HostedMember) throws {
        let current = host.state?.replica.apply.keyIndexCheckpoint
        let (file, checkpoint) = (try #require(host.keyIndexFile), try #require(current))
        host.hostResponses = []
        try host.run([.request(1, .saveKeyIndex(checkpoint, to: file, pause: {}))])
        #expect(host.problems == [nil])
    }

    @Test("a running member does not replace the file of the same member's stop")
    func lateThread() throws {
        let host = try HostedMember()
        try Self.put("old", on: host)
        let state = try #require(host.state)
        let (file, unwritten) = (try #require(host.keyIndexFile), state.replica.apply.keyIndexCheckpoint)
        let checkpoint = try #require(unwritten)
        try Self.put("new", on: host)
        // The thread that saves the index continues while the member stops.
        var isStopped = false
        try file.write(checkpoint) {
            if !isStopped { isStopped = (try? host.shutDown()) == true }
        }
        #expect(isStopped)
        #expect(try host.disk.list("d/member").filter { $0.hasPrefix("key-index") } == ["key-index"])
        let next = try HostedMember(host.disk.copy())
        #expect(next.hasStoredKeyIndex)
        try Self.expectRightKeys(next)
    }

    @Test("the file does not belong to a defragmented database")
    func defragmentation() throws {
        let disk = try Self.stoppedMember()
        var committer = try Committer(path: Self.database, fileSystem: disk)
        _ = try committer.defragment()
        committer.close()
        let host = try HostedMember(disk.copy())
        #expect(!host.hasStoredKeyIndex)
        try Self.expectRightKeys(host)
    }

    @Test("the file does not belong to another database, even one with the same meta pages")
    func replacedDatabase() throws {
        let (disk, other) = (try Self.stoppedMember(), try Self.stoppedMember(prefix: "yek"))
        let (expected, contents) = (try disk.contents(of: Self.database), try other.contents(of: Self.database))
        #expect(contents.prefix(8192) == expected.prefix(8192) && contents != expected)
        let file = try disk.open(Self.database, .readWrite)
        try file.write(contents, at: 0)
        file.close()
        let host = try HostedMember(disk)
        #expect(!host.hasStoredKeyIndex && !host.hasOlderKeyIndex)
        try Self.expectRightKeys(host)
        #expect(host.state?.view.contains("yek-1") == true && host.state?.view.contains("key-1") == false)
    }

    @Test("the file does not belong to a directory that was replaced with an older copy and has changed since then")
    func olderCopy() throws {
        let older = try Self.stoppedMember()
        try older.remove(Self.path)
        let lives = try ["first", "second"].enumerated().map { number, prefix in
            let host = try HostedMember(older.copy(), startMilliseconds: UInt64(number) * 1000 + 1000)
            for _ in 0..<3 { try Self.put("\(prefix)-key", on: host) }
            // These rows are the same in both lives.
            for _ in 0..<40 { try Self.put("heartbeat", on: host) }
            #expect(try host.shutDown())
            return host.disk.copy()
        }
        let file = try lives[1].open(Self.path, .createOrTruncate)
        try file.write(try lives[0].contents(of: Self.path), at: 0)
        file.close()
        let host = try HostedMember(lives[1])
        #expect(!host.hasStoredKeyIndex && !host.hasOlderKeyIndex)
        #expect(host.state?.view.contains("second-key") == true && host.state?.view.contains("first-key") == false)
        try Self.expectRightKeys(host)
    }

    @Test("the file is not written if the last changes have not reached the database")
    func lastChanges() throws {
        let host = try HostedMember(try Self.stoppedMember())
        try Self.put("new", on: host)
        #expect(try !host.shutDown(storesLastChanges: false))
        let next = try HostedMember(host.disk.copy())
        // The database has not changed since the stop before, so the file of that stop still belongs to it.
        #expect(next.hasStoredKeyIndex)
        #expect(next.state?.view.contains("new") == true)
        try Self.expectRightKeys(next)
    }

    @Test("a damaged file is reported and replaced, and the member reads its database")
    func damage() throws {
        let disk = try Self.stoppedMember()
        let size = UInt64(Self.blocks(try disk.contents(of: Self.path)).journal)
        var random = SeededRandom(seed: 2)
        for round in 0..<12 {
            let damaged = disk.copy()
            let offset = UInt64.random(in: 0..<size, using: &random)
            if round % 3 == 0 {
                let file = try damaged.open(Self.path, .readWrite)
                try file.truncate(to: offset)
                file.close()
            } else {
                #expect(damaged.flipBit(of: Self.path, at: offset, bit: Int.random(in: 0..<8, using: &random)))
            }
            let host = try HostedMember(damaged)
            #expect(host.hasIgnoredKeyIndex && !host.hasStoredKeyIndex, "byte \(offset) of \(size)")
            #expect(try !HostedMember(damaged.copy()).hasIgnoredKeyIndex)
            try Self.expectRightKeys(host, "byte \(offset) of \(size)")
        }
    }

    @Test("a file with blocks of two versions is damaged, although each block is sound")
    func mixedVersions() throws {
        let disk = try Self.stoppedMember()
        let host = try HostedMember(disk.copy())
        try Self.put("key-1", on: host)
        #expect(try host.shutDown())
        let newDisk = host.disk.copy()
        let (old, new) = (try disk.contents(of: Self.path), try newDisk.contents(of: Self.path))
        let file = try newDisk.open(Self.path, .createOrTruncate)
        try file.write(Bytes(new.prefix(Self.blocks(new).keys).array + old.dropFirst(Self.blocks(old).keys).array), at: 0)
        file.close()
        let next = try HostedMember(newDisk)
        #expect(next.hasIgnoredKeyIndex && !next.hasStoredKeyIndex)
        try Self.expectRightKeys(next)
    }

    /// The positions of the third block, which has the keys, and of the journal after it.
    private static func blocks(_ file: Bytes) -> (keys: Int, journal: Int) {
        var positions = [16]
        for _ in 0..<3 {
            let position = positions[positions.count - 1]
            let length = file[position..<position + 4].withUnsafeBytes { Int(UInt32(littleEndian: $0.loadUnaligned(as: UInt32.self))) }
            positions.append(position + 8 + length)
        }
        return (positions[2], positions[3])
    }

    @Test("if the disk is full, the old file stays, and no part of the new one")
    func fullDisk() throws {
        let host = try HostedMember()
        try Self.put("key", on: host)
        try host.run([.seal])
        host.disk.plan(DiskFaults(capacityBytes: 0))
        #expect(throws: FileError.self) { try host.shutDown() }
        #expect(try host.disk.list("d/member").filter { $0.hasPrefix("key-index") } == ["key-index"])
    }
}
