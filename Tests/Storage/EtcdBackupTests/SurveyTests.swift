// What may be restored without asking anybody.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

/// Serves the files of a directory.
private struct Bucket: ObjectStore {
    let url = "s3://test"
    let disk: SimulatedDisk
    let age: @Sendable (String) -> Duration?

    func list(prefix: String, after name: String, pagesMax: Int, page: (ObjectListing) -> Void) throws(BucketError) {
        let names = ((try? disk.list("backup")) ?? []).filter { $0.hasPrefix(prefix) }.sorted()
        let objects = names.map { StoredObject(name: $0, sizeBytes: (try? disk.status("backup/" + $0))?.sizeBytes ?? 0, age: age($0)) }
        page(ObjectListing(objects: objects, isComplete: true))
    }

    func read(_ ranges: [ObjectRange]) -> [ObjectPart] {
        ranges.map { .success((try? disk.contents(of: "backup/" + $0.name))?[Int($0.bytes.lowerBound)..<Int($0.bytes.upperBound)]) }
    }

    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) { Issue.record("wrote \(name)") }
    func remove(_ names: [String]) { Issue.record("removed \(names)") }
}

@Suite("The survey of a backup")
struct SurveyTests {
    private let disk = SimulatedDisk(seed: 1)
    private let directory: BackupDirectory

    init() throws { directory = try BackupDirectory(disk) }

    /// The last entry that is restored, or why none is.
    private func outcome(_ backup: BackupDirectory? = nil) throws -> String {
        let backup = backup ?? directory
        do {
            return try "\(#require(try backup.newestRestore(after: backup.survey())).plan.lastIndex)"
        } catch let doubt as RestoreDoubt {
            return doubt.description
        }
    }

    private var note: HistoryNote {
        get throws { HistoryNote(continuing: try #require(directory.histories(in: directory.catalog()).first), isAutomatic: true) }
    }

    /// A chain without a snapshot, with one file for each range.
    private func writeLog(_ writer: Writer, _ ranges: ClosedRange<LogIndex>..., gateOpensAfter files: Int = 0, hasMarks: Bool = true) throws
    {
        var position = try writer.open(directory, at: ranges[0].lowerBound - 1)
        position.isBehindGate = files > 0
        for (number, range) in ranges.enumerated() {
            var log = try directory.beginLog(after: position)
            try log.append(writer.log(range))
            if hasMarks { try log.mark(writer.mark(range.upperBound)) }
            _ = try log.finish()
            position = log.position
            if number + 1 == files { position.isBehindGate = false }
        }
    }

    private func damage(_ isChosen: (BackupFileName) -> Bool) throws {
        let file = try #require(try directory.files().last { isChosen($0.name) })
        #expect(disk.flipBit(of: file.path, at: file.sizeBytes / 2, bit: 0))
    }

    @Test("a history without a snapshot is skipped only if it has never left its gate", arguments: [1, 2])
    func gate(filesBehindGate: Int) throws {
        try Writer(text: "old").run(directory, 5, 40)
        try writeLog(Writer(text: "new", cluster: 10, revision: 1000, restored: note), 3...5, 6...8, gateOpensAfter: filesBehindGate)
        #expect(try outcome() == (filesBehindGate == 2 ? "40" : "the backup has no full snapshot"))
        #expect(try directory.survey().ends.count == (filesBehindGate == 2 ? 1 : 2))
    }

    @Test("the log of a new member continues the snapshot of another one, but not across a gap", arguments: [38, 45] as [LogIndex])
    func newMember(first: LogIndex) throws {
        try Writer(text: "one").run(directory, 5, 40)
        try writeLog(Writer(text: "one", member: 2), first...50, 51...70)
        #expect(try outcome().hasPrefix(first == 38 ? "70" : "the full snapshot before this moment is missing"))
    }

    @Test("a new member that has served nobody blocks nothing")
    func newMemberBehindGate() throws {
        try Writer(text: "one").run(directory, 5, 40)
        try writeLog(Writer(text: "one", member: 2), 45...70, gateOpensAfter: 1)
        #expect(try outcome() == "40")
    }

    @Test("entries without a way to them are given up only if they are of the last moments", arguments: [45, 200] as [LogIndex])
    func unreachableEntries(first: LogIndex) throws {
        try Writer(text: "one").run(directory, 5, 40)
        try writeLog(Writer(text: "one", member: 2), first...first, hasMarks: false)
        #expect(try outcome() == (first == 45 ? "40" : "entries 41 to 200 of the log cannot be restored"))
        // A command has an operator, who can name the earlier state.
        var catalog = try directory.catalog()
        let history = try #require(directory.histories(in: catalog).first)
        let found = try directory.checkedPlan(for: .newest, in: history, &catalog)
        let obstacle = try #require(throws: RestoreObstacle.self) { try found.requireAllEntries() }
        #expect(obstacle.reason == .unreachableEntries(first - 40) && obstacle.newest?.revision == 40)
        try directory.checkedPlan(for: .revision(40), in: history, &catalog).requireAllEntries()
    }

    @Test func aRecordedFileIsBehindItsGate() throws {
        let recorded =
            "ZXRjZC1sb2d8AAAAAQgCEAkYASIgxkM01lBTHN4ndNn0s6xcZ/OQ+sZ6voeHxloZ5zvyOkEqIMZDNNZQUxzeJ3TZ9LOsXGfzkPrGer6Hh8ZaGec78jpBMAI4"
            + "AkIKCICo1rkHEAIYAlIeCKeR/bm40rWeShIICAIQ+Ne+0iYgp5H9ubjStZ5KYAFeH8GVDQAAAAIIABACGAMiBW5ldyAzOTjuTwoAAAADCIC8wZYLEAMYA4lt"
            + "46tUAAAABBf3/feOeeIYsyh4ySiLsOd3fKART2c0mlj79on6MAYxAwAAAAAAAAACAAAAAAAAAABe0LIAAAAAAwAAAAAAAAADAAAAAAAAAABe0LIAAAAAjhJ5"
            + "Wnoo0/k="
        try disk.replaceContents(
            of: "backup/log-0000000000000003-0000000000000003-c64334d650531cde.entries", with: #require(Base64.decode(recorded)))
        let end = try #require(try directory.catalog().chains.first).end
        #expect(end.isBehindGate && end.index == 3)
    }

    @Test("a cluster that was given up before its first write is passed over", arguments: [0, 200] as [Int64])
    func unusedCluster(clock: Int64) throws {
        try Writer(text: "unused", clock: clock, writesKeys: false).run(directory, 2, 8)
        try Writer(text: "used", clock: 100).run(directory, 5, 40)
        let histories = directory.histories(in: try directory.catalog())
        let used = try #require(histories.first { $0.lastRevision == 40 })
        #expect(try directory.survey().onlyUsedHistory == (clock == 0 ? nil : used.name), "only a later one makes etcdutl ask")
        #expect(try outcome() == "40")
    }

    @Test("of clusters without keys, the last one is chosen, because it may have users")
    func clustersWithoutKeys() throws {
        try Writer(text: "first", writesKeys: false).run(directory, 5, 40)
        try Writer(text: "last", clock: 100, writesKeys: false).run(directory, 2, 8)
        #expect(try !directory.survey().isOfUsedCluster)
        #expect(try outcome() == "8")
    }

    @Test func twoHistoriesNeedAPerson() throws {
        try Writer(text: "one").run(directory, 5, 40)
        try Writer(text: "other", clock: 100).run(directory, 2, 8)
        #expect(try outcome().hasPrefix("several histories could be meant"))
    }

    @Test func soDoesTheSnapshotOfACorruptMember() throws {
        try Writer(text: "one", isCorrupt: true).run(directory, 5, 40)
        #expect(try outcome().hasSuffix("its data were corrupt"))
    }

    @Test func soDoesADamagedEnd() throws {
        try Writer(text: "one").run(directory, 5, 40)
        try damage { $0.lastIndex == 40 }
        #expect(try outcome().contains("missing or damaged"))
    }

    @Test("the files of another key are passed over only if the bucket shows that they are older", arguments: [nil, 200, 300, 400])
    func otherKey(age: Int?) throws {
        let (key, other) = (try testKey(1), try testKey(2))
        try Writer(text: "other key").run(BackupDirectory(disk, key: other), 2, 8)
        let unreadable = Set(try directory.names)
        try Writer(text: "this key").run(BackupDirectory(disk, key: key), 5, 40)
        let bucket = Bucket(disk: disk) { unreadable.contains($0) ? age.map { .seconds($0) } : .seconds(300) }
        #expect(try outcome(BackupDirectory(bucket, key: key)).hasPrefix(age == 400 ? "40" : "a file may have a newer state"))
        #expect(try outcome(BackupDirectory(disk, key: key)).hasPrefix("a file may have a newer state"))
        #expect(try BackupDirectory(bucket, key: key).survey().silence == .seconds(min(300, age ?? 0)))
    }

    @Test func aWriteThatOnlyASnapshotHasForbidsFounding() throws {
        var log = try directory.newLog(after: 1)
        #expect(try !directory.survey().isOfUsedCluster)
        try directory.writeSnapshot(at: 2, in: &log)
        #expect(try directory.survey().isOfUsedCluster)
    }

    @Test func aNewFileVoidsTheSurvey() throws {
        try Writer(text: "one").run(directory, 5, 40)
        let survey = try directory.survey()
        #expect(try directory.isUnchanged(since: survey))
        try Writer(text: "one").run(directory, 40, 45)
        #expect(try !directory.isUnchanged(since: survey) && directory.newestRestore(after: survey) == nil)
    }
}
