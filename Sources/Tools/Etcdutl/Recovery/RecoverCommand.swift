// recover: creates a new cluster from the surviving members of a cluster that has lost its majority for good.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdDataDirectory
import EtcdFileIO
import EtcdRestore
import EtcdServerConfiguration

enum RecoverCommand {
    static let command: Command = {
        let own = [
            Flag(
                "survivors", nil, .stringList, "",
                "The data directories of the remaining members, separated by commas (default with --config-file: the member's own)"),
            Flag("dry-run", nil, .bool, "", "Only print which log is the newest, and what would be lost"),
        ]
        var command = Command(
            "recover",
            "{--config-file {file} | --survivors {data dir},... --data-dir {output dir}} [options]",
            "Makes a new cluster from members that have lost their majority",
            example: """
                  # What would be kept, and what may be lost.
                  etcdutl recover --config-file=/etc/default/etcd --dry-run

                  # This stopped member, or read replica, becomes a cluster of one. Its old data are set aside.
                  etcdutl recover --config-file=/etc/default/etcd

                  # The same with the newest log of two survivors.
                  etcdutl recover --config-file=/etc/default/etcd --survivors=/var/lib/etcd,/mnt/m2.etcd
                """,
            flags: own + SnapshotCommands.newClusterFlags
        ) { given in
            try exactly(0, given)
            try run(RestoreSite(given))
        }
        return command
    }()

    private static func run(_ site: RestoreSite) throws {
        let call: Invocation = site.call
        if site.settings == nil { try require(["survivors"], call) }
        let format: OutputFormat = try OutputFormat(call)
        _ = try RevisionFlags.amount(call)
        let own: DataDirectory? = site.settings?.layout
        let directories: [DataDirectory] = (call.changed.contains("survivors") ? call.list("survivors") : [own?.path ?? ""]).map { path in
            own.flatMap { $0.path == path || call.disk.isSameFile($0.path, path) ? $0 : nil } ?? DataDirectory(path)
        }
        let replaced: DataDirectory? = directories.first { $0 == own && call.disk.isSameFile($0.path, call.string("data-dir")) }
        let recovery = try exitOnError { try Recovery(directories.map { try data(in: $0, isReplaced: $0 == replaced, call) }, call) }
        let backup = OwnBackup(site)
        let note = history(of: recovery, in: backup.reading)
        var plan = recovery.plan
        plan.laterEntriesInBackup = backup.omissions(by: note).compactMap(\.laterEntries).max() ?? 0
        Terminal.out(try text(plan, format))
        backup.warnOfOmissions(by: note)
        if call.bool("dry-run") { return }
        if let replaced, site.restoresOthers {
            throw failure(
                "without --initial-cluster-state=auto, all members must be recovered from the same survivors. Nothing was written. "
                    + "Move \(replaced.path) away, and move any --wal-dir into that directory as member/wal. "
                    + "Copy the directory to every machine, and name it with --survivors there")
        }
        defer { withExtendedLifetime(recovery) {} }
        let restore = try SnapshotRestore(site, source: recovery.state.databasePath, state: recovery.tokenSuffix)
        let done = try restore.run(
            .survivors(recovery.state), RevisionBump(site, backup), history: note, replaced == nil ? .intoVacancy : .replacing)
        if case .simple = format { Terminal.out(done.nextSteps) } else { Terminal.error(done.nextSteps) }
    }

    private static func data(in directory: DataDirectory, isReplaced: Bool, _ call: Invocation) throws -> DataDirectory {
        if let found = try MemberDirectory(directory, call.disk).dataToRecover(mayWrite: isReplaced && !call.bool("dry-run")) {
            return found
        }
        throw failure("a recovery of \(directory.path) has set only a part of its data aside. Repeat the recovery, without --dry-run")
    }

    private static func history(of recovery: Recovery, in backup: BackupReading?) -> HistoryNote? {
        do {
            return try recovery.history(in: backup)
        } catch {
            ConsoleLog.warn("the backups of the new cluster will not continue those of the old one", ["error": .text("\(error)")])
            return nil
        }
    }

    private static func text(_ plan: RecoveryPlan, _ format: OutputFormat) throws(CommandExit) -> String {
        switch format {
        case .simple: plan.text
        case .json: String(decoding: plan.json.encoded, as: UTF8.self) + "\n"
        default: throw CommandExit(ExitCode.badFeature, "\(format) not supported as output format")
        }
    }
}
