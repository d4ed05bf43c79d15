// --abandon and --own-backup: keep a restore whose flags are stored, as in the values of a Helm chart, from going back behind the
// cluster that an earlier run has made.

import EtcdBackup
import EtcdCommandLineKit

enum NewerHistories {
    static let flags: [Flag] = [
        Flag(
            "abandon", nil, .string, "",
            "Fail if the backup has newer histories than the one to restore, unless this is the ID of the newest history. "
                + "With 'none', any newer history makes the restore fail"),
        Flag(
            "own-backup", nil, .string, "",
            "The new cluster's --backup-to, if you restore from another place. "
                + "The restore fails if that backup has histories, unless --abandon names the newest"),
    ]

    /// - Returns: its highest revision; 0 without the flag.
    static func checkOwnBackup(_ site: RestoreSite) throws(CommandExit) -> Int64 {
        let location: String = site.call.string("own-backup")
        if location.isEmpty { return 0 }
        return try BackupCommands.withBackup(location, site.call, variables: site.bucketVariables) { directory in
            let catalog: BackupCatalog = try directory.catalog()
            if let error = catalog.keyError { throw error }
            let histories: [BackupHistory] = directory.histories(in: catalog)
            guard let remedy = objection(to: histories.newer(than: nil), site.call) else {
                return histories.map(\.lastRevision).max() ?? 0
            }
            throw failure(
                "\(directory.path) has the backups of a cluster. "
                    + "If this restore was requested by a leftover setting, clear it. " + remedy)
        }
    }

    static func check(_ chosen: BackupHistory, among histories: [BackupHistory], _ call: Invocation) throws(CommandExit) {
        // With --own-backup, the successors are there.
        guard call.changed.contains("abandon"), call.string("own-backup").isEmpty,
            let remedy = objection(to: histories.newer(than: chosen), call)
        else { return }
        throw failure(
            "history \(chosen.name) was restored before, and the restored cluster has written to the backup. If --at, --revision or "
                + "--history is left over from that restore, clear it. " + remedy)
    }

    /// The name is good for one restore only, because that restore begins a newer history.
    private static func objection(to newer: [BackupHistory], _ call: Invocation) -> String? {
        guard let newest = newer.last, !newest.isNamed(call.string("abandon")) else { return nil }
        return "To give up the writes of these histories, set --abandon=\(newest.name):\n" + HistoryChoice.list(newer)
    }
}
