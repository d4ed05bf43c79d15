import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdMVCC
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import Testing

@Suite("Backend writer")
struct BackendWriterTests {
    @Test("many waiting changes are committed in parts, in their order")
    func parts() throws {
        var options = DatabaseOptions()
        options.reservedMapBytes = 1 << 20
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: options)
        var backend = try Backend(reader: committer.beginRead())
        var requests: [CommitRequest] = []
        for main in 1...5 as ClosedRange<Int64> {
            backend.putRevision(RevisionKey(Revision(main: main)), value: Bytes([UInt8](repeating: 1, count: 400)))
            let sealed = backend.seal()
            requests += [.commit(try #require(sealed)), .shrink]
        }
        let bytes = backend.uncommittedBytes
        #expect((2000..<4000).contains(bytes))
        #expect(CommitRequest.parts(of: requests, bytesMax: 1000).map(\.count) == [5, 5])
        #expect(CommitRequest.parts(of: requests, bytesMax: 400).map(\.count) == [1, 2, 2, 2, 2, 1])
        #expect(CommitRequest.parts(of: requests, bytesMax: 4000).map(\.count) == [10])
        #expect(CommitRequest.parts(of: [], bytesMax: 400).isEmpty)
        backend.committed(through: 3, reader: committer.beginRead())
        #expect(backend.uncommittedBytes == bytes / 5 * 2)
        committer.close()
    }

    @Test("no state of the file passes for an earlier one, whose sums would make it seem damaged after a power failure")
    func states() throws {
        var options = DatabaseOptions()
        options.growStepBytes = 1 << 15
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1), options: options)
        var backend = try Backend(reader: committer.beginRead())
        var states: Set<UInt64> = []
        for index in 1...3 as ClosedRange<LogIndex> {
            backend.put(.lease, key: "lease", value: Bytes("\(index)"))
            states.insert(try committer.commit([backend.seal()].compactMap { $0 }).sums.stateID)
            states.insert(try committer.defragment().sums.stateID)
        }
        #expect(states.count == 6)
    }

    @Test("the writer reads the keys of a received database, so that the member need not wait for them")
    func install() throws {
        let disk = SimulatedDisk(seed: 1)
        try disk.createDirectory("snap", mode: 0o700)
        var options = DatabaseOptions()
        options.reservedMapBytes = 1 << 20
        var received = try Committer(path: "snap/000000000000000a.snap.db", fileSystem: disk, options: options)
        var backend = try Backend(reader: received.beginRead())
        var store = Store()
        store.begin()
        store.put("key", value: "value", lease: 0, to: &backend)
        _ = store.end()
        _ = try received.commit([backend.seal()].compactMap { $0 })
        received.close()

        var writer = BackendWriter(
            committer: try Committer(path: "snap/db", fileSystem: disk, options: options), path: "snap/db", fileSystem: disk,
            keyIndexFile: KeyIndexFile(disk, path: "snap/keys"))
        let snapshot = Snapshot(metadata: SnapshotMetadata(confState: ConfState(voters: [1]), index: 10, term: 1))
        let replies = try writer.receive([.install(snapshot, indexBytesMax: .max)])
        guard case .installed(_, let result, let keys)? = replies.first else {
            Issue.record("no reply")
            return
        }
        var restored = Store()
        _ = try restored.restore(result.reader, #require(try keys.get()))
        let isEqual = restored.hasSameKeys(as: store)
        #expect(isEqual)
        // The checksums of the old database are replaced.
        let stored = try StoppedStore(result.reader, KeyIndexFile(disk, path: "snap/keys"), walDirectory: "wal")
        #expect(stored?.view.contains("key") == true && stored?.unconfirmedRevisions == [1...2])
        writer.close()
    }

    @Test("if the disk is too full to shrink the file, the writer continues with later changes")
    func fullDisk() throws {
        let disk = SimulatedDisk(seed: 1)
        var options = DatabaseOptions()
        options.pageSize = 1024
        options.reservedMapBytes = 1 << 21
        options.growStepBytes = 1 << 14
        options.shrinking.freePercent = 50
        options.shrinking.freeBytesMin = 16 << 10
        var committer = try Committer(path: "db", fileSystem: disk, options: options)
        var backend = try Backend(reader: committer.beginRead())
        for main in 1...500 as ClosedRange<Int64> {
            backend.putRevision(RevisionKey(Revision(main: main)), value: Bytes([UInt8](repeating: 120, count: 300)))
        }
        _ = try committer.commit([backend.seal()].compactMap { $0 })
        for main in 1...450 as ClosedRange<Int64> { backend.removeRevision(RevisionKey(Revision(main: main))) }
        let before = try committer.commit([backend.seal()].compactMap { $0 })
        #expect(before.statistics.isShrinking)

        var writer = BackendWriter(committer: committer, path: "db", fileSystem: disk, keyIndexFile: KeyIndexFile(disk, path: "keys"))
        disk.plan(DiskFaults(capacityBytes: 0, copiesOnWrite: true))
        let hasFailed = if case .shrinkingFailed? = try writer.receive([.shrink]).first { true } else { false }
        #expect(hasFailed)
        disk.plan(DiskFaults())
        backend.putRevision(RevisionKey(Revision(main: 501)), value: "late")
        let sealed = backend.seal()
        let batch = try #require(sealed)
        let hasCommitted = if case .committed? = try writer.receive([.commit(batch)]).first { true } else { false }
        #expect(hasCommitted)
        writer.close()
    }
}
