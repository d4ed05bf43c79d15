// Reads the files of a surviving member. Its log and its database are judged separately, because either can serve without the other.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdWAL

struct Survivor {
    private(set) var summary: SurvivorSummary
    private let directory: DataDirectory
    /// The whole log without its entries; nil if it cannot be read.
    private let log: WALContents?
    /// Nil if the database does not open.
    private(set) var database: (file: SharedDatabase, path: String, meta: StoredMeta)?

    /// Damage is recorded in `summary`.
    /// - Throws: if the path is not a data directory, or a member uses it.
    init(_ directory: DataDirectory, _ call: Invocation) throws {
        let path: String = directory.path
        self.directory = directory
        if try !disk.exists(directory.member), let copy = try directory.newestCopy(disk) {
            throw failure("\(directory.member) does not exist. If it has become \(copy), rename that back, and repeat this command")
        }
        try requireFile(directory.member)
        var summary = SurvivorSummary(path: path, clusterID: 0, memberID: 0, end: LogEnd(term: 0, index: 0), commit: 0)
        do throws(BBoltError) {
            let (file, databasePath) = try directory.openStartingDatabase(call)
            database = (file, databasePath, try StoredMeta(file.database.beginRead()))
        } catch {
            if case .locked = error { throw failure("a member uses \(path). Stop it first") }
            summary.databaseDamage = bboltText(error)
        }
        var scanned: WALContents?
        do {
            let wal = directory.wal
            let contents = try Progress.show("reading a log") { _ in try WriteAheadLog.scan(disk, wal) }
            let identity = try LogMetadata(decoding: contents.metadata)
            (summary.clusterID, summary.memberID) = (identity.clusterID, identity.memberID)
            summary.end = LogEnd(term: contents.term(at: contents.coveredIndex) ?? 0, index: contents.coveredIndex)
            summary.commit = contents.hardState.commit
            scanned = contents
        } catch {
            summary.logDamage = "\(error)"
        }
        log = scanned
        if let (file, _, meta) = database {
            summary.applied = meta.consistentIndex
            summary.commit = max(summary.commit, meta.consistentIndex)
            // If the database has applied entries that the log lacks, the log has nothing to add to the database.
            if scanned.map({ DatabasePosition($0, meta) }) != .covered {
                summary.end = LogEnd(term: meta.term, index: meta.consistentIndex)
            }
            let reader = file.database.beginRead()
            summary.databaseDamage =
                directory.notedCorruption ?? directory.damage(reader).first ?? Self.alarm(reader, of: summary.memberID)
        }
        self.summary = summary
    }

    private static func alarm(_ reader: ReadTransaction, of member: MemberID) -> String? {
        let alarms = ((try? reader.rows(of: .alarm)) ?? []).compactMap { try? AlarmMember(decoding: $0.key) }
        return alarms.contains { $0.alarm == .corrupt && $0.memberID == member } ? "the member has a CORRUPT alarm" : nil
    }

    /// The database of `base`, with the entries that lead from there to the end of this log; nil if the log lacks one of them.
    func continuing(_ base: Survivor) -> RecoveredState? {
        guard let (file, path, meta) = base.database else { return nil }
        var state = RecoveredState(owner: base.summary, databasePath: path, file: file, entries: [])
        let applied = meta.consistentIndex
        if applied == summary.end.index, base.summary.end == summary.end { return state }
        guard let log, DatabasePosition(log, meta) == .covered, let stopped = try? StoppedLog(directory, log, applied: applied)
        else { return nil }
        state.entries = stopped.contents.entries.filter { $0.index > applied }
        let isComplete = (state.entries.first?.index ?? applied + 1) == applied + 1
        return isComplete && (state.entries.last?.index ?? applied) == summary.end.index ? state : nil
    }
}

/// A database, and the entries that it has not applied.
struct RecoveredState {
    let owner: SurvivorSummary
    let databasePath: String
    fileprivate let file: SharedDatabase
    fileprivate var entries: [Entry]

    /// Applies `entries` in memory, without changing any database.
    /// - Returns: the last revision, and the members.
    func replay() throws(CommandExit) -> (revision: Int64, members: [ClusterMember]) {
        do {
            return try Progress.show("trying the log", total: UInt64(entries.count)) { progress in
                var replay = try LogReplay(file.database.beginRead(), clusterID: owner.clusterID, localID: owner.memberID)
                for entry in entries {
                    try replay.apply(entry)
                    progress.advance(by: 1)
                }
                return (replay.revision, replay.membership.members)
            }
        } catch {
            throw failure("\(databasePath): \(error)")
        }
    }

    /// Applies `entries` to the copy of the database at `path`.
    func replay(onto path: String) throws {
        try Progress.show("applying the log", total: UInt64(entries.count)) { progress in
            var committer = try Committer(path: path, fileSystem: disk)
            var replay = try LogReplay(committer.beginRead(), clusterID: owner.clusterID, localID: owner.memberID)
            for (position, entry) in entries.enumerated() {
                try replay.apply(entry)
                let batches = replay.takeBatches(isLast: position == entries.count - 1)
                if !batches.isEmpty { replay.committed(try committer.commit(batches)) }
                progress.advance(by: 1)
            }
            committer.close()
        }
    }
}
