// Forks, abandoned histories and wrong clocks. `simulate --sites` tries their combinations.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Synchronization
import Testing

@testable import EtcdBackup

/// Lists three names in a page.
private final class PagedBucket: ObjectStore {
    let url = "s3://test"
    let names: [String]
    let requests = Mutex(0)

    init(_ names: [BackupFileName]) { self.names = names.map(\.description).sorted() }

    func list(prefix: String, after name: String, pagesMax: Int, page: (ObjectListing) -> Void) {
        requests.withLock { $0 += 1 }
        let rest = names.filter { $0.hasPrefix(prefix) && $0 > name }
        let shown = rest.prefix(min(pagesMax, 1000) * 3)
        page(ObjectListing(objects: shown.map { StoredObject(name: $0, sizeBytes: 1) }, isComplete: shown.count == rest.count))
    }

    func read(_ ranges: [ObjectRange]) -> [ObjectPart] { ranges.map { _ in .success(nil) } }
    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) { Issue.record("wrote \(name)") }
    func remove(_ names: [String]) { Issue.record("removed \(names)") }
}

@Suite("Timelines of backups")
struct TimelineTests {
    private let disk = SimulatedDisk(seed: 1)
    private let directory: BackupDirectory
    private let old = Writer(text: "old")

    init() throws {
        directory = try BackupDirectory(disk)
        try old.run(directory, 5, 40)
    }

    /// The last index of the history that a restore takes; nil if it asks.
    private func choice(_ target: RestoreTarget = .newest) throws -> LogIndex? {
        let reading = try directory.reading()
        return try? reading.choice(for: target).lastIndex
    }

    private func history(_ lastIndex: LogIndex) throws -> BackupHistory {
        try #require(try directory.reading().histories.first { $0.lastIndex == lastIndex })
    }

    /// By default, it need not run for two minutes before it replaces its parent.
    private func successor(upTo index: LogIndex? = nil, isAutomatic: Bool = true) throws -> Writer {
        var note = HistoryNote(continuing: try history(40), to: index == nil ? .newest : .revision(1), isAutomatic: isAutomatic)
        note.restored(upTo: index ?? 40)
        return Writer(text: "new", cluster: 10, clock: 1000, revision: 1000, restored: note)
    }

    /// One more file, with a mark for each entry, or only one mark.
    private func extend(_ writer: Writer, from start: BackupPosition? = nil, to last: LogIndex) throws {
        var log = try directory.beginLog(after: start ?? writer.open(directory, at: last))
        for index in min(last, log.nextIndex)...last {
            try log.append(writer.log(index...index))
            try log.mark(writer.mark(index))
        }
        _ = try log.finish()
    }

    @Test("a restore by hand replaces its parent after two minutes", arguments: [121, 122] as [LogIndex])
    func shortRestore(last: LogIndex) throws {
        try successor(isAutomatic: false).run(directory, 2, last)
        #expect(try choice() == (last == 122 ? last : nil))
        #expect(try directory.reading().outlasted(by: history(last)).choice(for: .newest).lastIndex == last)
    }

    @Test("a tail that arrives after the restore is only named, unless it is long", arguments: [71, 72] as [LogIndex])
    func tail(last: LogIndex) throws {
        try successor().run(directory, 2, 8)
        try extend(old, to: last)
        #expect(try choice() == (last == 71 ? 8 : nil) && history(8).ancestors.map(\.entriesLeftOut) == [last - 40])
    }

    @Test("an idle parent has gone on if it marks a time after its successor's first", arguments: [900, 1000] as [Int64])
    func idleParent(clock: Int64) throws {
        try successor().run(directory, 2, 8)
        try extend(Writer(text: "old", clock: clock), to: 40)
        #expect(try choice() == (clock == 900 ? 8 : nil))
    }

    @Test("entries that the backup had at the successor's start are a doubt, unless it went back", arguments: [nil, 20] as [LogIndex?])
    func newerBackup(index: LogIndex?) throws {
        let new = try successor(upTo: index)
        try extend(old, to: 42)
        #expect(try directory.reading().omissions(of: new.restored).map(\.laterEntries) == [2])
        try new.run(directory, 2, 8)
        #expect(try choice() == (index == nil ? nil : 8))
    }

    @Test("a restore that never opened replaces its parent only if it has everything", arguments: [nil, 20] as [LogIndex?])
    func unopened(index: LogIndex?) throws {
        let new = try successor(upTo: index)
        var start = try new.open(directory, at: 2)
        start.isBehindGate = true
        try new.write(directory, after: start, to: 8)
        #expect(try choice() == (index == nil ? 8 : nil))
    }

    @Test func anAbandonedHistoryContinuesNothingUntilItGoesOn() throws {
        let new = try successor()
        try new.run(directory, 2, 8)
        _ = try directory.abandon(history(8))
        #expect(try choice() == 40 && choice(.revision(1005)) == nil && choice(.time(1005 * second)) == nil)
        _ = try directory.abandon(history(40))
        #expect(try choice() == nil)
        try extend(new, to: 9)
        #expect(try choice() == 9)
    }

    @Test("a clone forks the chain, also of an idle member, and no pruning touches the other branch", arguments: [40, 45] as [LogIndex])
    func clone(last: LogIndex) throws {
        let (start, own) = (try old.open(directory, at: 40), Writer(text: "old", clock: 9))
        try extend(own, from: start, to: last)
        try extend(Writer(text: "old", branch: 41), from: start, to: 50)
        let names = try directory.names
        try own.run(directory, last, 60)
        #expect(try choice() == nil && directory.reading().histories.count == 2 && Set(directory.names).isSuperset(of: names))
        try directory.remove(directory.removableFiles(of: history(50), directory.catalog())) { _ in }
        var catalog = try directory.catalog()
        #expect(try choice() == 60 && directory.checkedPlan(for: .revision(30), in: history(60), &catalog).plan.revision == 30)
    }

    @Test func aNewHistoryDoesNotTakeTheIdentifierOfAForkedOne() throws {
        // Three copies of one disk leave the history at the same entry, so they derive the same identifier.
        let clones = [Writer(text: "old", member: 2, branch: 31), Writer(text: "old", member: 3, branch: 32)]
        let starts = try clones.map { try $0.open(directory, at: 30) }
        for (clone, start) in zip(clones, starts) { try clone.write(directory, after: start, to: 35) }
        try Writer(text: "old", member: 4).run(directory, 30, 30)
        let histories = try directory.reading().histories
        #expect(starts[0].lineage?.id == starts[1].lineage?.id)
        #expect(histories.flatMap(\.chains).filter { $0.lineage?.id == starts[0].lineage?.id }.map(\.source.memberID).sorted() == [2, 3])
    }

    @Test func aCopyOfAnUnfinishedFileIsNoFork() throws {
        var log = try directory.beginLog(after: old.open(directory, at: 40))
        try log.write(41...42)
        try log.sync()
        let copy = try disk.contents(of: log.path)
        try log.write(43...44)
        _ = try log.finish()
        try disk.replaceContents(of: log.path, with: copy)
        #expect(try choice() == 44 && directory.catalog().chains.count == 1)
    }

    @Test func aWriterThatRepeatsMovedFilesLeavesOneHistory() throws {
        let start = try old.open(directory, at: 40)
        try extend(old, from: start, to: 45)
        try extend(Writer(text: "old", clock: 100), from: start, to: 50)
        #expect(try choice() == 50)
    }

    @Test func aSurvivorsUncommittedEndDoesNotHideTheBackups() throws {
        let (log, reading) = (Writer(text: "old", branch: 38).log(1...45), try directory.reading())
        let note = reading.note(continuing: HistoryNote(entries: log), at: 45) { index in log.first { $0.index == index } }
        #expect(reading.omissions(of: note).map(\.laterEntries) == [3])
    }

    private func plan(atSecond time: Int64) throws -> HistoryPlan {
        let (reading, target) = (try directory.reading(), RestoreTarget.time(time * second + second / 2))
        var catalog = reading.catalog
        return try directory.checkedPlan(for: target, in: reading.choice(for: target), &catalog)
    }

    @Test("of two clocks, the earlier state counts, with a warning", arguments: [-8, 0, 8] as [Int64])
    func twoClocks(error: Int64) throws {
        try Writer(text: "old", member: 2, clock: error).run(directory, 5, 40)
        let found = try plan(atSecond: 20)
        #expect(found.plan.lastIndex == (error > 0 ? 12 : 20) && (found.contradiction == nil) == (error == 0))
        #expect(try (directory.revision(at: 20 * second, in: history(40)) == .known(20)) == (error == 0))
    }

    @Test("a clock that was wrong for a moment spoils neither later times nor pruning", arguments: [-1_000_000, 1_000_000] as [Int64])
    func jump(error: Int64) throws {
        let wrong = Writer(text: "old", clock: error)
        try extend(wrong, to: 40)
        try extend(wrong, to: 45)
        try extend(old, to: 60)
        for time in [20, 50] as [Int64] {
            #expect(try plan(atSecond: time).plan.lastIndex == time && plan(atSecond: time).contradiction == nil)
        }
        #expect(try plan(atSecond: 43).endOfPause != nil && plan(atSecond: 70).isBeyondEnd)
        try wrong.run(directory, 60, 62)
        try old.run(directory, 62, 70)
        #expect(try history(70).snapshots.map(\.mark.index) == [62])
    }

    @Test func aTimeAsksBetweenClustersThatBothLivedThenAndFailsWherePruned() throws {
        let other = Writer(text: "other", cluster: 10, clock: 30)
        try other.run(directory, 2, 200)
        try other.run(directory, 200, 210)
        #expect(try [20, 45, 170].map { try choice(.time($0 * second)) } == [40, nil, 210])
        #expect(throws: RestoreObstacle.self) { try plan(atSecond: 170) }
    }

    @Test func theLargestHeaderIsRead() throws {
        var start = try old.open(directory, at: 40)
        let most = LogFormat.indexMax
        let record = BackupLineage.Predecessor(id: .max, index: most, time: -1, fork: .init(restored: most, seen: most), hadTarget: true)
        start.lineage?.predecessors = Array(repeating: record, count: BackupLineage.predecessorsMax)
        try extend(old, from: start, to: 41)
        #expect(try directory.catalog().chains.map(\.lineage) == [start.lineage])
    }

    @Test func aLookAtALargeBucketFindsTheEndsBehindAnIdleTime() throws {
        func log(_ first: LogIndex, _ last: LogIndex, _ tag: UInt64 = 1) -> BackupFileName {
            .log(first: first, last: last, previous: 0, isSealed: false, tag: tag)
        }
        let snapshots = (1...5).map { BackupFileName.snapshot(index: $0, digest: paddedHexadecimal(0), isSealed: false) }
        let wanted = snapshots + [.abandonment(history: 1, index: 1, time: 1), log(51, 60), log(81, 90)]
        let bucket = PagedBucket(wanted + (1...100).map { log($0, $0) } + (1...20).map { log(51, 50, $0) })
        let found = try BackupDirectory(bucket, key: nil).glance(near: [80, 50], after: [""]).files.map(\.name)
        #expect(Set(found).isSuperset(of: wanted) && bucket.requests.withLock { $0 } == 5)
    }
}
