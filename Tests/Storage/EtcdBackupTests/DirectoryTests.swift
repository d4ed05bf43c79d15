// Tests what a writer finds in its directory after a crash, and what it removes.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

/// A disk on which no file can be opened for reading, as in a process with too many open files.
private struct BusyDisk: FileSystem {
    let disk: SimulatedDisk
    /// The error number with which the sync of a directory fails.
    var syncErrors: [String: Int32] = [:]

    func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File {
        if options == .read { throw FileError(operation: "open", path: path, number: 24, reason: "too many open files") }
        return try disk.open(path, options)
    }

    func createDirectory(_ path: String, mode: UInt16) throws(FileError) { try disk.createDirectory(path, mode: mode) }
    func list(_ path: String) throws(FileError) -> [String] { try disk.list(path) }
    func status(_ path: String) throws(FileError) -> FileStatus? { try disk.status(path) }
    func rename(_ source: String, to target: String) throws(FileError) { try disk.rename(source, to: target) }
    func remove(_ path: String) throws(FileError) { try disk.remove(path) }
    func removeTree(_ path: String) throws(FileError) { try disk.removeTree(path) }
    func isLinkOrMountPoint(_ path: String) -> Bool { disk.isLinkOrMountPoint(path) }
    func syncDirectory(_ path: String) throws(FileError) {
        if let number = syncErrors[path] { throw FileError(operation: "fsync", path: path, number: number, reason: "refused") }
        try disk.syncDirectory(path)
    }
}

@Suite("Directory of backups")
struct DirectoryTests {
    @Test("a snapshot is the database with its SHA-256, and the log after it names it", arguments: [false, true])
    func snapshots(isSealed: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk, key: isSealed ? testKey() : nil)
        var log = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &log)
        let snapshot = try #require(log.position.snapshot)
        #expect(snapshot.mark == mark(5))
        let file = try #require(try directory.files().first { $0.name == snapshot.name })
        if !isSealed {
            let content = try disk.contents(of: file.path)
            #expect(content.prefix(13) == "database at 5" && content.count == 13 + 32)
            #expect(file.name.description.hasPrefix("snapshot-0000000000000005-\(snapshot.digest)"))
        }
        var reader = try directory.snapshot(file)
        var database: [UInt8] = []
        while let piece = try reader.next() { database += piece.array }
        #expect(Bytes(database) == "database at 5" && reader.digest == snapshot.digest)

        #expect(disk.flipBit(of: file.path, at: file.sizeBytes - 20, bit: 3))
        var damaged = try directory.snapshot(file)
        #expect(throws: BackupError.self) { while try damaged.next() != nil {} }
    }

    @Test(
        "after a power failure, the writer continues after the last synced entry", arguments: 1...20 as ClosedRange<UInt64>,
        [false, true])
    func crash(seed: UInt64, isSealed: Bool) throws {
        let disk = SimulatedDisk(seed: seed)
        let directory = try BackupDirectory(disk, key: isSealed ? testKey() : nil)
        var log = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &log)
        try log.write(6...8)
        try log.sync()
        try log.write(9...11)
        var unfinished = try directory.beginSnapshot(of: source, at: mark(11))
        try unfinished.append("half of a database")

        let after = disk.crash()
        let restarted = BackupDirectory("backup", fileSystem: after, key: isSealed ? try testKey(salt: 7) : nil)
        let interrupted = try restarted.completeInterruptedFiles(of: source)
        #expect(interrupted.finished.count == 1 && interrupted.unreadable.isEmpty)
        #expect(try !restarted.names.contains { $0.contains("partial") })
        let position = try #require(try restarted.continuation(of: source) { entries($0...$0).first })
        #expect(position.index >= 8 && position.snapshot?.mark == mark(5))
        #expect(try restarted.completeInterruptedFiles(of: source).finished.isEmpty)
        var next = try restarted.beginLog(after: position)
        try next.append(entries(6...14))
        _ = try next.finish()
        var catalog = try restarted.catalog()
        #expect(catalog.chains.count == 1)
        #expect(try restarted.checkedPlan(for: .newest, &catalog).lastIndex == 14)
    }

    @Test("an unfinished file that cannot be read stays, and is finished when it can be read")
    func unreadableFiles() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try BackupDirectory(disk, key: testKey()).newLog()
        try log.write(1...3)
        try log.sync()
        let withOtherKey = try BackupDirectory(disk, key: testKey(3))
        #expect(try withOtherKey.completeInterruptedFiles(of: source).unreadable.count == 1)
        #expect(try withOtherKey.catalog().damaged.count == 1)
        let busy = BackupDirectory("backup", fileSystem: BusyDisk(disk: disk), key: try testKey())
        #expect(throws: BackupError.self) { try busy.completeInterruptedFiles(of: source) }
        let restarted = try BackupDirectory(disk, key: testKey(salt: 7))
        #expect(try restarted.completeInterruptedFiles(of: source).finished.count == 1)
    }

    @Test("a parent that cannot be read and a file system that cannot sync directories are no obstacles, but a failed sync is")
    func directorySyncs() throws {
        func begin(_ errors: [String: Int32]) throws {
            let directory = BackupDirectory("top/backup", fileSystem: BusyDisk(disk: SimulatedDisk(seed: 1), syncErrors: errors))
            try directory.create()
            _ = try directory.newLog()
        }
        try begin(["top": 13, "top/backup": 22])
        #expect(throws: BackupError.self) { try begin(["top/backup": 5]) }
        #expect(throws: BackupError.self) { try begin(["top": 5]) }
    }

    @Test("the revision at a time is known only between marks that are close together, or equal")
    func revisionsAtTimes() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        var log = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &log)
        try log.write(6...8)
        try log.mark(BackupMark(time: 15 * second, index: 8, revision: 8))
        try log.append(entries(9...19))
        try log.write(20...20)
        try log.append(entries(21...22))
        try log.sync()
        var catalog = try directory.catalog()
        let history = try #require(directory.histories(in: catalog).first)
        #expect(
            [4, 7, 12, 17, 30].map { directory.revision(at: $0 * second + 1, in: history) } == [
                .beforeFirstMark(mark(5)), .known(7), .known(8),
                .inPause(from: BackupMark(time: 15 * second, index: 8, revision: 8), to: mark(20)), .afterLastMark(mark(20)),
            ])
        let unmarked = try [7, 30].map { try directory.checkedPlan(for: .time($0 * second), in: history, &catalog).unmarkedEntries }
        #expect(unmarked == [0, 2])
    }

    @Test("an unfinished file is removed if a crash has interrupted its header", arguments: [false, true])
    func interruptedHeader(isSealed: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk, key: isSealed ? testKey() : nil)
        for length in [0, 20, 44, 60] as [UInt64] {
            _ = try directory.newLog()
            let name = try #require(try directory.names.first)
            try disk.open("backup/\(name)", .readWrite).truncate(to: length)
            let interrupted = try directory.completeInterruptedFiles(of: source)
            #expect(try interrupted.finished.isEmpty && interrupted.unreadable.isEmpty && directory.names.isEmpty)
        }
    }

    @Test("a file that a running member finishes after a plan was made is read under its new name", arguments: [false, true])
    func finishedMeanwhile(isSealed: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk, key: isSealed ? testKey() : nil)
        var log = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &log)
        try log.write(6...8)
        try log.sync()
        var catalog = try directory.catalog()
        let unfinished = try #require(try directory.checkedPlan(for: .newest, &catalog).logs.last)
        try log.write(9...10)
        _ = try log.finish()
        #expect(try directory.contents(of: unfinished).entries.map(\.index) == [6, 7, 8, 9, 10])
        #expect(try directory.checkedPlan(for: .newest, &catalog).lastIndex == 8 && catalog.damaged.isEmpty)
        for file in try directory.files() { try disk.remove(file.path) }
        #expect(throws: BackupError.self) { try directory.contents(of: unfinished) }
    }

    @Test("a member begins a new chain if its log does not have the last entry of the backup")
    func continuation() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        func found(_ log: [Entry], of writer: BackupSource = source) throws -> LogIndex? {
            try directory.continuation(of: writer) { index in log.first { $0.index == index } }?.index
        }
        #expect(try found(entries(1...100)) == nil)
        _ = try directory.newLog()
        #expect(try found(entries(1...100)) == nil, "the backup has no entry yet")
        try directory.writeChain(5, 25)
        #expect(try found(entries(1...100)) == 25 && found(entries(25...25)) == 25)
        #expect(try found(entries(26...100)) == nil, "the log was truncated")
        #expect(try found(entries(1...24)) == nil, "the cluster was restored from an older state")
        #expect(try found(entries(1...100, term: 3)) == nil, "the log has another entry there")
        #expect(try found([Entry(term: 2, index: 25, data: "of a new cluster")]) == nil, "terms begin anew in a new cluster")
        #expect(try found(entries(1...100), of: BackupSource(clusterID: 9, memberID: 2)) == nil, "each member has files of its own")
    }

    @Test("the empty entry of a new leader does not show that a log is the one that was backed up")
    func emptyEntry() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        var log = try directory.newLog()
        let elected = Entry(term: 2, index: 4)
        try log.append(entries(1...3) + [elected])
        _ = try log.finish()
        func continues(_ log: [Entry]) throws -> Bool {
            try directory.continuation(of: source) { index in log.first { $0.index == index } } != nil
        }
        #expect(try continues(entries(1...3) + [elected]))
        #expect(try !continues([Entry(term: 2, index: 3, data: "of a new cluster"), elected]))
    }

    @Test("the newest snapshot of an idle member is kept, although the one before it is the same file")
    func idleMember() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        var log = try directory.newLog(after: 5)
        try log.write(6...9)
        try log.sync()
        let times = ([30, 60] as [Int64]).map { mark(9).time + $0 * second }
        for time in times {
            var snapshot = try directory.beginSnapshot(of: source, at: BackupMark(time: time, index: 9, revision: 9))
            try snapshot.append("database")
            try snapshot.endDatabase()
            while try !snapshot.checkNext() {}
            _ = try snapshot.publish(in: &log)
        }
        _ = try directory.prune(keeping: 1, of: source)
        var catalog = try directory.catalog()
        #expect(catalog.chains.last?.end.snapshot?.mark.time == times.last)
        #expect(try directory.continuation(of: source) { entries($0...$0).first }?.index == 9)
        #expect(try directory.checkedPlan(for: .newest, &catalog).lastIndex == 9)
    }

    @Test("old snapshots and their log are removed, and the kept ones can be restored with every moment after them")
    func pruning() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        let other = BackupSource(clusterID: 9, memberID: 2), silent = BackupSource(clusterID: 9, memberID: 3)
        let idle = BackupSource(clusterID: 9, memberID: 4)
        // An entry is applied each second, so the silent member has written nothing for more than an hour.
        try directory.writeChain(of: silent, 1, 11)
        try directory.writeChain(of: idle, 4001, 4011)
        try directory.writeChain(of: other, 4005, 4065)
        var log = try directory.newLog(after: 4005)
        for start in [4005, 4025, 4045] as [LogIndex] {
            try directory.writeSnapshot(at: start, in: &log)
            for first in [start + 1, start + 11] {
                try log.write(first...first + 9)
                _ = try log.finish()
                log = try directory.beginLog(after: log.position)
            }
        }
        try log.sync()
        let others = try directory.files().filter { try !isFile($0, of: source, directory) }
        #expect(try directory.prune(keeping: 4, of: source).isEmpty)
        let removed = try directory.prune(keeping: 2, of: source)
        let left = try directory.catalog()
        let own = try #require(left.chains.first { $0.source == source })
        #expect(own.snapshots.map(\.mark.index) == [4025, 4045] && !removed.isEmpty)
        #expect(own.files.first?.start.index == 4015 || own.files.first?.start.index == 4025)
        #expect(left.chains.map(\.source).contains(silent) == false, "it has written nothing since")
        #expect(left.chains.map(\.source).contains(idle), "it may only have had nothing to write")
        let kept = try directory.files().filter { try !isFile($0, of: source, directory) }
        #expect(kept.count == others.count - 4, "a member that writes keeps its files, also the snapshot that both have taken")
        #expect(try directory.prune(keeping: 2, of: source).isEmpty)
        for index in 4025...4065 as ClosedRange<LogIndex> {
            var catalog = left
            #expect(try directory.checkedPlan(for: .time(mark(index).time), &catalog).lastIndex == index)
        }
    }

    @Test("a snapshot that is newer than the last mark in the log is kept, with the log that continues it")
    func pruningAfterSnapshot() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        var log = try directory.newLog()
        try log.write(1...3)
        try directory.writeSnapshot(at: 3, in: &log)
        try log.append(entries(4...4))
        var snapshot = try directory.beginSnapshot(of: source, at: BackupMark(time: 9 * second, index: 4, revision: 4))
        try snapshot.append("database")
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &log)
        _ = try directory.prune(keeping: 1, of: source)
        try log.append(entries(5...6))
        _ = try log.finish()
        var catalog = try directory.catalog()
        #expect(catalog.chains.first?.snapshots.map(\.mark.index) == [4])
        #expect(try directory.checkedPlan(for: .newest, &catalog).lastIndex == 6)
    }

    private func isFile(_ file: BackupFile, of writer: BackupSource, _ directory: BackupDirectory) throws -> Bool {
        let catalog = try directory.catalog()
        let chains = catalog.chains.filter { $0.source == writer }
        return chains.contains { $0.files.contains { $0.file == file } || $0.snapshots.contains { $0.name == file.name } }
    }
}
