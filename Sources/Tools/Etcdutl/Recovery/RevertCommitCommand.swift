// revert-commit: takes back the last commit of a stopped member's database, after a power cut has torn it. The next start applies the
// entries of that commit again, from the log.

import EtcdBBolt
import EtcdBase
import EtcdCommandLineKit
import EtcdDataDirectory
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMVCC
import EtcdRestore

enum RevertCommitCommand {
    static let command: Command = Command(
        "revert-commit",
        "--data-dir {data dir}",
        "Repairs a stopped member whose database has a partly written last commit, using the member's own WAL",
        flags: [
            Flag("data-dir", nil, .string, "", "Required. The data directory of the stopped member"),
            Flag("wal-dir", nil, .string, "", "The log's directory (default: member/wal in the data directory)"),
        ]
    ) { call in
        try exactly(0, call)
        try require(["data-dir"], call)
        guard try OutputFormat(call) == .simple else { throw CommandExit(ExitCode.badFeature, "revert-commit has only the simple format") }
        let directory = DataDirectory(call.string("data-dir"), wal: call.string("wal-dir"))
        try requireFile(directory.database)
        try exitOnError { try MemberDirectory(directory, call.disk).withLock { try run(directory, call) } }
    }

    /// For a damaged database. Nil unless the state before its last commit is sound, and the log has all later entries.
    static func advice(for directory: DataDirectory, _ call: Invocation) -> String? {
        guard (try? OfflineStore(directory, readsPreviousCommit: true, call)) != nil else { return nil }
        let log = directory.wal == directory.defaultWAL ? "" : " --wal-dir=\(directory.wal.shellWord)"
        return "only the last commit is damaged, and the log has all of its writes. This loses nothing, and keeps the old file: "
            + "etcdutl revert-commit --data-dir=\(directory.path.shellWord)\(log)"
    }

    private static func run(_ directory: DataDirectory, _ call: Invocation) throws {
        guard try isDamaged(directory, call) else { return Terminal.out("no damage found; nothing was changed\n") }
        let revision: Int64
        do {
            revision = try OfflineStore(directory, readsPreviousCommit: true, call).view.latestRevision
        } catch {
            throw failure("without its last commit, \(directory.path) is still unusable: \(error)\nNothing was changed")
        }
        let kept = try (1...).lazy.map { "\(directory.member)/db.torn-\($0)" }.first { try !call.disk.exists($0) } ?? ""
        do {
            try SurgeryCommands.copyFile(directory.database, to: kept)
            FileOwner(of: directory.database)?.take(kept)
        } catch {
            try? call.disk.remove(kept)
            throw failure("cannot keep the old file: \(error). Nothing was changed")
        }
        _ = try Surgery.revertMeta(directory.database, fileSystem: call.disk)
        Terminal.out("reverted the last commit. Start the member, which recovers up to revision \(revision). The old file is \(kept)\n")
    }

    private static func isDamaged(_ directory: DataDirectory, _ call: Invocation) throws -> Bool {
        let file: SharedDatabase
        do throws(BBoltError) {
            file = try SharedDatabase(directory.database, call)
        } catch {
            if case .locked = error { throw failure("a member uses \(directory.path). Stop it first") }
            if case .file = error { throw error }
            return true
        }
        return withExtendedLifetime(file) { !directory.damage(file.database.beginRead(), call).isEmpty }
    }
}
