// A restore gives all that its source has, and nothing that is known to be wrong. Otherwise it fails, unless a flag allows that.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdRestore
import EtcdServerConfiguration

enum SourceChecks {
    private static let logFlag: Flag = Flag(
        "ignore-wal", nil, .bool, "", "Restore a member's member/snap/db without the later writes in the WAL beside it")
    private static let corruptionFlag: Flag = Flag(
        "accept-corrupt", nil, .bool, "", "Restore a snapshot although the backup says that its member had corrupt data")
    static let flags: [Flag] = [logFlag, corruptionFlag]

    static func refuseCorruption(of member: MemberID, _ call: Invocation) throws(CommandExit) {
        if call.bool(corruptionFlag.name) { return }
        throw failure(
            "only the snapshot of member \(hexadecimal(member)) has this state, and that member has found its data corrupt. Nothing was "
                + "written. Restore another member's backup, or use `etcdutl recover` on a sound member. To restore values that can be "
                + "wrong, add --\(corruptionFlag.name)")
    }

    /// The same for a snapshot that is named by itself. It stays usable if the other files of its backup cannot be read.
    static func refuseCorruption(of name: BackupFileName, in backup: BackupDirectory, _ call: Invocation) throws(CommandExit) {
        for history in (try? backup.reading().histories) ?? [] {
            if let member = history.corruptWriter(of: name) { try refuseCorruption(of: member, call) }
        }
    }

    /// The database with the writes in its WAL; nil if that adds nothing.
    static func withLog(in directory: DataDirectory, _ site: RestoreSite) throws(CommandExit) -> RecoveredState? {
        let (call, path): (Invocation, String) = (site.call, directory.database)
        let alone: String = "To restore the file alone, and lose the writes that only the WAL has, add --\(logFlag.name)"
        let state: RecoveredState?
        do {
            state = try RecoveredState.withLaterWrites(in: directory, call)
        } catch {
            throw failure("the WAL beside \(path) may have later writes, and cannot be read: \(error)\nNothing was written. " + alone)
        }
        guard state != nil, site.restoresOthers else { return state }
        throw failure(
            "the WAL beside \(path) has later writes, and all members need the same data. Nothing was written. To restore them, copy "
                + "\(directory.path) to every machine, and run there, with that member's name, URLs and directory:\n  "
                + recoverCommand(directory, call) + "\n" + alone)
    }

    /// Nil unless the file is the database of a member, and is to be restored with that member's log.
    static func directory(of path: String, _ site: RestoreSite) -> DataDirectory? {
        guard site.call.bool("skip-hash-check"), !site.call.bool(logFlag.name) else { return nil }
        let disk: any FileSystem = site.call.disk
        let candidates: [DataDirectory?] = [
            site.settings?.layout, DataDirectory((0..<3).reduce(path) { above, _ in parentDirectory(of: above) }),
            DataDirectory(join(parentDirectory(of: path), "../..")),
        ]
        return candidates.compactMap(\.self).first { directory in
            disk.isSameFile(directory.database, path) && (try? disk.list(directory.wal))?.contains { $0.hasSuffix(".wal") } == true
        }
    }

    private static func recoverCommand(_ directory: DataDirectory, _ call: Invocation) -> String {
        let names: [String] = [
            RestoreSite.flag.name, "name", "data-dir", "wal-dir", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls",
        ]
        return "etcdutl recover --survivors=\(directory.path.shellWord)"
            + names.filter(call.changed.contains).map { " --\($0)=\(call.string($0).shellWord)" }.joined()
    }
}
