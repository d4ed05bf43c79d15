// Chooses the survivor with the newest log and the database for it, and describes what a new cluster keeps and what is lost. It
// reads no files.

package import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership

/// The end of a log. As in Raft's elections, the terms of the last entries are compared first, and their indexes second. Therefore
/// the newest log among a majority has every committed entry.
struct LogEnd: Comparable {
    var term: Term
    var index: LogIndex

    static func < (left: LogEnd, right: LogEnd) -> Bool { (left.term, left.index) < (right.term, right.index) }
}

/// A summary of a surviving member's files.
struct SurvivorSummary {
    var path: String
    var clusterID: ClusterID
    var memberID: MemberID
    var end: LogEnd
    /// The last entry that the member knows to be committed.
    var commit: LogIndex
    /// The last entry that the database has applied.
    var applied: LogIndex = 0
    /// Why the log cannot be read; nil if it can. Only the log has the IDs of the cluster and the member.
    var logDamage: String?
    /// Why the log may have lost entries that the member has acknowledged; nil if nothing shows that.
    var doubt: String?
    /// Why the database must not be used; nil if no damage was found.
    var databaseDamage: String?
    /// Nil if the database does not open.
    var databasePath: String?

    var isUsable: Bool { logDamage == nil && databaseDamage == nil }
}

/// Two databases have different contents in the same row, so one of them is damaged.
struct DatabaseDifference {
    /// The indexes of the two survivors.
    var survivors: Set<Int>
    /// Describes the row.
    var row: String
}

package struct RecoveryPlan {
    private(set) var survivors: [SurvivorSummary]
    /// The index, in `survivors`, of the member with the newest log.
    var newest: Int
    /// The index of the member whose database is used.
    var database: Int
    /// The differences for which no majority shows the damaged side.
    private var undecided: [DatabaseDifference] = []
    /// The revision and the members at the end of the newest log.
    package var revision: Int64 = 0
    var members: [ClusterMember] = []

    /// - Throws: if there are no survivors, if they belong to different clusters, or if two belong to the same member.
    init(_ survivors: [SurvivorSummary]) throws(RestoreError) {
        guard let newest = survivors.indices.max(by: { survivors[$0].end < survivors[$1].end }) else {
            throw RestoreError("--survivors names no data directory")
        }
        let known = survivors.filter { $0.logDamage == nil }
        for (position, survivor) in known.enumerated() {
            if survivor.clusterID != known[0].clusterID {
                throw RestoreError("\(survivor.path) and \(known[0].path) belong to different clusters")
            }
            if let same = known[..<position].first(where: { $0.memberID == survivor.memberID }) {
                throw RestoreError("\(survivor.path) and \(same.path) belong to the same member")
            }
        }
        self.survivors = survivors
        self.newest = newest
        database = newest
    }

    /// Marks a database as damaged if it differs from most of the compared ones, which takes at least three.
    mutating func compare(_ differences: [DatabaseDifference]) {
        let compared = survivors.count(where: \.isUsable)
        for position in survivors.indices {
            let own = differences.filter { $0.survivors.contains(position) }
            let others = Set(own.flatMap(\.survivors)).subtracting([position])
            guard others.count * 2 > compared, !differences.contains(where: { $0.survivors.isSubset(of: others) }) else { continue }
            survivors[position].databaseDamage = "it differs from the others in \(own[0].row)"
        }
        undecided = differences.filter { $0.survivors.allSatisfy { survivors[$0].isUsable } }
    }

    /// A log that cannot be read may be the newest, so only the operator can decide to do without it.
    var hasUnreadableLog: Bool { survivors.contains { $0.logDamage != nil } }

    /// The pairs of a newest log and a sound database, in the order in which to try them: a log's own database comes first, and then
    /// those that lack the fewest entries.
    var candidates: [(log: Int, database: Int)] {
        let logs = survivors.indices.filter { survivors[$0].end == source.end }
        let sound = survivors.indices.filter { position in
            survivors[position].isUsable && !undecided.contains { $0.survivors.contains(position) }
        }.sorted { survivors[$0].applied > survivors[$1].applied }
        return logs.filter(sound.contains).map { ($0, $0) }
            + sound.flatMap { database in
                logs.filter { $0 != database }.map { ($0, database) }
            }
    }

    /// Says why nothing is recovered, and what each remaining choice loses.
    /// - Parameter revision: the revision that a survivor's files reach by themselves; nil if its log does not continue its database.
    func refusal(revision: (Int) -> Int64?) -> String {
        var lines = [
            hasUnreadableLog
                ? "a log cannot be read, and may be the newest"
                : "the newest log, that of \(source.path), does not continue any undamaged database"
        ]
        lines += damageLines
        lines += undecided.map { difference in
            let paths = difference.survivors.sorted().map { survivors[$0].path }.joined(separator: " and ")
            return "\(paths) differ in \(difference.row): one of the two databases is damaged"
        }
        lines.append("Nothing was written. The choices:")
        func loss(after end: LogEnd) -> String {
            var losses = end < source.end ? ["the entries of \(source.path) up to \(source.end.index)"] : []
            let unread = survivors.filter { $0.logDamage != nil }.map(\.path)
            if !unread.isEmpty { losses.append("any later entries of \(unread.joined(separator: ", "))") }
            return "loses " + (losses.isEmpty ? "no entry of these logs" : losses.joined(separator: ", and "))
        }
        let readable = survivors.filter { $0.logDamage == nil }
        if hasUnreadableLog {
            lines.append("  if a member has used --wal-dir, copy that directory to member/wal: loses nothing")
            if readable.count > 1, let end = readable.map(\.end).max() {
                lines.append("  --survivors=\(readable.map(\.path).joined(separator: ",")): \(loss(after: end))")
            }
        }
        if !undecided.isEmpty { lines.append("  move the damaged member/snap/db away, and repeat the command: its log is still used") }
        for survivor in readable where survivor.databaseDamage != nil {
            lines.append("  for \(survivor.path), \(Remedy.Action.rebuilding): loses nothing")
        }
        for (position, survivor) in survivors.enumerated() where survivor.databaseDamage == nil {
            if survivor.logDamage == nil, let revision = revision(position) {
                lines.append(
                    "  --survivors=\(survivor.path): keeps revision \(revision) and entry \(survivor.end.index), \(loss(after: survivor.end))"
                )
            } else {
                lines.append(Self.restoreChoice(survivor) + "loses everything after entry \(survivor.applied)")
            }
        }
        for survivor in survivors where survivor.databaseDamage != nil && survivor.applied > 0 {
            lines.append(Self.restoreChoice(survivor) + "keeps the damage, and loses everything after entry \(survivor.applied)")
        }
        lines.append("  etcdutl snapshot restore with a backup: loses everything after the backup")
        return lines.joined(separator: "\n")
    }

    private static func restoreChoice(_ survivor: SurvivorSummary) -> String {
        "  etcdutl snapshot restore \(survivor.databasePath ?? DataDirectory(survivor.path).database) --skip-hash-check --ignore-wal: "
    }

    private var damageLines: [String] {
        survivors.flatMap { survivor in
            [("log", survivor.logDamage), ("database", survivor.databaseDamage)].compactMap { part, damage in
                damage.map { "\(survivor.path): the \(part) cannot be used: \($0)" }
            }
        }
    }

    private var source: SurvivorSummary { survivors[newest] }
    /// The number of entries that the new cluster keeps although they may never have been committed.
    var unconfirmed: UInt64 { source.end.index - min(source.end.index, source.commit) }
    private var voters: [ClusterMember] { members.filter { !$0.isLearner } }
    /// The voters that are not among the survivors.
    var missing: [ClusterMember] { voters.filter { voter in !survivors.contains { $0.memberID == voter.id } } }
    /// Whether the survivors with sound files are a majority, and could continue without a recovery.
    var hasMajority: Bool { count { $0.isUsable && $0.doubt == nil } * 2 > voters.count }
    /// How many entries the member's backup has beyond the newest log.
    package var laterEntriesInBackup: UInt64 = 0
    /// Whether the voters that are missing or in doubt are a majority, and could have committed entries that no survivor has, or the backup
    /// has some.
    package var mayLoseWrites: Bool { (missing.count + count { $0.doubt != nil }) * 2 > voters.count || laterEntriesInBackup > 0 }

    /// Counts voters among the survivors.
    private func count(_ isMeant: (SurvivorSummary) -> Bool) -> Int {
        voters.count { voter in survivors.contains { $0.memberID == voter.id && isMeant($0) } }
    }

    private func name(_ id: MemberID) -> String {
        let name = members.first { $0.id == id }?.name ?? ""
        return name.isEmpty ? hexadecimal(id) : "\(name.quotedIfUnprintable) (\(hexadecimal(id)))"
    }

    package var text: String {
        var lines = survivors.map { survivor in
            "\(survivor.path): member \(name(survivor.memberID)), last entry \(survivor.end.index) of term \(survivor.end.term), "
                + "committed up to \(survivor.commit) at least"
        }
        lines += damageLines
        lines += survivors.compactMap { one in one.doubt.map { "\(one.path): the log may have lost acknowledged writes: \($0)" } }
        lines.append("newest log: \(source.path), up to revision \(revision)")
        if database != newest { lines.append("database: \(survivors[database].path)") }
        if unconfirmed > 0 {
            lines.append("kept, but perhaps never acknowledged: the last " + (unconfirmed == 1 ? "entry" : "\(unconfirmed) entries"))
        }
        if laterEntriesInBackup > 0 {
            lines.append("lost: \(laterEntriesInBackup) later entries, which the backup has, and any that had not reached it")
        } else if hasMajority {
            lines.append(
                "lost: nothing. These members are a majority: starting them is enough, and no new cluster is needed, "
                    + "unless their addresses are gone")
        } else if !mayLoseWrites {
            lines.append("lost: nothing that was acknowledged, because every possible majority includes a survivor")
        } else {
            let names = missing.map { name($0.id) }.joined(separator: ", ")
            lines.append("lost: writes after revision \(revision), if there were any" + (names.isEmpty ? "" : ". Only \(names) had them"))
        }
        return lines.map { $0 + "\n" }.joined()
    }

    package var json: JSONValue {
        .object([
            "survivors": .array(
                survivors.map { survivor in
                    .object([
                        "path": .string(survivor.path), "memberID": .unsigned(survivor.memberID),
                        "lastTerm": .unsigned(survivor.end.term), "lastIndex": .unsigned(survivor.end.index),
                        "commitIndex": .unsigned(survivor.commit), "databaseDamage": .string(survivor.databaseDamage ?? ""),
                        "logDoubt": .string(survivor.doubt ?? ""),
                    ])
                }),
            "newest": .string(source.path), "database": .string(survivors[database].path),
            "revision": .signed(revision), "unconfirmedEntries": .unsigned(unconfirmed),
            "missingMembers": .array(missing.map { .unsigned($0.id) }), "hasMajority": .bool(hasMajority),
            "mayLoseWrites": .bool(mayLoseWrites), "laterEntriesInBackup": .unsigned(laterEntriesInBackup),
        ])
    }
}

extension String {
    /// A member chooses its own name, which must not control the operator's terminal.
    package var quotedIfUnprintable: String { quoted.utf8.dropFirst().dropLast().elementsEqual(utf8) ? self : quoted }
}
