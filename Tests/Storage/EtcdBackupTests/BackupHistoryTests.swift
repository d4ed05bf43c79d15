// Tests how the chains of clusters with equal identifiers are told apart, and which one a restore takes.

import EtcdBackup
import EtcdBase
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@Suite("Histories of backups")
struct BackupHistoryTests {
    private let directory: BackupDirectory

    init() throws { directory = try BackupDirectory(SimulatedDisk(seed: 1)) }

    private var histories: [BackupHistory] { get throws { directory.histories(in: try directory.catalog()) } }

    /// The last revisions of the histories that a restore can mean.
    private func candidates(_ target: RestoreTarget) throws -> [Int64] {
        try histories.candidates(for: target).map(\.lastRevision).sorted()
    }

    /// The note that a restore of the history with this last revision writes.
    private func restoring(_ revision: Int64) throws -> HistoryNote {
        HistoryNote(continuing: try #require(try histories.first { $0.lastRevision == revision }), isAutomatic: true)
    }

    private func plan(_ target: RestoreTarget) throws -> HistoryPlan {
        var catalog = try directory.catalog()
        return try directory.checkedPlan(for: target, in: try #require(try histories.first), &catalog)
    }

    @Test("empty starts remove nothing of the lost cluster, whatever their clocks say", arguments: [-100_000, 0, 100_000] as [Int64])
    func emptyStarts(clock: Int64) throws {
        try Writer(text: "lost").run(directory, 5, 40)
        let files = try directory.names
        for start in 1...3 as ClosedRange<Int64> { try Writer(text: "empty \(start)", clock: clock + start * 100).run(directory, 2, 8) }
        #expect(try Set(directory.names).isSuperset(of: files))
        #expect(try candidates(.newest) == [8, 8, 8, 40] && candidates(.revision(6)) == [8, 8, 8, 40])
        #expect(try candidates(.time(30 * second)) == [40] && candidates(.revision(30)) == [40])

        let lost = try #require(try histories.first { $0.lastRevision == 40 })
        try directory.remove(directory.removableFiles(of: lost, directory.catalog())) { #expect(files.contains($0.name.description)) }
        #expect(try Set(directory.names).isDisjoint(with: files) && histories.count == 3)
    }

    @Test("a restored cluster is newer than the one that it continues, although its clock is behind, unless that one goes on")
    func ancestry() throws {
        let old = Writer(text: "old", clock: 5000)
        try old.run(directory, 5, 40)
        try Writer(text: "restored", revision: 1000, restored: restoring(40)).run(directory, 2, 8)
        #expect(try candidates(.newest) == [1008])
        try old.run(directory, 40, 50)
        #expect(try candidates(.newest) == [50, 1008])
    }

    @Test("a history continues only the one that it was restored from and its ancestors, whatever the revisions are")
    func unrelatedHistories() throws {
        try Writer(text: "old").run(directory, 5, 40)
        try Writer(text: "from a file", clock: 100, revision: 1000).run(directory, 2, 8)
        #expect(try candidates(.newest) == [40, 1008])
        try Writer(text: "not raised", clock: -200, revision: 10, restored: restoring(40)).run(directory, 2, 8)
        try Writer(text: "grandchild", clock: -300, revision: 2000, restored: restoring(18)).run(directory, 2, 8)
        let middle = try #require(try histories.first { $0.lastRevision == 18 })
        try directory.remove(directory.removableFiles(of: middle, directory.catalog())) { _ in }
        #expect(try candidates(.newest) == [1008, 2008])
    }

    @Test("a note is read as it was written, and refused after any change of a bit")
    func notes() throws {
        try Writer(text: "old").run(directory, 5, 40)
        var note = try restoring(40)
        for index in [7, 3, 9] as [LogIndex] { note.merge(HistoryNote(entries: entries(index...index))) }
        #expect(note.id == HistoryNote(entries: entries(3...9)).id && HistoryNote(decoding: note.encoded) == note)
        for bit in 0..<note.encoded.count * 8 {
            var bytes = note.encoded.array
            bytes[bit / 8] ^= 1 << (bit % 8)
            #expect(HistoryNote(decoding: Bytes(bytes)) == nil)
        }
        let other = HistoryNote(entries: entries(5...5, "another log"))
        note.correct(by: other)
        #expect(note == other)
    }

    @Test("members have one history, whether they begin together, later, or without any entry")
    func members() throws {
        let (one, two) = (Writer(text: "same"), Writer(text: "same", member: 2, clock: 9000))
        let starts = try [one.open(directory, at: 2), two.open(directory, at: 2)]
        try one.write(directory, after: starts[0], to: 10)
        try two.write(directory, after: starts[1], to: 12)
        try Writer(text: "same", member: 3).run(directory, 20, 20)
        try Writer(text: "same", member: 4, walStart: 20).run(directory, 25, 30)
        #expect(try histories.count == 1 && plan(.newest).plan.lastIndex == 30)
    }

    @Test("a member whose WAL begins after the backup's end has its history only if it knows the first request", arguments: [true, false])
    func replacedMember(knowsOrigin: Bool) throws {
        try Writer(text: "same").run(directory, 5, 40)
        try Writer(text: "same", member: 2, clock: -5000, walStart: 60, knowsOrigin: knowsOrigin).run(directory, 60, 70)
        #expect(try candidates(.newest) == (knowsOrigin ? [70] : [40, 70]))
        try Writer(text: "an empty start that got further", member: 3, walStart: 80).run(directory, 80, 90)
        #expect(try candidates(.newest).suffix(2) == [70, 90])
    }

    @Test("a cluster that goes on from an earlier state is another history", arguments: [25, 45] as [LogIndex])
    func branches(start: LogIndex) throws {
        try Writer(text: "same").run(directory, 5, 40)
        try Writer(text: "same", member: 2, branch: 20).run(directory, start, 50)
        #expect(try candidates(.newest) == [40, 50] && Set(histories.map(\.name)).count == 2)
    }

    @Test("branches that could not see each other's files are told apart")
    func mergedDirectories() throws {
        let writers = [Writer(text: "same", member: 3), Writer(text: "same"), Writer(text: "same", member: 2, branch: 20)]
        let starts = try zip(writers, [2, 5, 25] as [LogIndex]).map { try $0.open(directory, at: $1) }
        for (position, last) in ([10, 40, 50] as [LogIndex]).enumerated() {
            try writers[position].write(directory, after: starts[position], to: last)
        }
        #expect(try candidates(.newest) == [40, 50] && Set(histories.map(\.name)).count == 2)
    }

    @Test("a member whose clock is ahead does not remove the later entries of another one")
    func pruningWithWrongClock() throws {
        let ahead = Writer(text: "same", member: 2, clock: 100_000)
        let start = try ahead.open(directory, at: 10)
        try Writer(text: "same").run(directory, 5, 40)
        try ahead.write(directory, after: start, to: 12)
        #expect(try plan(.newest).plan.lastIndex == 40)
    }

    @Test("a chain of version 1 goes on in version 2, and its old files are removed")
    func upgrade() throws {
        try directory.writeChain(5, 25)
        _ = try directory.completeInterruptedFiles(of: source)
        try Writer(text: "entry").run(directory, 25, 30)
        let chains = try directory.catalog().chains
        #expect(chains.count == 1 && chains.first?.end.lineage != nil && chains.first?.snapshots.map(\.mark.index) == [25])
    }

    @Test("the snapshot of a corrupt member is used only if no other member's leads to the state")
    func corruptMember() throws {
        try Writer(text: "same", isCorrupt: true).run(directory, 5, 40)
        try Writer(text: "same", member: 2).run(directory, 10, 30)
        for (index, part) in [(7, .snapshot(1)), (20, nil), (30, nil), (35, .log(1))] as [(Int64, HistoryPlan.CorruptPart?)] {
            for target in [RestoreTarget.revision(index), .time(index * second)] {
                let found = try plan(target)
                #expect(found.corruptPart == part && found.plan.source?.memberID == (index == 7 ? 1 : 2), "\(target)")
                #expect(found.plan.revision ?? Int64(found.plan.lastIndex) == index)
            }
        }
        let newest = try plan(.newest)
        #expect(newest.corruptPart == .log(1) && newest.plan.source?.memberID == 2 && newest.plan.lastIndex == 40)
    }

    /// Writes a history whose first snapshot has the name of the one in `writeTwoSnapshots`.
    private func writeHistoryWithEqualSnapshot() throws {
        let other = Writer(text: "other", cluster: 8)
        var log = try directory.beginLog(after: other.open(directory, at: 5))
        try directory.writeSnapshot(at: 5, of: other.source, in: &log)
        try log.append(other.log(6...7))
        _ = try log.finish()
    }

    /// The file with the entries 11 to 22 continues the second snapshot, but names the first.
    private func writeTwoSnapshots() throws {
        var log = try directory.beginLog(after: Writer(text: "entry").open(directory, at: 5))
        try directory.writeSnapshot(at: 5, in: &log)
        try log.write(6...10)
        _ = try log.finish()
        log = try directory.beginLog(after: log.position)
        try log.write(11...22)
        try directory.writeSnapshot(at: 20, in: &log)
        _ = try log.finish()
    }

    private func ranges(ofCluster id: ClusterID) throws -> [RestorableRange] {
        try directory.restorableRanges(of: try #require(try directory.catalog().chains.first { $0.source.clusterID == id }))
    }

    @Test("pruning leaves no gap if another history has the pruned snapshot, too", arguments: [true, false])
    func sharedSnapshot(isOtherEarlier: Bool) throws {
        if isOtherEarlier { try writeHistoryWithEqualSnapshot() }
        try writeTwoSnapshots()
        _ = try directory.prune(keeping: 1, of: source)
        if !isOtherEarlier { try writeHistoryWithEqualSnapshot() }
        #expect(try ranges(ofCluster: 9).map(\.first.index) == [20] && ranges(ofCluster: 9).allSatisfy { $0.missing == nil })
        #expect(try ranges(ofCluster: 8).map(\.first.index) == [5])
    }

    @Test("lost entries after a snapshot are a gap, unless pruning could have left the same files", arguments: [true, false])
    func lossAfterSnapshot(isShared: Bool) throws {
        try writeTwoSnapshots()
        let lost = try #require(try directory.catalog().chains.first).files.filter { $0.end.index == 10 || !isShared && $0.end.index == 5 }
        try directory.remove(lost.map(\.file)) { _ in }
        if isShared { try writeHistoryWithEqualSnapshot() }
        #expect(try ranges(ofCluster: 9).map(\.missing) == [6...10, nil])
    }

    @Test("a time in a pause is reported with the marks on both sides")
    func pause() throws {
        let writer = Writer(text: "same")
        try writer.write(directory, after: writer.open(directory, at: 5), to: 30, pause: 11..<20)
        let found = try plan(.time(15 * second))
        #expect(found.plan.mark == mark(10) && found.endOfPause == mark(20))
        #expect(try plan(.time(9 * second + 1)).endOfPause == nil && plan(.time(31 * second)).endOfPause == nil)
    }
}
