// Reads the files of a surviving member. Its log and its database are judged separately, because either can serve without the other.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdWAL

struct Survivor {
    private(set) var summary: SurvivorSummary
    let files: MemberDirectory
    /// The whole log without its entries; nil if it cannot be read.
    private let log: WALContents?
    /// Nil if the database does not open.
    private(set) var database: (file: SharedDatabase, path: String, meta: StoredMeta)?

    /// Damage is recorded in `summary`.
    /// - Throws: if the path is not a data directory, or a member uses it.
    init(_ directory: DataDirectory, readsPreviousCommit: Bool = false, _ host: any RestoreHost) throws {
        let path: String = directory.path
        files = MemberDirectory(directory, host.disk)
        guard try host.disk.exists(directory.member) else {
            guard let copy = try files.newestCopy() else { throw RestoreError("stat \(directory.member): no such file or directory") }
            let number = copy.split(separator: ".").last ?? ""
            let log = directory.wal == directory.defaultWAL ? "" : "move the files of \(directory.wal)/.aside.\(number) one level up, "
            throw RestoreError(
                "\(directory.member) does not exist. If it has become \(copy), rename that back, \(log)and repeat this command")
        }
        var summary = SurvivorSummary(path: path, clusterID: 0, memberID: 0, end: LogEnd(term: 0, index: 0), commit: 0)
        do throws(BBoltError) {
            let (file, databasePath): (SharedDatabase, String) =
                if readsPreviousCommit {
                    (try SharedDatabase(directory.database, readsPreviousCommit: true, host), directory.database)
                } else {
                    try directory.openStartingDatabase(host)
                }
            summary.databasePath = databasePath
            database = (file, databasePath, try StoredMeta(file.database.beginRead()))
        } catch {
            if case .locked = error { throw RestoreError("a member uses \(path). Stop it first") }
            summary.databaseDamage = bboltText(error)
        }
        var scanned: WALContents?
        do {
            let wal = directory.wal
            let contents = try host.showing("reading a log", total: 0) { _ in try WriteAheadLog.scan(host.disk, wal) }
            let identity = try LogMetadata(decoding: contents.metadata)
            (summary.clusterID, summary.memberID) = (identity.clusterID, identity.memberID)
            summary.end = LogEnd(term: contents.term(at: contents.coveredIndex) ?? 0, index: contents.coveredIndex)
            summary.commit = contents.hardState.commit
            summary.doubt = try Self.doubt(contents, summary.end, database?.meta, files)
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
                directory.notedCorruption(host) ?? directory.damage(reader, host).first ?? Self.alarm(reader, of: summary.memberID)
        }
        self.summary = summary
    }

    /// The signs for which a start would ask the other voters.
    private static func doubt(_ log: WALContents, _ end: LogEnd, _ meta: StoredMeta?, _ files: MemberDirectory) throws -> String? {
        if let sign = try WriteAheadLog.signOfLoss(files.disk, files.layout.wal, log, options: WriteAheadLog.Options()) { return sign }
        if let meta, DatabasePosition(log, meta) != .covered { return "the database has applied entries that it lacks" }
        let isReached: Bool = files[.voteFloor]?.isReached(by: log.hardState, EntryPosition(term: end.term, index: end.index)) == true
        return try files.has(.voteFloor) && !isReached ? "it has not caught up since it was cut" : nil
    }

    private static func alarm(_ reader: ReadTransaction, of member: MemberID) -> String? {
        let alarms = ((try? reader.rows(of: .alarm)) ?? []).compactMap { try? AlarmMember(decoding: $0.key) }
        return alarms.contains { $0.alarm == .corrupt && $0.memberID == member } ? "the member has a CORRUPT alarm" : nil
    }

    /// The entries of the log after those that the member's own database has applied.
    func unappliedEntries() throws -> [Entry] {
        guard let log, let meta = database?.meta else { throw RestoreError(summary.logDamage ?? "") }
        let applied = meta.consistentIndex
        if let sign = try WriteAheadLog.signOfLoss(files.disk, files.layout.wal, log, options: .init()) { throw RestoreError(sign) }
        guard DatabasePosition(log, meta) == .covered else {
            throw RestoreError("it lacks entry \(applied), which the database has applied")
        }
        guard applied < max(summary.end.index, summary.commit) else { return [] }
        let read = try WriteAheadLog.inspect(files.disk, files.layout.wal, after: applied).entries
        let entries = read.filter { log.term(at: $0.index) == $0.term }
        guard entries.first?.index == applied + 1, entries.last?.index == summary.end.index, summary.commit <= summary.end.index else {
            throw RestoreError("it does not continue the database, which has applied entry \(applied)")
        }
        return entries
    }

    /// The database of `base`, with the entries that lead from there to the end of this log; nil if the log lacks one of them.
    func continuing(_ base: Survivor) -> RecoveredState? {
        guard let (file, path, meta) = base.database else { return nil }
        var state = RecoveredState(owner: base.summary, databasePath: path, file: file, entries: [])
        let applied = meta.consistentIndex
        if applied == summary.end.index, base.summary.end == summary.end { return state }
        guard let log, DatabasePosition(log, meta) == .covered,
            let stopped = try? StoppedLog(files.layout, log, applied: applied, files.disk)
        else { return nil }
        state.entries = stopped.contents.entries.filter { $0.index > applied }
        let isComplete = (state.entries.first?.index ?? applied + 1) == applied + 1
        return isComplete && (state.entries.last?.index ?? applied) == summary.end.index ? state : nil
    }
}

/// A database, and the entries that it has not applied.
package struct RecoveredState {
    let owner: SurvivorSummary
    package let databasePath: String
    fileprivate let file: SharedDatabase
    fileprivate(set) var entries: [Entry]

    /// Applies `entries` in memory, without changing any database.
    /// - Returns: the last revision, and the members.
    func replay(_ host: any RestoreHost) throws(RestoreError) -> (revision: Int64, members: [ClusterMember]) {
        do {
            return try host.showing("trying the log", total: UInt64(entries.count)) { advance in
                var replay = try LogReplay(file.database.beginRead(), clusterID: owner.clusterID, localID: owner.memberID)
                for entry in entries {
                    try replay.apply(entry)
                    advance(1)
                }
                return (replay.revision, replay.membership.members)
            }
        } catch {
            throw RestoreError("\(databasePath): \(error)")
        }
    }
}
