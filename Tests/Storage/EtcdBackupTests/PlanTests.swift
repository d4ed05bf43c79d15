// Tests which files a restore uses, and what it says if some are missing.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@Suite("Plan of a restore")
struct PlanTests {
    private let disk = SimulatedDisk(seed: 1)

    private func plan(_ target: RestoreTarget, _ directory: BackupDirectory) throws -> RestorePlan {
        var catalog = try directory.catalog()
        return try directory.checkedPlan(for: target, &catalog)
    }

    private func obstacle(_ target: RestoreTarget, _ directory: BackupDirectory) -> RestoreObstacle? {
        do {
            _ = try plan(target, directory)
            return nil
        } catch {
            return error as? RestoreObstacle
        }
    }

    private func remove(_ directory: BackupDirectory, _ part: String) throws {
        let names = try directory.names.filter { $0.contains(part) }
        #expect(!names.isEmpty)
        for name in names { try disk.remove("backup/\(name)") }
    }

    /// Snapshots at 5 and 45, and log files of ten entries each up to 85.
    private func filled() throws -> BackupDirectory {
        let directory = try BackupDirectory(disk)
        var log = try directory.newLog(after: 5)
        for start in [5, 45] as [LogIndex] {
            try directory.writeSnapshot(at: start, in: &log)
            for first in stride(from: start + 1, to: start + 41, by: 10) {
                try log.write(first...first + 9)
                _ = try log.finish()
                log = try directory.beginLog(after: log.position)
            }
        }
        try log.sync()
        return directory
    }

    /// The log of a restored cluster, which begins with small indexes but later, and ends three revisions after `revision`.
    private func writeRestored(_ directory: BackupDirectory, revision: Int64) throws {
        let begin = BackupMark(time: 1000 * second, index: 3, revision: revision)
        var log = try directory.beginLog(after: .newChain(source, term: 2, mark: begin))
        var snapshot = try directory.beginSnapshot(of: source, at: begin)
        try snapshot.append("database")
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &log)
        try log.append(entries(4...6, "new entry"))
        try log.mark(BackupMark(time: 1001 * second, index: 6, revision: revision + 3))
        try log.sync()
    }

    @Test("a restore begins with the newest snapshot before the target, and ends at the last mark that is not later")
    func times() throws {
        let directory = try filled()
        let early = try plan(.time(mark(30).time + 999), directory)
        #expect(early.lastIndex == 30 && early.mark == mark(30) && early.logs.count == 3)
        #expect(early.snapshot.name.description.hasPrefix("snapshot-0000000000000005-"))
        let late = try plan(.time(.max - 1), directory)
        #expect(late.lastIndex == 85 && late.logs.count == 4)
        #expect(late.snapshot.name.description.hasPrefix("snapshot-000000000000002d-"))
        #expect(try plan(.time(mark(5).time), directory).logs.isEmpty)
        #expect(obstacle(.time(mark(5).time - 1), directory)?.reason == .tooOld(first: mark(5)))
    }

    @Test("if the newest snapshot is damaged, an older one and a longer log take its place")
    func damagedSnapshot() throws {
        let directory = try filled()
        let name = try #require(directory.names.first { $0.hasPrefix("snapshot-000000000000002d-") })
        #expect(disk.flipBit(of: "backup/\(name)", at: 3, bit: 0))
        let found = try plan(.newest, directory)
        #expect(found.snapshot.name.description.hasPrefix("snapshot-0000000000000005-"))
        #expect(found.lastIndex == 85 && found.logs.count == 8)
    }

    @Test("if the only snapshot of a state is damaged, the restore says so, and does not choose an older state")
    func lostState() throws {
        let directory = try BackupDirectory(disk)
        try directory.writeChain(5, 15)
        var log = try directory.newLog(after: 40)
        try directory.writeSnapshot(at: 40, in: &log)
        let name = try #require(directory.names.first { $0.hasPrefix("snapshot-0000000000000028-") })
        #expect(disk.flipBit(of: "backup/\(name)", at: 3, bit: 0))
        let found = obstacle(.newest, directory)
        guard case .unreadable(.damaged)? = found?.reason else {
            Issue.record("\(String(describing: found))")
            return
        }
        #expect(found?.newest?.index == 15)
    }

    @Test("a revision is reached in the log, and a target after the end of the backup is refused")
    func revisions() throws {
        let directory = try filled()
        let found = try plan(.revision(30), directory)
        #expect(found.revision == 30 && found.source == source && found.snapshot.name.description.contains("0005-"))
        #expect(try found.logs.count == 3 && plan(.revision(45), directory).logs.isEmpty)
        #expect(obstacle(.revision(4), directory)?.reason == .tooOld(first: mark(5)))
        let late = obstacle(.revision(86), directory)
        #expect(late?.reason == .revisionNotReached && late?.newest == mark(85))
    }

    @Test("the newest state includes the entries after the last mark, also of a file that was never finished")
    func newest() throws {
        let directory = try BackupDirectory(disk)
        var log = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &log)
        try log.write(6...8)
        try log.append(entries(9...10))
        try log.sync()
        let found = try plan(.newest, directory)
        #expect(found.lastIndex == 10 && found.mark == mark(8))
        #expect(try plan(.time(.max - 1), directory).lastIndex == 8)
        #expect(try plan(.revision(10), directory).logs.count == 1, "only applying the entries shows whether they reach it")
    }

    @Test(
        "missing entries are named with the newest moment that can be restored",
        arguments: ["missing", "damaged", "without an end"])
    func gap(kind: String) throws {
        let directory = try filled()
        // The entries 56 to 65.
        let name = "log-0000000000000038-"
        let file = try #require(try directory.files().first { $0.name.description.contains(name) })
        switch kind {
        case "missing": try remove(directory, name)
        case "damaged": #expect(disk.flipBit(of: file.path, at: file.sizeBytes / 2, bit: 1))
        default: #expect(disk.flipBit(of: file.path, at: file.sizeBytes - 10, bit: 1))
        }
        for target in [RestoreTarget.newest, .time(mark(70).time), .revision(70), .time(mark(60).time)] {
            let found = obstacle(target, directory)
            #expect(found?.reason == .missingEntries(56...65) && found?.newest == mark(55), "\(target)")
        }
        #expect(try plan(.time(mark(55).time), directory).lastIndex == 55)
        #expect(try plan(.time(mark(44).time), directory).lastIndex == 44)
        var catalog = try directory.catalog()
        let ranges = try directory.restorableRanges(of: try #require(catalog.chains.first))
        #expect(ranges.first?.first == mark(5))
        if kind == "missing" { #expect(ranges.count == 1 && ranges.first?.last == mark(55) && ranges.first?.missing == 56...65) }
        _ = try directory.checkedPlan(for: .time(mark(50).time), &catalog)
    }

    @Test("without its snapshot, a log continues an older one")
    func missingSnapshot() throws {
        let directory = try filled()
        try remove(directory, "snapshot-000000000000002d-")
        #expect(try plan(.newest, directory).logs.count == 8)
        try remove(directory, "snapshot-")
        #expect(obstacle(.newest, directory)?.reason == .noSnapshot)
    }

    @Test("a snapshot without a log is the newest state if there is nothing else")
    func separateSnapshot() throws {
        let directory = try filled()
        try remove(directory, "log-")
        let found = try plan(.newest, directory)
        #expect(found.logs.isEmpty && found.source == nil && found.snapshot.name.description.contains("002d-"))
        #expect(obstacle(.time(mark(50).time), directory)?.reason == .noSnapshot)
    }

    @Test("a member that marks the time a little later, but has applied less, is not preferred")
    func laggingMember() throws {
        let directory = try BackupDirectory(disk)
        try directory.writeChain(5, 45)
        let lagging = BackupSource(clusterID: 9, memberID: 2)
        var log = try directory.newLog(after: 5, of: lagging)
        try directory.writeSnapshot(at: 5, of: lagging, in: &log)
        try log.write(6...40)
        try log.mark(BackupMark(time: mark(46).time, index: 40, revision: 40))
        try log.sync()
        for target in [RestoreTarget.newest, .time(mark(46).time)] {
            let found = try plan(target, directory)
            #expect(found.lastIndex == 45 && found.source == source && found.mark == mark(45))
        }
    }

    @Test("a chain without its snapshot is not replaced by an older state of the same seconds", arguments: [1, 2] as [MemberID])
    func olderState(writer: MemberID) throws {
        let directory = try BackupDirectory(disk)
        var first = try directory.newLog(after: 5)
        try directory.writeSnapshot(at: 5, in: &first)
        _ = try first.finish()
        var second = try directory.newLog(after: 7, of: BackupSource(clusterID: source.clusterID, memberID: writer))
        try second.write(8...10)
        _ = try second.finish()
        let found = obstacle(.time(mark(10).time), directory)
        #expect(found?.reason == .missingSnapshot && found?.newest == mark(5))
    }

    @Test("the clock of a lost member does not make its older backup the newest", arguments: [5, 25] as [LogIndex])
    func wrongClock(first: LogIndex) throws {
        let directory = try BackupDirectory(disk)
        let lost = BackupSource(clusterID: 9, memberID: 2)
        var log = try directory.newLog(after: 5, of: lost)
        try directory.writeSnapshot(at: 5, of: lost, in: &log)
        try log.append(entries(6...20))
        try log.mark(BackupMark(time: 3600 * second, index: 20, revision: 20))
        try log.append(entries(21...22))
        try log.sync()
        try directory.writeChain(first, 45)
        let found = try plan(.newest, directory)
        #expect(found.lastIndex == 45 && found.source == source)
        // The entries after the lost member's last mark could reach any revision.
        #expect(try plan(.revision(40), directory).source == source)

        // The entries 36 to 45.
        try remove(directory, "log-0000000000000024-")
        let obstacle = obstacle(.newest, directory)
        #expect(obstacle?.reason == .missingEntries(36...45) && obstacle?.newest == mark(35))
    }

    /// With the revision 3, the new cluster began without keys. The logs have entries with the same index if the old one begins at 5.
    @Test(
        "the log of a new cluster is newer than that of an old one with the same identifiers, although its indexes are lower",
        arguments: [(25, 20), (25, 3), (5, 3)] as [(LogIndex, Int64)])
    func newCluster(oldFirst: LogIndex, revision: Int64) throws {
        let directory = try BackupDirectory(disk)
        try directory.writeChain(of: BackupSource(clusterID: 9, memberID: 2), oldFirst, 45)
        try writeRestored(directory, revision: revision)
        #expect(try plan(.newest, directory).lastIndex == 6)
    }

    @Test("the entries after the last mark of a new cluster do not hide a revision of the old one that they cannot reach")
    func unreachableRevision() throws {
        let directory = try BackupDirectory(disk)
        try directory.writeChain(of: BackupSource(clusterID: 8, memberID: 1), 5, 45)
        let begin = BackupMark(time: 1000 * second, index: 3, revision: 20)
        var log = try directory.beginLog(after: .newChain(source, term: 2, mark: begin))
        try directory.writeSnapshot(at: 3, in: &log)
        try log.append(entries(4...6, "new entry"))
        try log.sync()
        #expect(try plan(.revision(40), directory).source?.clusterID == 8)
        #expect(try plan(.revision(6), directory).source == source)
    }

    @Test("the files of another member replace missing ones, and a restored cluster does not mix with the old one")
    func members() throws {
        let directory = try BackupDirectory(disk)
        try directory.writeChain(of: BackupSource(clusterID: 9, memberID: 2), 5, 45)
        try directory.writeChain(5, 45)
        let name = try #require(
            try directory.catalog().chains.first { $0.source == source }?.files.first { $0.start.index == 15 }?.file.name)
        try remove(directory, name.description)
        #expect(try plan(.time(mark(40).time), directory).source?.memberID == 2)

        try writeRestored(directory, revision: 1000)
        #expect(try plan(.newest, directory).lastIndex == 6)
        #expect(try plan(.time(999 * second), directory).lastIndex == 45)
        #expect(try plan(.revision(1002), directory).snapshot.name.description.contains("0003-"))
        #expect(try plan(.revision(40), directory).source?.memberID == 2)
    }
}
