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
    /// A history that is continued, and its last entry at that time.
    struct Predecessor: Sendable, Hashable {
        var id: UInt64
        var index: LogIndex
    }

    /// More predecessors would not fit into the part of a file that is read for its header.
    static let predecessorsMax = 100

    package var id: UInt64
    /// The last request before the chain. It identifies the log as long as the chain has no request of its own.
    var anchor: RequestIdentity?
    var predecessors: [Predecessor] = []
    /// The identifier that follows from the first request. Several histories have the same if a cluster went on from an earlier copy of
    /// its files, or with `--force-new-cluster` on a member that was behind.
    package var origin: UInt64?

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
        continuation(of: source, in: try catalog(), entry: entry)
    }

    package func continuation(of source: BackupSource, in catalog: BackupCatalog, entry: (LogIndex) -> Entry?) -> BackupPosition? {
        var seen: Set<UInt64> = []
        // Only the last chain of each history can be continued.
        let chains = catalog.chains.filter { $0.source == source }.reversed().sorted { $0.end.index > $1.end.index }
        for chain in chains where seen.insert(chain.historyID).inserted {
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
        for history in histories {
            let evidence = history.chains.map { self.evidence(for: $0, at: start, entry) }
            guard !evidence.contains(.different), evidence.contains(.same) || relatives.map(\.id) == [history.id] else { continue }
            return BackupLineage(id: history.id, predecessors: history.predecessors.suffix(BackupLineage.predecessorsMax), origin: note.id)
        }
        var predecessors: [BackupLineage.Predecessor] = []
        if var continued = note.continued {
            let relatives = histories.descending(from: continued.id)
            if let parent = histories.first(where: { $0.ids.contains(continued.id) }) ?? (relatives.count == 1 ? relatives[0] : nil) {
                // The old cluster may have run until just before the start of this one.
                continued = .init(id: parent.id, index: max(continued.index, parent.lastIndex))
                // The earlier ancestors stay known if the parent's files are removed.
                predecessors = parent.predecessors
            }
            predecessors.append(continued)
        }
        let id = (relatives.isEmpty ? note.id : nil) ?? start.chain.number
        return BackupLineage(id: id, predecessors: predecessors.suffix(BackupLineage.predecessorsMax), origin: note.id)
    }

    private func evidence(for chain: BackupChain, at start: BackupPosition, _ entry: (LogIndex) -> Entry?) -> LogEvidence {
        // The member has all that its cluster has committed.
        guard chain.source.clusterID == start.source.clusterID, chain.end.index <= start.index else { return .different }
        guard let request = lastRequest(of: chain), let own = entry(request.index) else { return .unknown }
        return own.fingerprint == request ? .same : .different
    }

    private func lastRequest(of chain: BackupChain) -> RequestIdentity? {
        for file in chain.files.reversed() where !file.indexes.isEmpty {
            guard let entries = try? contents(of: file.file).entries else { continue }
            // Another member may have added entries since the catalog was read.
            for entry in entries.reversed() where entry.index <= file.end.index {
                if let request = entry.fingerprint { return request }
            }
        }
        return chain.end.lineage?.anchor
    }
}
