// How a writer finds out to which history its log belongs, and which histories this one continues.
//
// The IDs of clusters and members follow from names and URLs, so they repeat after a start on empty directories, as do indexes and
// terms. Only requests are unique, because each has an identifier. So a writer belongs to a history if its WAL has the last request of
// this history. If the WAL does not reach back so far, the first request decides, which is in the member's `HistoryNote`. Without either
// proof, the writer begins a new history. Neither clocks nor revisions are involved.

package import EtcdBase
package import EtcdRaftMessages

/// Identifies a request in a Raft log.
struct RequestIdentity: Sendable, Hashable {
    var index: LogIndex
    /// The term in the upper half, and the CRC-32C of the request in the lower one.
    var value: UInt64
}

extension Entry {
    /// Nil for the empty entries of new leaders and for changes of the members, which can be the same in different clusters.
    var fingerprint: RequestIdentity? {
        guard type == .normal, !data.isEmpty else { return nil }
        return RequestIdentity(index: index, value: term << 32 | UInt64(CRC32C.checksum(data)))
    }
}

/// What the header of a log file says about its history.
package struct BackupLineage: Sendable, Hashable {
    /// A history that this one comes from.
    struct Predecessor: Sendable, Hashable {
        var id: UInt64
        /// Its last entry and time in this backup when the successor began.
        var index: LogIndex
        var time: Int64 = 0
        /// Nil if an earlier release has restored it.
        var fork: Fork?
        /// Whether the operator has asked for a time or a revision.
        var hadTarget: Bool = false
        /// Whether a command has restored it, which may be a test. `--auto-restore` waits for its silence. Earlier releases do not say.
        var isByHand: Bool = false
    }

    struct Fork: Sendable, Hashable {
        /// The last entry that was restored, and the last one that the source of the restore had.
        var restored: LogIndex
        var seen: LogIndex
    }

    /// More predecessors would not fit into the part of a file that is read for its header.
    static let predecessorsMax = 60

    package var id: UInt64
    /// The last request before the chain. It identifies the log as long as the chain has no request of its own.
    var anchor: RequestIdentity?
    var predecessors: [Predecessor] = []
    /// The identifier that follows from the first request. Several histories have the same if a cluster went on from an earlier copy of
    /// its files, or with `--force-new-cluster` on a member that was behind.
    package var origin: UInt64?
    /// The time of the history's first mark; nil if an earlier release has begun it.
    var startTime: Int64?

    /// The lineage of a chain that begins after these entries.
    package func anchored(after entries: [Entry]) -> BackupLineage {
        var lineage = self
        lineage.anchor = entries.compactMap(\.fingerprint).last
        return lineage
    }
}

/// Whether two copies are of the same Raft log.
enum LogEvidence {
    case same, different, unknown
}

extension BackupLineage {
    /// Whether this is none of the histories, and continues nothing.
    package func isUnrelated(to histories: [BackupHistory]) -> Bool { predecessors.isEmpty && !histories.contains { $0.id == id } }
}

extension BackupDirectory {
    /// Where this member has to continue its log.
    /// - Parameter entry: returns an entry of the member's log; nil if the log lacks it.
    /// - Returns: nil if the member has to begin a new chain, because its log does not have the last entry of the backup.
    package func continuation(of source: BackupSource, entry: (LogIndex) -> Entry?) throws(BackupError) -> BackupPosition? {
        continuation(of: source, among: try reading().histories, entry: entry)
    }

    package func continuation(of source: BackupSource, among histories: [BackupHistory], entry: (LogIndex) -> Entry?) -> BackupPosition? {
        var seen: Set<UInt64> = []
        // Only the last chain of each history can be continued.
        let chains = histories.flatMap(\.chains).filter { $0.source == source }.reversed().sorted { $0.end.index > $1.end.index }
        for chain in chains where seen.insert(chain.historyID).inserted && !chain.isForked {
            if let file = chain.lastWithEntries {
                guard let last = try? contents(of: file.file).entries.last, entry(last.index) == last else { continue }
            } else {
                // The member has ended before its first change. Its snapshot still serves.
                guard entry(chain.end.index)?.term == chain.end.term else { continue }
            }
            guard let request = lastRequest(of: chain), entry(request.index)?.fingerprint == request else { continue }
            var position = chain.end
            // A chain of version 1 goes on in version 2.
            position.lineage = position.lineage ?? BackupLineage(id: chain.historyID)
            return position
        }
        return nil
    }

    /// The lineage of the first chain that a process writes.
    /// - Parameters:
    ///   - start: the beginning of the chain. The member must have applied all that was committed when `histories` were read.
    ///   - entry: returns an entry of the member's log; nil if the log lacks it.
    package func lineage(
        at start: BackupPosition, note: HistoryNote, among histories: [BackupHistory], entry: (LogIndex) -> Entry?
    ) -> BackupLineage {
        let relatives = note.id.map(histories.descending) ?? []
        // After a fork, the log can have all of a shorter branch, too.
        for history in histories.sorted(by: { $0.lastIndex > $1.lastIndex }) {
            let evidence = history.chains.map { self.evidence(for: $0, at: start, entry) }
            guard !evidence.contains(.different), evidence.contains(.same) || relatives.map(\.id) == [history.id] else { continue }
            let earlier = history.predecessors.isEmpty ? histories.predecessors(from: note) : history.predecessors
            let predecessors = history.adoptedBranches.filter { !earlier.contains($0) } + earlier
            return BackupLineage(
                id: history.id, predecessors: predecessors.suffix(BackupLineage.predecessorsMax), origin: note.id,
                startTime: history.startTime)
        }
        // Members that leave a history together must agree on the new one, also if they have no further request to compare.
        let last = entry(start.index)?.fingerprint?.value ?? start.term
        let derived = note.id.map { relatives.isEmpty ? $0 : BackupFileName.tag(of: encodedPair($0 ^ start.index, last)) }
        let id = derived.flatMap { histories.haveUsed($0) ? nil : $0 } ?? start.chain.number
        return BackupLineage(id: id, predecessors: histories.predecessors(from: note), origin: note.id, startTime: start.mark.time)
    }

    private func evidence(for chain: BackupChain, at start: BackupPosition, _ entry: (LogIndex) -> Entry?) -> LogEvidence {
        // The member has all that its cluster has committed.
        guard chain.source.clusterID == start.source.clusterID, chain.lastIndex <= start.index else { return .different }
        guard let request = lastRequest(of: chain), let own = entry(request.index) else { return .unknown }
        return own.fingerprint == request ? .same : .different
    }

    func lastRequest(of chain: BackupChain) -> RequestIdentity? {
        for file in chain.files.reversed() where !file.indexes.isEmpty {
            let entries: [Entry]
            do throws(BackupError) {
                entries = try contents(of: file.file).entries
            } catch {
                // Its requests are not lost, as those of a damaged file are.
                if error.isWithheld { return nil }
                continue
            }
            // Another member may have added entries since the catalog was read.
            for entry in entries.reversed() where entry.index <= file.end.index {
                if let request = entry.fingerprint { return request }
            }
        }
        return chain.end.lineage?.anchor
    }
}

extension BackupHistory {
    /// The forked chains that only a comparison places here. They are never pruned, so they outlast that proof, and need a record.
    fileprivate var adoptedBranches: [BackupLineage.Predecessor] {
        let name = id
        return chains.filter { $0.isForked && !$0.hasGivenName(name) }.map { chain in
            let end = chain.lastIndex
            return .init(id: chain.branch ?? chain.id.number, index: end, time: chain.lastTime, fork: .init(restored: end, seen: end))
        }
    }
}

extension [BackupHistory] {
    /// The history of this backup that a note means. A recovery may know only its origin.
    func named(by record: BackupLineage.Predecessor) -> BackupHistory? {
        let relatives = descending(from: record.id)
        return known(as: record.id) ?? (relatives.count == 1 ? relatives[0] : nil)
    }

    /// What a successor of `parent` notes of the earlier ancestors, so that they stay known if the parent's files are removed.
    func inheritance(from parent: BackupHistory) -> [BackupLineage.Predecessor] {
        var seen: Set<UInt64> = []
        return parent.predecessors.filter { seen.insert($0.id).inserted }.map { record in
            guard let ancestor = known(as: record.id), parent.continues(ancestor) else { return record }
            let fork = BackupLineage.Fork(
                restored: record.fork?.restored ?? record.index, seen: Swift.max(record.index, ancestor.lastIndex))
            return .init(id: record.id, index: fork.seen, time: ancestor.lastTime, fork: fork, isByHand: record.isByHand)
        }
    }

    /// Adds to a note how far its histories have got in this backup.
    fileprivate func predecessors(from note: HistoryNote) -> [BackupLineage.Predecessor] {
        let inherited = note.continued.last.flatMap(named).map(inheritance) ?? []
        let noted = note.continued.filter { record in !inherited.contains { $0.id == record.id } }.map { given in
            guard let history = named(by: given) else { return given }
            var record = given
            record.id = history.id
            record.index = Swift.max(record.index, history.lastIndex)
            record.time = history.lastTime
            return record
        }
        return (noted.dropLast() + inherited + noted.suffix(1)).suffix(BackupLineage.predecessorsMax)
    }
}
