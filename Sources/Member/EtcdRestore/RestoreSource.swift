// A source gives a state: a copy of a database, to which the entries after it are applied as a member would after a start.

package import EtcdBBolt
import EtcdBackend
package import EtcdBackup
package import EtcdBase
import EtcdFileIO
package import EtcdMVCC
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

package enum RestoreSource {
    /// `check` gets what followed the database in the file, and throws to refuse it.
    case file(String, check: (SnapshotFile.Ending) throws -> Void)
    /// A full snapshot of a backup, without its log.
    case snapshot(BackupFile, in: BackupDirectory)
    case backup(RestorePlan, in: BackupDirectory)
    case survivors(RecoveredState)

    /// The last entry and revision of a state. Both are 0 for a source without a log.
    package typealias End = (appliedIndex: LogIndex, revision: Int64)
    /// Gets each revision of a backup's log, the one before it, and the time of the first mark in its file that includes it. A raise of
    /// the revision has no changes.
    package typealias Observer = (StoreRevision, _ previous: Int64, _ time: Int64?) throws -> Void

    /// Writes the state as a database. If this throws, the file is useless.
    @discardableResult
    package func write(to path: String, options: DatabaseOptions = DatabaseOptions(), _ host: any RestoreHost, didChange: Observer? = nil)
        throws -> End
    {
        let output = try host.disk.open(path, .createOrTruncate)
        defer { output.close() }
        try copy(to: output, host)
        if !options.noSync { try output.synchronizeData() }
        switch self {
        case .file, .snapshot: return (0, 0)
        case .backup(let plan, let directory):
            return try host.showing("applying the log", total: plan.logs.reduce(0) { $0 + $1.sizeBytes }) { advance in
                var replay = try Replay(path, options, host.disk, plan.source?.clusterID ?? 0, plan.source?.memberID ?? 0)
                try replay.apply(plan, from: directory.reporting(to: advance), didChange)
                return try replay.finish()
            }
        case .survivors(let state):
            return try host.showing("applying the log", total: UInt64(state.entries.count)) { advance in
                var replay = try Replay(path, options, host.disk, state.owner.clusterID, state.owner.memberID)
                for entry in state.entries {
                    try replay.apply(entry)
                    advance(1)
                }
                return try replay.finish()
            }
        }
    }

    private func copy(to output: any File, _ host: any RestoreHost) throws {
        let label = "copying the database"
        switch self {
        case .file(let path, let check):
            let file = try SnapshotFile(path, host)
            let ending = try host.showing(label, total: file.sizeBytes) { try file.copy(to: output, didRead: $0) }
            try check(ending)
        case .snapshot(let file, let directory):
            _ = try host.showing(label, total: file.sizeBytes) { try directory.snapshot(file).copy(to: output, didCopy: $0) }
        case .backup(let plan, let directory): try Self.snapshot(plan.snapshot, in: directory).copy(to: output, host)
        case .survivors(let state): try Self.file(state.databasePath, check: { _ in }).copy(to: output, host)
        }
    }
}

private struct Replay: ~Copyable {
    private var committer: Committer
    private var log: LogReplay

    init(_ path: String, _ options: DatabaseOptions, _ disk: any FileSystem, _ cluster: ClusterID, _ member: MemberID) throws {
        let committer = try Committer(path: path, fileSystem: disk, options: options)
        log = try LogReplay(committer.beginRead(), clusterID: cluster, localID: member)
        self.committer = committer
    }

    mutating func apply(_ entry: Entry, didChange: (StoreRevision, _ previous: Int64) throws -> Void = { _, _ in }) throws {
        let previous: Int64 = log.revision
        try log.apply(entry)
        if log.revision > previous { try didChange(log.changes.last ?? StoreRevision(main: log.revision, changes: []), previous) }
        try commit(isLast: false)
    }

    mutating func apply(_ plan: RestorePlan, from directory: BackupDirectory, _ didChange: RestoreSource.Observer?) throws {
        directory.willRead(plan.logs)
        files: for file in plan.logs {
            let contents = try directory.contents(of: file)
            var marks = contents.marks[...]
            for entry in contents.entries where entry.index > log.appliedIndex {
                if entry.index > plan.lastIndex { break files }
                if let revision = plan.revision, log.revision >= revision { break files }
                guard entry.index == log.appliedIndex + 1 else {
                    throw BackupError.missingEntries(expected: log.appliedIndex + 1, found: entry.index)
                }
                marks = marks.drop { $0.index < entry.index }
                try apply(entry) { try didChange?($0, $1, marks.first?.time) }
            }
        }
        // A file can be removed after the plan was made.
        if plan.revision == nil, log.appliedIndex < plan.lastIndex, let file = plan.logs.last {
            throw BackupError.damaged(path: file.path, reason: "nothing after entry \(log.appliedIndex) can be read")
        }
    }

    consuming func finish() throws -> RestoreSource.End {
        try commit(isLast: true)
        let end = (log.appliedIndex, log.revision)
        committer.close()
        return end
    }

    private mutating func commit(isLast: Bool) throws {
        let batches = log.takeBatches(isLast: isLast)
        if !batches.isEmpty { log.committed(try committer.commit(batches)) }
    }
}
