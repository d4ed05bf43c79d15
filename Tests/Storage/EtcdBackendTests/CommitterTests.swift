import EtcdBBolt
import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@testable import EtcdBackend

private func smallOptions() -> DatabaseOptions {
    var options = DatabaseOptions()
    options.pageSize = 1024
    options.reservedMapBytes = 1 << 21
    options.growStepBytes = 1 << 14
    return options
}

/// Applies entry `index`: it writes row `index`, and stores its number in bucket `lease`, so that the file shows which entries
/// it contains.
private func apply(_ index: LogIndex, to backend: inout Backend) {
    let value = Bytes("\(index)" + String(repeating: "x", count: Int(index * 37 % 300)))
    backend.putRevision(RevisionKey(Revision(main: Int64(index))), value: value)
    backend.put(.lease, key: "last", value: Bytes("\(index)"))
    if index % 3 == 0 { backend.removeRevision(RevisionKey(Revision(main: Int64(index - 2)))) }
    backend.setConsistentIndex(index, term: 1)
}

/// Checks that the file has exactly the state after one entry, the one of its consistent index. Returns that index.
private func expectOneEntry(_ disk: SimulatedDisk) throws -> LogIndex {
    let committer = try Committer(path: "db", fileSystem: disk, options: smallOptions())
    let backend = try Backend(reader: committer.beginRead())
    let index = backend.consistentIndex
    #expect(backend.fileReader.check() == [])
    var rows: [LogIndex] = []
    try backend.currentView.forEachRow(from: RevisionKey(Revision(main: 0))) { key, _, _ in
        rows.append(UInt64(key.revision.main))
        return true
    }
    let removed = Set(stride(from: 3, through: index, by: 3).map { $0 - 2 })
    #expect(rows == (0..<index).map { $0 + 1 }.filter { !removed.contains($0) })
    #expect(try backend.fileReader.rows(of: .lease).map(\.value) == (index == 0 ? [] : [Bytes("\(index)")]))
    committer.close()
    return index
}

@Suite("Committer: durability and defragmentation")
struct CommitterTests {
    /// Commits and defragments several times. `promised` is the last entry that was reported as committed.
    private static func work(_ disk: SimulatedDisk, _ promised: inout LogIndex) throws {
        var committer = try Committer(path: "db", fileSystem: disk, options: smallOptions())
        var backend = try Backend(reader: committer.beginRead())
        var index: LogIndex = 0
        for round in 1...6 {
            var batches: [SealedBatch] = []
            for _ in 0..<2 {
                for _ in 0..<7 {
                    index += 1
                    apply(index, to: &backend)
                }
                if let batch = backend.seal() { batches.append(batch) }
            }
            let result = try committer.commit(batches)
            #expect(result.consistentIndex == index)
            promised = index
            backend.committed(through: result.through, reader: result.reader)
            if round % 2 == 0 {
                let result = try committer.defragment()
                backend.committed(through: result.through, reader: result.reader)
            }
        }
    }

    @Test("after a power failure at any operation, the file has the state after one entry, and no committed entry is lost")
    func powerFailures() throws {
        let whole = SimulatedDisk(seed: 1)
        var promised: LogIndex = 0
        try Self.work(whole, &promised)
        #expect(promised == 84)
        #expect(whole.operationCount > 40)
        for operation in 1...whole.operationCount {
            let disk = SimulatedDisk(seed: 2, faults: DiskFaults(powerFailsAtOperation: operation, tearsSectors: true))
            var promised: LogIndex = 0
            do { try Self.work(disk, &promised) } catch {}
            for seed in 0..<3 as Range<UInt64> {
                let index: LogIndex
                do {
                    index = try expectOneEntry(disk.possibleCrash(seed: seed))
                } catch BBoltError.noValidMeta where promised == 0 {
                    continue  // The power failed before the file was created.
                }
                #expect(index >= promised, "operation \(operation)")
            }
        }
    }

    /// Every second row is removed, so that each leaf has to be written again.
    private static func compact(_ disk: SimulatedDisk) throws -> Int {
        var options = smallOptions()
        options.rewrittenBytesMax = 10_000
        var committer = try Committer(path: "db", fileSystem: disk, options: options)
        var backend = try Backend(reader: committer.beginRead())
        let rows = (1...40).map { RevisionKey(Revision(main: $0)) }
        for row in rows { backend.putRevision(row, value: Bytes([UInt8](repeating: 1, count: 3000))) }
        backend.setConsistentIndex(1, term: 1)
        let first = try committer.commit([backend.seal()].compactMap(\.self))
        backend.committed(through: first.through, reader: first.reader)
        for row in rows where row.revision.main % 2 == 0 { backend.removeRevision(row) }
        backend.put(.meta, key: MetaKey.finishedCompactRevision, value: rows[39].bytes)
        var transactions = 0
        let result = try committer.commit([backend.seal()].compactMap(\.self)) { if $0 == .durable { transactions += 1 } }
        try result.sums.check(result.reader)
        return transactions
    }

    @Test("removals between large values take several transactions, and only the last one ends the compaction")
    func largeRemovals() throws {
        let whole = SimulatedDisk(seed: 1)
        #expect(try (3...6).contains(Self.compact(whole)))
        var counts: Set<Int> = []
        for operation in 1...whole.operationCount + 1 {
            let disk = SimulatedDisk(seed: 2, faults: DiskFaults(powerFailsAtOperation: operation, tearsSectors: true))
            _ = try? Self.compact(disk)
            guard let committer = try? Committer(path: "db", fileSystem: disk.possibleCrash(seed: 1), options: smallOptions()) else {
                continue
            }
            let reader = committer.beginRead()
            let count = try reader.rows(of: .key).count
            #expect(try (StoredMeta(reader).finishedCompactRevision == 40) == (count == 20), "operation \(operation)")
            counts.insert(count)
        }
        #expect(counts.count > 4 && counts.isSuperset(of: [20, 40]))
    }

    @Test("after a failed sync, nothing more is written or reported as committed")
    func failingSynchronization() throws {
        let whole = SimulatedDisk(seed: 1)
        var all: LogIndex = 0
        try Self.work(whole, &all)
        for number in 1...whole.synchronizationCount {
            let disk = SimulatedDisk(seed: 3, faults: DiskFaults(failingSynchronization: number))
            var promised: LogIndex = 0
            #expect(throws: (any Error).self) { try Self.work(disk, &promised) }
            do {
                #expect(try expectOneEntry(disk.crash(seed: 4)) >= promised, "synchronization \(number)")
            } catch BBoltError.noValidMeta where promised == 0 {
            }
        }
    }

    @Test("batches can be sealed before a defragmentation and committed after it, and old readers keep their state")
    func defragmentation() throws {
        let file = try TemporaryFile("defragmentation")
        var committer = try Committer(path: file.path, fileSystem: POSIXFileSystem())
        var backend = try Backend(reader: committer.beginRead())
        for main in 1...3000 as ClosedRange<Int64> {
            backend.putRevision(RevisionKey(Revision(main: main)), value: Bytes([UInt8](repeating: 120, count: 500)))
        }
        var sealed = backend.seal()
        var result = try committer.commit([try #require(sealed)])
        backend.committed(through: result.through, reader: result.reader)
        let old = backend.currentView
        for main in 1...2900 as ClosedRange<Int64> { backend.removeRevision(RevisionKey(Revision(main: main))) }
        sealed = backend.seal()
        result = try committer.commit([try #require(sealed)])
        let before = result.statistics
        // This batch is sealed before the defragmentation and committed after it.
        backend.putRevision(RevisionKey(Revision(main: 4000)), value: "late")
        let late = backend.seal()

        result = try committer.defragment()
        backend.committed(through: result.through, reader: result.reader)
        #expect(result.statistics.sizeBytes < before.sizeBytes / 4)
        #expect(result.reader.check() == [])
        var reader = try backend.currentView.rowReader()
        #expect(try reader.value(at: Revision(main: 4000)) == "late")
        #expect(try reader.value(at: Revision(main: 2950))?.count == 500)
        #expect(try reader.value(at: Revision(main: 100)) == nil)
        var oldReader = try old.rowReader()
        #expect(try oldReader.value(at: Revision(main: 100))?.count == 500)
        result = try committer.commit([try #require(late)])
        #expect(try file.names() == ["db"])
        committer.close()
        // The new file must contain the late row.
        let again = try Database.open(
            file.path, fileSystem: POSIXFileSystem(),
            options: {
                var o = DatabaseOptions()
                o.readOnly = true
                return o
            }())
        #expect(try again.beginRead().bucket("key")?.get(RevisionKey(Revision(main: 4000)).bytes) == "late")
    }

    /// Commits the changes, and returns no reader, because that would keep old pages.
    private static func commit(_ committer: inout Committer, _ backend: inout Backend) throws -> DatabaseStatistics {
        let result = try committer.commit([backend.seal()].compactMap { $0 })
        backend.committed(through: result.through, reader: result.reader)
        return result.statistics
    }

    /// Commits without changes until the file has its final size.
    private static func shrink(_ committer: inout Committer, _ backend: inout Backend) throws -> DatabaseStatistics {
        for _ in 0..<200 {
            let result = try committer.shrink()
            backend.committed(through: result.through, reader: result.reader)
            if !result.statistics.isShrinking { return result.statistics }
        }
        throw BBoltError.earlierWriteFailed(path: "the file does not reach a final size")
    }

    @Test("a member without writes also makes its file smaller, while old readers keep their state")
    func shrinking() throws {
        let file = try TemporaryFile("shrinking")
        var options = smallOptions()
        options.shrinking.freePercent = 50
        options.shrinking.freeBytesMin = 64 << 10
        options.shrinking.movedBytesMax = 32 << 10
        var committer = try Committer(path: file.path, fileSystem: POSIXFileSystem(), options: options)
        var backend = try Backend(reader: committer.beginRead())
        for main in 1...3000 as ClosedRange<Int64> {
            backend.putRevision(RevisionKey(Revision(main: main)), value: Bytes([UInt8](repeating: 120, count: 300)))
        }
        _ = try Self.commit(&committer, &backend)
        var old: [BackendView] = [backend.currentView]
        for main in 1...2500 as ClosedRange<Int64> { backend.removeRevision(RevisionKey(Revision(main: main))) }
        let before = try Self.commit(&committer, &backend).sizeBytes
        _ = try Self.shrink(&committer, &backend)
        for view in old {
            // On this real file system, reading a page that was cut off would end the process.
            let image = DatabaseImage(of: view.reader)
            #expect(image.read(from: 0, count: Int(image.sizeBytes)).count == Int(image.sizeBytes))
            var reader = try view.rowReader()
            #expect(try reader.value(at: Revision(main: 100))?.count == 300)
        }
        old = []
        // The next commit finds the pages of the old reader free.
        backend.putRevision(RevisionKey(Revision(main: 4000)), value: "late")
        _ = try Self.commit(&committer, &backend)
        let after = try Self.shrink(&committer, &backend).sizeBytes
        #expect(after < before / 3)
        #expect(try POSIXFileSystem().open(file.path, .read).size() < before / 2)
        #expect(backend.fileReader.check() == [])
        var reader = try backend.currentView.rowReader()
        #expect(try reader.value(at: Revision(main: 2600))?.count == 300)
        #expect(try reader.value(at: Revision(main: 4000)) == "late")
        committer.close()
    }

    @Test("a defragmentation needs no more locked memory than one file, also while old readers keep the old file")
    func lockedMemory() throws {
        // Enough for the file, and too little for two.
        let disk = SimulatedDisk(seed: 1, faults: DiskFaults(lockedBytesMax: 24 << 10))
        var options = smallOptions()
        options.locksMemory = true
        var committer = try Committer(path: "db", fileSystem: disk, options: options)
        let old = committer.beginRead()
        let result = try committer.defragment()
        #expect(try result.reader.bucketNames() == old.bucketNames())
        committer.close()
    }

    @Test("an error after the new file was renamed ends all writing, so that nothing is written to the unlinked old file")
    func failureAfterRenaming() throws {
        let disk = SimulatedDisk(seed: 1)
        var committer = try Committer(path: "db", fileSystem: disk, options: smallOptions())
        var backend = try Backend(reader: committer.beginRead())
        apply(1, to: &backend)
        var sealed = backend.seal()
        _ = try committer.commit([try #require(sealed)])
        // The last synchronization of a defragmentation is that of the directory, after renaming.
        let dry = disk.copy()
        var trial = try Committer(path: "db", fileSystem: dry, options: smallOptions())
        let before = dry.synchronizationCount
        _ = try trial.defragment()
        disk.plan(DiskFaults(failingSynchronization: disk.synchronizationCount + dry.synchronizationCount - before))
        var failures = 0
        do { _ = try committer.defragment() } catch { failures += 1 }
        apply(2, to: &backend)
        sealed = backend.seal()
        do { _ = try committer.commit([try #require(sealed)]) } catch { failures += 1 }
        #expect(failures == 2)
    }
}
