// Restores of backups: from a directory to a member's new data directory, and the times that they accept and print.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdRestore
import EtcdStateMachine
import Foundation
import Testing

@testable import Etcdutl

@Suite("Restore of a backup")
struct BackupRestoreTests {
    private let folder = FileManager.default.temporaryDirectory.appendingPathComponent("backup-restore-\(UUID())").path

    /// Backs up a member that puts a key with each entry: a snapshot after the third of ten entries, and then the log.
    private func writeBackup(isCorrupt: Bool = false) throws {
        let (files, source) = (POSIXFileSystem(), BackupSource(clusterID: 9, memberID: 1))
        let directory = BackupDirectory(folder + "/backup", fileSystem: files)
        try directory.create()
        var start = BackupPosition.newChain(source, term: 1, mark: BackupMark(time: 1, index: 0, revision: 1))
        start.isCorrupt = isCorrupt
        var log = try directory.beginLog(after: start)
        var committer = try Committer(path: folder + "/db", fileSystem: files)
        var replay = try LogReplay(committer.beginRead(), clusterID: 9, localID: 1)
        for index in 1...10 as ClosedRange<LogIndex> {
            let put = InternalRaftRequest(
                header: RequestHeader(id: index), body: .put(PutRequest(key: Bytes("k\(index)"), value: "v")))
            let entry = Entry(term: 1, index: index, data: put.encoded())
            try log.append([EncodedEntry(entry)])
            try log.mark(BackupMark(time: Int64(index) * 1_000_000_000, index: index, revision: Int64(index) + 1))
            guard index <= 3 else { continue }
            try replay.apply(entry)
            replay.committed(try committer.commit(replay.takeBatches(isLast: true)))
            guard index == 3 else { continue }
            let image = DatabaseImage(of: committer.beginRead())
            var snapshot = try directory.beginSnapshot(of: source, at: BackupMark(time: 3_000_000_000, index: 3, revision: 4))
            try snapshot.append(Bytes(image.read(from: 0, count: Int(image.sizeBytes))))
            try snapshot.endDatabase()
            while try !snapshot.checkNext() {}
            _ = try snapshot.publish(in: &log)
        }
        try log.sync()
        committer.close()
    }

    private func restore(_ flags: String..., to target: String) throws {
        let words = ["snapshot", "restore", "--from=\(folder)/backup", "--data-dir=\(folder)/\(target)", "--name=m1"]
        let call = Parser.parse(Etcdutl.root, words + ["--initial-cluster=m1=http://localhost:2380"] + flags)
        guard case .run(let call) = call else { throw CommandExit(1, "\(call)") }
        try BackupRestore.run(RestoreSite(call))
    }

    @Test("a backup whose newest log has no full snapshot before it is not in order, although no file is missing")
    func logWithoutSnapshot() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        let directory = BackupDirectory(folder + "/backup", fileSystem: POSIXFileSystem())
        #expect(try BackupVerification(directory, SilentHost(POSIXFileSystem())).findings.allSatisfy { $0.outcome == .passed })
        let begin = BackupMark(time: 60_000_000_000, index: 20, revision: 21)
        var log = try directory.beginLog(after: .newChain(BackupSource(clusterID: 9, memberID: 1), term: 1, mark: begin))
        try log.append([EncodedEntry(Entry(term: 1, index: 21))])
        try log.mark(BackupMark(time: 61_000_000_000, index: 21, revision: 21))
        try log.sync()
        #expect(
            try BackupVerification(directory, SilentHost(POSIXFileSystem())).findings.filter { $0.outcome != .passed }.map(\.check) == [
                "newest"
            ])
    }

    @Test("a restore that cannot reach the last entries fails, and its advice restores the rest")
    func unreachableEntries() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        let directory = BackupDirectory(folder + "/backup", fileSystem: POSIXFileSystem())
        let begin = BackupMark(time: 11_000_000_000, index: 20, revision: 21)
        var log = try directory.beginLog(after: .newChain(BackupSource(clusterID: 9, memberID: 2), term: 1, mark: begin))
        try log.append([EncodedEntry(Entry(term: 1, index: 21))])
        try log.sync()
        let message = #expect(throws: CommandExit.self) { try restore(to: "a") }?.message ?? ""
        #expect(message.contains("the last 11 entries") && message.contains("add --revision=11"), "\(message)")
        #expect(try BackupVerification(directory, SilentHost(POSIXFileSystem())).findings.contains { $0.outcome == .failed })
        try restore("--revision=11", to: "a")
    }

    @Test("a later snapshot that has lost its log is not passed over")
    func snapshotWithoutLog() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        let directory = BackupDirectory(folder + "/backup", fileSystem: POSIXFileSystem())
        let catalog = try directory.catalog()
        let (file, name) = (try #require(catalog.snapshotFiles.values.first), "snapshot-0000000000000064-0000000000000001.db")
        try FileManager.default.copyItem(atPath: file.path, toPath: "\(folder)/backup/\(name)")
        let error = #expect(throws: CommandExit.self) { try restore(to: "a") }
        #expect(String(describing: error).contains(name))
        #expect(
            try BackupVerification(directory, SilentHost(POSIXFileSystem())).findings.filter { $0.outcome != .passed }.map(\.check) == [
                "histories"
            ])
        try restore("--history=\(try #require(directory.histories(in: catalog).first).name)", to: "a")
    }

    @Test("a backup is not in order if it is too old, or if its files are complete but its snapshot is not a database")
    func verification() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        let directory = BackupDirectory(folder + "/backup", fileSystem: POSIXFileSystem())
        func failures(atSecond second: Int64) throws -> [String] {
            try BackupVerification(
                directory, SilentHost(POSIXFileSystem()), ageLimit: (.seconds(5), second * 1_000_000_000), scratch: folder
            ).findings
                .filter { $0.outcome != .passed }.map(\.check)
        }
        // The backup ends at the tenth second.
        #expect(try [15, 16, 4].map(failures) == [[], ["age"], ["age"]])
        let end = try #require(try directory.catalog().chains.last).end
        var log = try directory.beginLog(after: end)
        var snapshot = try directory.beginSnapshot(of: end.source, at: end.mark)
        try snapshot.append("not a database")
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &log)
        #expect(try failures(atSecond: 10) == ["newest", "age"])
        #expect(try FileManager.default.contentsOfDirectory(atPath: folder).sorted() == ["backup", "db"])
    }

    @Test(
        "times are taken as people type them",
        arguments: [
            "2026-12-17T14:05:00Z", "2026-12-17 14:05Z", "2026-12-17t14:05z", "2026-12-17 14:05 UTC", "2026-12-17 06:05 -0800",
            "2026-12-17T06:05:00.000-08", "2026-12-17 19:35+05:30", "2026-12-17 15:05:00 +0100 CET", "10m ago", "10 minutes ago",
            "9m60s ago",
        ])
    func typedTimes(text: String) throws {
        #expect(try TypedTime.parse(text, now: 1_797_516_900_000_000_000) { _ in 3600 } == 1_797_516_300_000_000_000)
    }

    @Test(
        "other times are refused, and one without a zone with both readings",
        arguments: [
            ("2026-12-17 14:05", "2026-12-17T14:05:00Z is this time in UTC, and 2026-12-17T14:05:00-08:00"), ("", "such as"),
            ("2026-12-17 14:05 PST", "such as"), ("2026-12-17 02:05 -0800 PM", "such as"), ("-5m ago", "such as"), ("ago", "such as"),
            ("999999999 days ago", "such as"), ("2026-02-30 14:05Z", "such as"),
        ])
    func refusedTimes(text: String, part: String) {
        let error = #expect(throws: CommandExit.self) { try TypedTime.parse(text, now: 0) { _ in -8 * 3600 } }
        #expect(String(describing: error).contains(part))
    }

    @Test("a directory gets the highest known revision, or more if the operator asks for that")
    func raising() {
        #expect([nil, 0, 5, 20].map { RevisionBump(amount: $0, knownRevision: 60).amount(from: 50) } == [10, 0, 10, 20])
        #expect(RevisionBump(knownRevision: 40).amount(from: 50) == 0)
    }

    @Test("a restore warns if the backup ended before the wanted time")
    func olderPlan() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        let directory = BackupDirectory(folder + "/backup", fileSystem: POSIXFileSystem())
        var catalog = try directory.catalog()
        // The backup ends at the tenth second.
        for (second, isOlder) in [(9, false), (10, false), (11, true), (311, true)] as [(Int64, Bool)] {
            let target = RestoreTarget.time(second * 1_000_000_000)
            let history = try directory.reading().choice(for: target)
            #expect(try directory.checkedPlan(for: target, in: history, &catalog).warnings.isEmpty != isOlder)
        }
    }

    @Test("the number by which to raise the revision can have each notation that etcd accepts", arguments: ["1000", "1_000", "0x3E8"])
    func notations(number: String) throws {
        let words = ["snapshot", "restore", "backup.db", "--mark-compacted", "--bump-revision=\(number)"]
        guard case .run(let call) = Parser.parse(Etcdutl.root, words) else { throw CommandExit(1) }
        #expect(try RevisionFlags.amount(call) == 1000)
    }

    private func restored(_ target: String) throws -> (status: SnapshotStatus, members: [String]) {
        let database = try Database.open("\(folder)/\(target)/member/snap/db", fileSystem: POSIXFileSystem())
        defer { database.close() }
        let members = try database.beginRead().rows(of: .members).map(\.value.description)
        return (try SnapshotStatus(database.beginRead()), members)
    }

    @Test("the snapshot of a corrupt member needs a flag, also if it is named by itself")
    func corruptSnapshot() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup(isCorrupt: true)
        let name = try #require(FileManager.default.contentsOfDirectory(atPath: folder + "/backup").first { $0.hasPrefix("snapshot-") })
        for (target, source) in [("a", "backup"), ("b", "backup/" + name)] {
            let error = #expect(throws: CommandExit.self) { try restore("--from=\(folder)/\(source)", to: target) }
            #expect(
                String(describing: error).contains("add --accept-corrupt") && !FileManager.default.fileExists(atPath: folder + "/" + target)
            )
            try restore("--from=\(folder)/\(source)", "--accept-corrupt", to: target)
        }
    }

    @Test("a restore has the state at the target, the new members and a raised revision, and leaves nothing if it fails")
    func restoring() throws {
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try writeBackup()
        try restore("--revision=8", to: "a")
        let (status, members) = try restored("a")
        // The row that raises the revision counts as a key.
        #expect(status.revision == 11 && status.keyCount == 7 + 1)
        #expect(members.count == 1 && members[0].contains("\"m1\""))

        try restore("--at=1970-01-01T00:00:05.9Z", "--bump-revision=0", to: "b")
        #expect(try restored("b").status.revision == 6)
        #expect(throws: CommandExit.self) { try restore("--revision=99", to: "c") }
        #expect(throws: CommandExit.self) { try restore("--at=1970-01-01T00:00:02Z", to: "c") }
        let name = try #require(
            FileManager.default.contentsOfDirectory(atPath: folder + "/backup").first { $0.hasPrefix("snapshot-") })
        let output = try POSIXFileSystem().open("\(folder)/backup/\(name)", .readWrite)
        try output.write("damage", at: 5000)
        #expect(throws: CommandExit.self) { try restore(to: "c") }
        #expect(!FileManager.default.fileExists(atPath: folder + "/c"))
    }
}
