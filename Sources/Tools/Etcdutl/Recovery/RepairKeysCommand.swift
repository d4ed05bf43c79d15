// repair-keys: repairs the database of a stopped member that has no sound member to copy from. The key index file says which rows the
// database must have. The command copies the sound ones into a new file, and takes the others from a backup, or drops their keys.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdRestore
import EtcdStateMachine

enum RepairKeysCommand {
    static let command = Command(
        "repair-keys",
        "--data-dir {data dir} [--from {backup}] [--drop]",
        "Restores the damaged keys of a stopped member from a backup, or drops them",
        flags: [
            Flag("data-dir", nil, .string, "", "Required. The data directory of the stopped member"),
            Flag("wal-dir", nil, .string, "", "The log's directory (default: member/wal in the data directory)"),
            Flag(
                "from", nil, .string, "",
                "A snapshot file, the database of another stopped member, or the directory or s3:// URL of a member's --backup-to"),
            Flag("drop", nil, .bool, "", "Drop the keys that cannot be restored, and compact the history that has them"),
            Flag("dry-run", nil, .bool, "", "Say what would be restored and dropped, but leave the database as it is"),
        ] + BackupCommands.accessFlags
    ) { call in
        try exactly(0, call)
        try require(["data-dir"], call)
        guard try OutputFormat(call) == .simple else { throw CommandExit(ExitCode.badFeature, "repair-keys has only the simple format") }
        let directory = DataDirectory(call.string("data-dir"), wal: call.string("wal-dir"))
        try requireFile(directory.database)
        try exitOnError { try MemberDirectory(directory, call.disk).withLock { try run(directory, call) } }
    }

    private static func otherWays(_ directory: DataDirectory) -> String {
        "What to do: " + Remedy(.databaseUnusable, Circumstances(directory, nil)).line
    }

    private static func run(_ directory: DataDirectory, _ call: Invocation) throws {
        let (file, store) = try open(directory, call)
        defer { withExtendedLifetime(file) {} }
        let reader = file.database.beginRead()
        guard reader.damage(call).first ?? store.problem(call) != nil else { return Terminal.out("no damage found; nothing was changed\n") }
        let damaged = Progress.show("finding damaged keys") { _ in store.view.damagedRows() }
        // A start removes files with such names, if this command is interrupted.
        var search = RowSearch(damaged, scratch: directory.database + ".tmp.backup")
        if call.changed.contains("from") { try search.read(call.string("from"), call) }
        let lost = search.missing
        for row in damaged {
            let fate = search.found[row.rowKey] != nil ? "can be restored" : row.replacedAt == nil ? "lost" : "an old value is lost"
            Terminal.out("\(row.text): \(fate)\n")
        }
        if !lost.isEmpty { try checkDrop(lost.count, Circumstances(directory, reader), call) }
        let drop = KeyDrop(lost, store.view)
        let outcome =
            "\(search.found.count) rows restored, \(lost.count) dropped"
            + (drop.compactRevision.map { ", history compacted at revision \($0)" } ?? "")
        if call.bool("dry-run") { return Terminal.out("dry run: would end with \(outcome); nothing was changed\n") }
        try replace(directory, reader, store, restored: search.found, drop)
        Terminal.out("repaired \(directory.database): \(outcome)\n")
    }

    private static func open(_ directory: DataDirectory, _ call: Invocation) throws -> (SharedDatabase, StoppedStore) {
        do {
            let (file, path) = try directory.openStartingDatabase(call)
            guard path == directory.database else { throw failure("the member has received a new database. Start it") }
            guard let store = try directory.store(file.database.beginRead(), call) else {
                throw failure(
                    "\(directory.keyIndex) has no checksums for this database, so the damaged keys are unknown. \(otherWays(directory))")
            }
            return (file, store)
        } catch BBoltError.locked {
            throw failure("a member uses \(directory.path). Stop it first")
        } catch let error where !(error is CommandExit) {
            let reason = (error as? MVCCError).map { EtcdError($0).message } ?? "\(error)"
            throw failure("\(directory.database) cannot be repaired key by key: \(reason). \(otherWays(directory))")
        }
    }

    private static func checkDrop(_ count: Int, _ circumstances: Circumstances, _ call: Invocation) throws {
        guard call.bool("drop") else {
            throw failure(
                "\(count) rows are lost. Nothing was changed. Give a backup that has them with --from, or \(Remedy.Action.rebuilding). "
                    + "If the member refuses to start, move the file back, and discard the lost rows with --drop")
        }
        guard circumstances.others != .absent else { return }
        var beside: Circumstances = circumstances
        beside.others = .sound
        throw failure(
            "--drop would make this member differ from the others of its cluster. Nothing was changed. If no other member is healthy, "
                + "start this member once with --force-new-cluster, and repeat this command. "
                + "Otherwise start this member, so that it repairs itself, or: "
                + Remedy(.databaseDamaged, beside).line)
    }

    /// An interruption leaves the old database or the new one. Beside the old key index, dropped keys count as damaged again.
    private static func replace(
        _ directory: DataDirectory, _ reader: ReadTransaction, _ store: StoppedStore, restored: [RevisionKey: Bytes], _ drop: KeyDrop
    ) throws {
        let temporary = directory.database + ".tmp.repair"
        let disk = OwnerKeepingDisk()
        try disk.removeTree(temporary)
        defer { try? disk.removeTree(temporary) }
        var database = try NewDatabase(path: temporary, fileSystem: disk)
        try copy(reader, store, restored: restored, drop, to: &database)
        let committer = try database.finish()
        try committer.synchronize()
        let keys = try StoredKeys(committer.beginRead(), unconfirmed: store.unconfirmedRevisions)
        try disk.rename(temporary, to: directory.database)
        try disk.syncDirectory(directory.snapshots)
        try KeyIndexFile(disk, path: directory.keyIndex).begin(keys, committer.result(), lastRequest: store.lastRequest)
        committer.close()
    }

    private static func copy(
        _ reader: ReadTransaction, _ store: StoppedStore, restored: [RevisionKey: Bytes], _ drop: KeyDrop, to database: inout NewDatabase
    ) throws {
        for bucket in Bucket.allCases where bucket != .key {
            for (key, value) in try reader.rows(of: bucket) { database.put(bucket, key: key, value: value) }
        }
        if let revision = drop.compactRevision {
            database.put(.meta, key: MetaKey.scheduledCompactRevision, value: RevisionKey(Revision(main: revision)).bytes)
        }
        try Progress.show("copying keys", total: reader.sizeBytes) { progress in
            try store.view.forEachStoredRow { key, stored in
                guard let value = stored.map({ Bytes(copying: $0) }) ?? restored[key] else {
                    if drop.lost.contains(key) { return }
                    throw failure("the row of revision \(key.revision.main) was damaged during the repair. Nothing was changed")
                }
                if !drop.includes(key, value) { try database.putRevision(key, value: value) }
                progress.advance(by: value.count)
            }
        }
    }
}

/// What has to go with rows that are lost. No read may return an older value in their place, and no watcher may miss them.
private struct KeyDrop {
    let lost: Set<RevisionKey>
    /// Nil if the history is compacted far enough.
    let compactRevision: Int64?
    /// For each key, its last lost row.
    private let ends: [Bytes: Revision]

    init(_ rows: [DamagedRow], _ view: StoreView) {
        lost = Set(rows.map(\.rowKey))
        ends = Dictionary(rows.map { ($0.key, $0.rowKey.revision) }, uniquingKeysWith: max)
        compactRevision = rows.map { $0.replacedAt ?? view.latestRevision }.max().flatMap { $0 > view.compactRevision ? $0 : nil }
    }

    func includes(_ row: RevisionKey, _ value: Bytes) -> Bool {
        guard !ends.isEmpty, let key = try? KeyValue(decoding: value).key, let end = ends[key] else { return false }
        return row.revision <= end
    }
}
