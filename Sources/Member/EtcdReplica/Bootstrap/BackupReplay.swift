// Applies the log of a backup to its full snapshot, in the way that a member applies its own log after a start.

package import EtcdBBolt
import EtcdBackend
package import EtcdBackup
package import EtcdBase
package import EtcdFileIO
package import EtcdMVCC
import EtcdRaftMessages

package struct BackupReplay {
    /// The last entry that is applied.
    package private(set) var appliedIndex: LogIndex = 0
    package private(set) var revision: Int64 = 0

    /// Applies the entries that `plan` needs to a copy of the plan's snapshot.
    /// - Parameters:
    ///   - directory: has the plan's files.
    ///   - path: the copy, without the SHA-256 that follows the database in the snapshot. If this throws, the copy is useless.
    ///   - didChange: gets each revision, and the time of the first mark in its file that includes it.
    package init(
        _ plan: RestorePlan, from directory: BackupDirectory, onto path: String, fileSystem: any FileSystem,
        options: DatabaseOptions = DatabaseOptions(), didChange: ((StoreRevision, _ time: Int64?) throws -> Void)? = nil
    ) throws {
        var committer = try Committer(path: path, fileSystem: fileSystem, options: options)
        var replay = try LogReplay(
            committer.beginRead(), clusterID: plan.source?.clusterID ?? 0, localID: plan.source?.memberID ?? 0)
        directory.willRead(plan.logs)
        files: for file in plan.logs {
            let contents: BackupLogContents = try directory.contents(of: file)
            var marks: ArraySlice<BackupMark> = contents.marks[...]
            for entry in contents.entries where entry.index > replay.appliedIndex {
                if entry.index > plan.lastIndex { break files }
                if let revision = plan.revision, replay.revision >= revision { break files }
                guard entry.index == replay.appliedIndex + 1 else {
                    throw BackupError.missingEntries(expected: replay.appliedIndex + 1, found: entry.index)
                }
                try replay.apply(entry)
                if let didChange {
                    marks = marks.drop { $0.index < entry.index }
                    for revision in replay.changes { try didChange(revision, marks.first?.time) }
                }
                let batches = replay.takeBatches(isLast: false)
                if !batches.isEmpty { replay.committed(try committer.commit(batches)) }
            }
        }
        let batches = replay.takeBatches(isLast: true)
        if !batches.isEmpty { replay.committed(try committer.commit(batches)) }
        // A file can be removed after the plan was made.
        if plan.revision == nil, replay.appliedIndex < plan.lastIndex, let file = plan.logs.last {
            throw BackupError.damaged(path: file.path, reason: "nothing after entry \(replay.appliedIndex) can be read")
        }
        (appliedIndex, revision) = (replay.appliedIndex, replay.revision)
        committer.close()
    }
}
