// Writes backups of a log and a database on a simulated disk.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdWAL
import Synchronization
import Testing

@testable import EtcdBackupThread
@testable import EtcdBackupWriter
@testable import EtcdServer

/// What the writer asks its member for.
final class FakeMember: Sendable {
    private struct State {
        var applied: LogIndex = 0
        var time: Int64 = 1_000_000_000
        var reader: RevocableReader?
        var isCurrent = true
        var isCorrupt = false
    }

    private let state = Mutex(State())

    func applied(_ index: LogIndex) { state.withLock { $0.applied = index } }
    func provides(_ reader: ReadTransaction) {
        let reader = RevocableReader(reader, quotaBytes: 0, now: Instant(nanoseconds: 0))
        state.withLock { $0.reader = reader }
    }
    func isCurrent(_ isCurrent: Bool) { state.withLock { $0.isCurrent = isCurrent } }
    func becomesCorrupt(_ isCorrupt: Bool = true) { state.withLock { $0.isCorrupt = isCorrupt } }

    /// Each call is a second after the previous one. All entries have term 1.
    func backedUp(wal: String, id: MemberID = 8) -> BackedUpMember {
        BackedUpMember(
            source: BackupSource(clusterID: 7, memberID: id), walDirectory: wal,
            position: { self.position() }, readDatabase: { self.state.withLock { $0.reader } }, history: { HistoryNote() })
    }

    private func position() -> MemberPosition {
        state.withLock { state in
            state.time += 1_000_000_000
            let mark = BackupMark(time: state.time, index: state.applied, revision: Int64(state.applied))
            return MemberPosition(mark: mark, term: state.applied == 0 ? 0 : 1, isCurrent: state.isCurrent, isCorrupt: state.isCorrupt)
        }
    }
}

@Suite("Writing of backups")
struct BackupWriterTests {
    let disk = SimulatedDisk(seed: 1)
    private let member = FakeMember()
    private var directory: BackupDirectory { BackupDirectory("backup", fileSystem: disk) }

    private func makeWriter(wal: String = "wal", keeps: Int = 0) -> BackupWriter {
        BackupWriter(member.backedUp(wal: wal), directory, in: disk, snapshotsKept: keeps)
    }

    private func append(_ indexes: ClosedRange<LogIndex>, to log: inout WriteAheadLog, _ text: Bytes = "some text for the entry") throws {
        for index in indexes {
            try log.save([Entry(term: 1, index: index, data: text)], HardState(term: 1, vote: 1, commit: index - 1))
        }
    }

    /// Makes the member provide a database with everything up to `index`.
    private func commit(_ index: LogIndex, to database: Database) throws {
        let transaction = try database.beginWrite()
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.consistentIndex, storedNumber(index))
        try transaction.createBucketIfMissing(Bucket.key.name).put(RevisionKey(Revision(main: Int64(index))).bytes, "row")
        try transaction.commit()
        member.applied(index)
        member.provides(database.beginRead())
    }

    /// The indexes of the entries in the newest log of the backup, in all its files.
    private func backedUpEntries() throws -> [LogIndex] {
        guard let chain = try directory.catalog().chains.last else { return [] }
        return try chain.files.flatMap { try directory.contents(of: $0.file).entries.map(\.index) }
    }

    @Test("everything that is applied is copied, also by the writer of a restarted member")
    func restart() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        var first: BackupWriter? = makeWriter()
        #expect(try first?.open() == nil)
        try append(1...10, to: &log)
        member.applied(8)
        #expect(try first?.copyLog() != nil)
        #expect(try backedUpEntries() == Array(1...8))
        // Another cluster can have a member with the same identifier.
        #expect(throws: BackupError.inUse(path: directory.path)) { try makeWriter().open() }
        #expect(try backedUpEntries() == Array(1...8))

        // The first writer is not closed, as after a crash. The member has to apply its last entries again.
        first = nil
        member.applied(5)
        let second = makeWriter()
        #expect(try second.open() == nil)
        #expect(try second.copyLog() != nil)
        #expect(second.takeChanges().finished.count == 1)
        try append(11...12, to: &log)
        member.applied(12)
        #expect(try second.copyLog() != nil)
        try second.close()
        #expect(try backedUpEntries() == Array(1...12))
        #expect(try directory.catalog().chains.count == 1)
        #expect(try directory.files().allSatisfy(\.name.isFinished))
    }

    @Test("a chain is continued after a crash before its first entry")
    func emptyChain() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...3, to: &log)
        member.applied(3)
        _ = try makeWriter().open()
        try append(4...6, to: &log)
        member.applied(6)
        let second = makeWriter()
        _ = try second.open()
        #expect(try second.copyLog() != nil)
        #expect(try backedUpEntries() == [4, 5, 6])
        #expect(try directory.catalog().chains.count == 1)
    }

    @Test("if the log lacks the next entry, a new chain begins with what it has")
    func gap() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: .init(segmentSizeBytes: 1024))
        let writer = makeWriter()
        _ = try writer.open()
        try append(1...50, to: &log)
        log.releaseSegments(before: 50)
        _ = try FilePurge(directory: "wal", suffix: ".wal", keep: 1, respectsLocks: true).step(disk)
        member.applied(50)
        #expect(throws: BackupGap.self) { try writer.copyLog() }
        #expect(try writer.open() == nil)
        try append(51...52, to: &log)
        member.applied(52)
        #expect(try writer.copyLog() != nil)
        #expect(try backedUpEntries() == [51, 52])
        #expect(try directory.histories(in: directory.catalog()).count == 1)
        #expect(try directory.catalog().chains.count == 2)
    }

    @Test("the log of a new cluster does not continue that of the old one, even if it is longer", arguments: [3, 12] as [LogIndex])
    func newCluster(length: LogIndex) throws {
        var old = try WriteAheadLog.create(disk, "old", metadata: "meta")
        try append(1...9, to: &old)
        let first = makeWriter(wal: "old")
        _ = try first.open()
        member.applied(9)
        _ = try first.copyLog()
        try first.close()

        var new = try WriteAheadLog.create(disk, "new", metadata: "meta")
        try append(1...length, to: &new, "another text")
        member.applied(length)
        let second = makeWriter(wal: "new")
        _ = try second.open()
        try append(length + 1...length + 2, to: &new, "another text")
        member.applied(length + 2)
        #expect(try second.copyLog() != nil)
        #expect(try directory.catalog().chains.count == 2)
        #expect(try backedUpEntries() == [length + 1, length + 2])
        #expect(try directory.histories(in: directory.catalog()).count == 2)
    }

    @Test("the end of an idle time is marked, and so are a stop and corruption")
    func marks() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...1, to: &log)
        let writer = makeWriter()
        _ = try writer.open()
        for _ in 1...10 { _ = try writer.copyLog() }
        member.applied(1)
        _ = try writer.copyLog()
        member.becomesCorrupt()
        _ = try writer.copyLog(isLast: true)
        let chain = try #require(try directory.catalog().chains.last)
        #expect(try chain.files.flatMap { try directory.contents(of: $0.file).marks }.map { $0.time / 1_000_000_000 } == [12, 13, 14])
        #expect(chain.end.isCorrupt)
    }

    @Test("without the newest changes, a member marks no time, and gets no full snapshot")
    func laggingMember() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...4, to: &log)
        let database = try Database.open("db", fileSystem: disk)
        let writer = makeWriter()
        member.isCurrent(false)
        #expect(throws: BackupPostponed.self) { try writer.open() }
        member.isCurrent(true)
        _ = try writer.open()
        try commit(2, to: database)
        #expect(try writer.copyLog() != nil)
        member.isCurrent(false)
        try commit(4, to: database)
        #expect(try writer.copyLog() == nil)
        #expect(try backedUpEntries() == [1, 2, 3, 4] && directory.catalog().chains.last?.end.mark.index == 2)
        #expect(throws: BackupInterruption.self) { try writer.beginSnapshot { _ in } }
        member.isCurrent(true)
        #expect(try writer.copyLog() != nil)
        #expect(try directory.catalog().chains.last?.end.mark.index == 4)
    }

    @Test("a running member finds a cluster that continues its history, until that one's files are removed")
    func rival() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...4, to: &log)
        let watch = RestoreWatch(restoresItself: false)
        let own = BackupWriter(member.backedUp(wal: "wal"), directory, in: disk, snapshotsKept: 0, watch: watch)
        _ = try own.open()
        try commit(4, to: Database.open("db", fileSystem: disk))
        _ = try own.copyLog()
        try own.beginSnapshot { _ in }
        while try own.copySnapshot() == nil {}
        _ = own.takeChanges()
        try watch.look(in: directory, now: Instant(nanoseconds: 0))
        let ownNames = Set(try directory.files().map(\.name))

        let histories = directory.histories(in: try directory.catalog())
        let note = HistoryNote(continuing: try #require(histories.first), isAutomatic: true)
        let (source, mark) = (BackupSource(clusterID: 9, memberID: 10), BackupMark(time: 5_500_000_000, index: 2, revision: 1000))
        var start = BackupPosition.newChain(source, term: 2, mark: mark)
        start.lineage = directory.lineage(at: start, note: note, among: histories) { _ in nil }
        var other = try directory.beginLog(after: start)
        var snapshot = try directory.beginSnapshot(of: source, at: mark)
        try snapshot.append(Bytes("a database"))
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &other)
        _ = try other.finish()
        try watch.look(in: directory, now: Instant(nanoseconds: 0) + .seconds(15))
        #expect(watch.verdict?.mayBeSplit == true && watch.verdict?.chosen != nil)
        _ = try own.copyLog()
        #expect(throws: RestoreDoubt.self, "the idle member shows at once that it goes on") { try directory.reading().choice(for: .newest) }

        for file in try directory.files() where !ownNames.contains(file.name) { try disk.remove(file.path) }
        try watch.look(in: directory, now: Instant(nanoseconds: 0) + .seconds(30))
        #expect(try #require(watch.verdict).problem == nil)
    }

    @Test("a corrupt member gets no full snapshot, even if it finds out during the copy")
    func corruptMember() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...1, to: &log)
        let writer = makeWriter()
        _ = try writer.open()
        try commit(1, to: Database.open("db", fileSystem: disk))
        _ = try writer.copyLog()
        try writer.beginSnapshot { _ in }
        member.becomesCorrupt()
        #expect(throws: BackupInterruption.self) { while try writer.copySnapshot() == nil {} }
        #expect(throws: BackupInterruption.self) { try writer.beginSnapshot { _ in } }
        #expect(try directory.catalog().snapshotFiles.isEmpty)
    }

    @Test("the backups of a repaired member are trusted again")
    func repairedMember() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...2, to: &log)
        let (writer, database) = (makeWriter(), try Database.open("db", fileSystem: disk))
        func snapshot(at index: LogIndex) throws {
            try commit(index, to: database)
            _ = try writer.copyLog()
            try writer.beginSnapshot { _ in }
            while try writer.copySnapshot() == nil {}
        }
        func corruptPart() throws -> HistoryPlan.CorruptPart? {
            var catalog = try directory.catalog()
            return try directory.checkedPlan(for: .newest, in: try #require(directory.histories(in: catalog).first), &catalog).corruptPart
        }
        _ = try writer.open()
        try snapshot(at: 1)
        member.becomesCorrupt()
        _ = try writer.copyLog()
        #expect(try corruptPart() == .snapshot(8))
        member.becomesCorrupt(false)
        #expect(throws: BackupGap.self) { try writer.copyLog() }
        #expect(try writer.open() == nil)
        try snapshot(at: 2)
        #expect(try corruptPart() == nil && directory.histories(in: directory.catalog()).count == 1)
    }

    @Test("a copy loses its reader if it makes no progress for a minute, or if the database grows too much")
    func slowCopy() throws {
        let database = try Database.open("db", fileSystem: disk)
        let size = database.beginRead().sizeBytes
        func at(_ seconds: UInt64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }
        let slow = RevocableReader(database.beginRead(), quotaBytes: 0, now: at(0))
        #expect(slow.revokeIfSlow(now: at(59), databaseBytes: size))
        try slow.read { _ in }
        #expect(slow.revokeIfSlow(now: at(60), databaseBytes: size))
        #expect(!slow.revokeIfSlow(now: at(120), databaseBytes: size))
        #expect(throws: BackupInterruption.self) { try slow.read { _ in } }

        let growing = RevocableReader(database.beginRead(), quotaBytes: size + 100, now: at(0))
        #expect(growing.revokeIfSlow(now: at(1), databaseBytes: size + 50))
        #expect(!growing.revokeIfSlow(now: at(2), databaseBytes: size + 51))
        #expect(database.statistics.openReadTransactions == 0)
    }

    @Test("entries that are applied but never appear in the log end the chain")
    func missingEntries() throws {
        _ = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        let writer = makeWriter()
        _ = try writer.open()
        member.applied(3)
        for _ in 1...4 { #expect(try writer.copyLog() == nil) }
        #expect(throws: BackupGap.self) { try writer.copyLog() }
    }

    @Test("a full snapshot is named by the log, which a restarted member knows, and replaces older ones")
    func snapshots() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...4, to: &log)
        let database = try Database.open("db", fileSystem: disk)
        let writer = makeWriter(keeps: 1)
        _ = try writer.open()
        var needed: [UInt64] = []
        for index in [3, 4] as [LogIndex] {
            try commit(index, to: database)
            #expect(try writer.copyLog() != nil)
            try writer.beginSnapshot { needed.append($0) }
            var done: (mark: BackupMark, sizeBytes: UInt64)?
            while done == nil { done = try writer.copySnapshot() }
            #expect(done?.mark.index == index)
            #expect(done?.mark.revision == Int64(index))
            #expect(done?.sizeBytes == needed.last)
        }
        let changes = writer.takeChanges()
        #expect(changes.finished.count == 6)
        #expect(changes.removed.count >= 1)
        let names = try directory.files().map(\.name.description)
        #expect(names.count { $0.hasPrefix("snapshot") } == 1)

        try writer.close()
        #expect(try makeWriter().open()?.index == 4)
    }

    /// Writes, snapshots, restarts and copies in a random order. The figure is then held against a real restore from the copies.
    @Test("the copies restore what the member says they do, and no name has two contents", arguments: 1...12 as ClosedRange<UInt64>)
    func coverage(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let salts = Mutex<UInt8>(0)
        let key = try BackupKey(contents: Array(repeating: 1, count: 32), path: "key") {
            Array(
                repeating: salts.withLock {
                    $0 &+= 1
                    return $0
                }, count: 32)
        }
        let (own, bucket) = (
            BackupDirectory("backup", fileSystem: disk, key: seed % 2 == 0 ? key : nil),
            BackupDirectory("bucket", fileSystem: disk, key: key)
        )
        try bucket.create()
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        let database = try Database.open("db", fileSystem: disk)
        var (index, queue, copies): (LogIndex, [BackupFile], [BackupFileName: Bytes]) = (1, [], [:])
        try append(1...1, to: &log)
        try commit(1, to: database)
        // The last entry at each time at which the backup was complete.
        var states: [(time: Int64, index: LogIndex)] = []
        var (writer, claims) = (BackupWriter(member.backedUp(wal: "wal"), own, in: disk, snapshotsKept: 0), 0)
        _ = try writer.open()
        for _ in 1...150 {
            switch Int.random(in: 0..<20, using: &random) {
            case 0..<4:
                index += 1
                try append(index...index, to: &log)
                try commit(index, to: database)
            case 4:
                member.provides(database.beginRead())
                try writer.beginSnapshot { _ in }
                var done: (mark: BackupMark, sizeBytes: UInt64)?
                while done == nil { done = try writer.copySnapshot() }
                states.append((try #require(done).mark.time, index))
            case 5:
                try writer.close()
                queue += writer.takeChanges().finished
                writer = BackupWriter(member.backedUp(wal: "wal"), own, in: disk, snapshotsKept: 0)
                _ = try writer.open()
            case 6..<12 where !queue.isEmpty:
                let file = queue.removeFirst()
                let bytes = try disk.contents(of: file.path)
                #expect(copies.updateValue(bytes, forKey: file.name) ?? bytes == bytes, "\(file.name)")
                try disk.open("bucket/\(file.name)", .createOrTruncate).write(bytes, at: 0)
            default: break
            }
            states.append((try #require(try writer.copyLog()), index))
            queue += writer.takeChanges().finished
            guard let time = writer.coverage.newest(isCopied: { copies[$0] != nil }) else { continue }
            claims += 1
            var catalog = try bucket.catalog()
            let history = try #require(bucket.histories(in: catalog).last { !$0.snapshots.isEmpty })
            let plan = try bucket.checkedPlan(for: .newest, in: history, &catalog).plan
            #expect(plan.source != nil && plan.lastIndex >= states.last { $0.time <= time }?.index ?? 0)
            // With everything copied, the figure is not behind.
            if queue.isEmpty, plan.lastIndex == index, writer.coverage.hasSnapshot { #expect(time == states.last?.time) }
        }
        #expect(claims > 0)
    }

    @Test("a lost file of the newest state is noticed, also after a restart, unless the command has it")
    func lostFiles() throws {
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try append(1...3, to: &log)
        var writer = makeWriter()
        _ = try writer.open()
        try commit(1, to: Database.open("db", fileSystem: disk))
        _ = try writer.copyLog()
        try writer.beginSnapshot { _ in }
        while try writer.copySnapshot() == nil {}
        for index in [2, 3] as [LogIndex] {
            member.applied(index)
            _ = try writer.copyLog()
            try writer.close()
            writer = makeWriter()
            #expect(try writer.open()?.index == 1 && writer.lostFile { _ in false } == nil)
        }
        let file = try #require(try directory.files().first { $0.name.lastIndex == 2 })
        try disk.remove(file.path)
        #expect(try writer.lostFile { _ in false } == file && writer.lostFile { $0 == file.name } == nil)
        #expect(try writer.open() == nil)
        for file in try directory.files() where !file.name.isFinished { try disk.remove(file.path) }
        #expect(throws: BackupInterruption.self) { try writer.lostFile { _ in false } }
    }
}
