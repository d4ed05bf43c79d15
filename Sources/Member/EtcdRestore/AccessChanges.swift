// Changes of authentication have no revision. So a restore to a revision lacks those before the next one, and may serve strangers.

package import EtcdBackup
import EtcdBase
import EtcdMessages
import EtcdRaftMessages

package struct AccessChanges {
    private static let kinds: Set<RaftRequestKind> = [
        .authEnable, .authDisable, .authUserAdd, .authUserDelete, .authUserChangePassword, .authUserGrantRole, .authUserRevokeRole,
        .authRoleAdd, .authRoleDelete, .authRoleGrantPermission, .authRoleRevokePermission,
    ]

    /// Beside requests that changed no key, those of the same second may count, too.
    package private(set) var count: Int = 0
    /// A time at which the store had them all, and still the revision; nil if no mark shows one.
    package private(set) var time: Int64?

    /// Finds those that a plan with a revision leaves out.
    package init(after plan: RestorePlan, in history: BackupHistory, _ backup: BackupDirectory) {
        guard let revision = plan.revision else { return }
        var found: Set<LogIndex> = []
        var marks: [BackupMark] = []
        for chain in history.chains {
            let files = chain.files.filter { file in
                file.start.mark.revision <= revision && (file.end.mark.revision >= revision || file.end.index > file.end.mark.index)
            }
            marks += files.map(\.end.mark)
            for file in files where file.end.index > max(file.start.index, plan.snapshot.name.lastIndex) {
                guard let contents = try? backup.contents(of: file.file) else { continue }
                marks += contents.marks
                found.formUnion(Self.indexes(at: revision, in: contents).filter { $0 > plan.snapshot.name.lastIndex })
            }
        }
        count = found.count
        let fitting = marks.filter { $0.revision == revision && $0.index >= found.max() ?? .max }
        time = fitting.max { ($0.index, $0.time) < ($1.index, $1.time) }?.time
    }

    /// A write adds at most one revision, so the marks on both sides of an entry bound the revision at it.
    private static func indexes(at revision: Int64, in contents: BackupLogContents) -> [LogIndex] {
        var (writes, changes): ([LogIndex], [LogIndex]) = ([], [])
        for entry in contents.entries where entry.type == .normal {
            switch try? InternalRaftRequest(decoding: entry.data).body {
            case .put, .deleteRange, .txn, .leaseRevoke: writes.append(entry.index)
            case .encoded(let kind, _) where kinds.contains(kind): changes.append(entry.index)
            default: break
            }
        }
        return changes.filter { index in
            let before = contents.marks.last { $0.index < index } ?? contents.start.mark
            let unread = contents.start.index - min(contents.start.index, before.index)
            let highest = before.revision &+ Int64(unread) &+ Int64(writes.count { $0 > before.index && $0 < index })
            guard before.revision <= revision, revision <= highest else { return false }
            guard let after = contents.marks.first(where: { $0.index >= index }) else { return true }
            return revision <= after.revision && after.revision - Int64(writes.count { $0 > index && $0 <= after.index }) <= revision
        }
    }
}
