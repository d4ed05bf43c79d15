// By how much a command raises the revision in the new directory. The cluster's first leader raises it further: see `RevisionRaise`.

import EtcdCommandLineKit
import EtcdRestore

enum RevisionFlags {
    static let flags: [Flag] = [
        Flag(
            "bump-revision", nil, .uint, "0",
            "How much to increase the latest revision after restore. The first leader raises it anyway, unless you give 0"),
        Flag(
            "mark-compacted", nil, .bool, "",
            "Mark the latest revision after restore as the point of scheduled compaction "
                + "(required if --bump-revision > 0, disallowed otherwise)"),
    ]

    /// Nil without the flag.
    static func amount(_ call: Invocation) throws(CommandExit) -> UInt64? {
        let amount: UInt64 = call.unsigned("bump-revision")
        // Only the forms that Go etcd has need the second flag.
        guard call.changed.contains("from") || (amount > 0) == call.bool("mark-compacted") else {
            throw badArguments("--mark-compacted required if --revision-bump > 0")
        }
        return call.changed.contains("bump-revision") ? amount : nil
    }
}

extension RevisionBump {
    /// - Parameter source: the highest revision in the backup that is restored.
    init(_ site: RestoreSite, _ own: OwnBackup, source: Int64 = 0) throws(CommandExit) {
        // The members' own backups may differ, and all members need the same number.
        let known: Int64 = site.restoresOthers ? source : max(source, own.lastRevision, site.revisionOfNamedBackup)
        // A leader takes the revision 1 for that of a new cluster. But Go's etcdutl may restore the other members, and leaves it so.
        let mayMeetGo: Bool = site.restoresOthers && site.call.command.name == "restore" && !site.call.changed.contains("from")
        self.init(amount: try RevisionFlags.amount(site.call), knownRevision: max(known, mayMeetGo ? 0 : 2))
    }
}
