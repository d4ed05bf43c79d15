// How a writer finds out to which history its log belongs, and which histories this one continues.
//
// The IDs of clusters and members follow from names and URLs, so they repeat after a start on empty directories, as do indexes and
// terms. Only requests are unique, because each has an identifier. So a writer belongs to a history if its WAL has a request of this
// history. Otherwise it begins a new one. No clock is involved.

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

    var id: UInt64
    /// The last request before the chain. It identifies the log as long as the chain has no request of its own.
    var anchor: RequestIdentity?
    var predecessors: [Predecessor] = []
}

/// What a member's WAL shows about a chain.
private enum LogEvidence {
    case same, different, unknown
}

extension BackupDirectory {
    /// Where this member has to continue its log.
    /// - Parameter entry: returns an entry of the member's log; nil if the log lacks it.
    /// - Returns: nil if the member has to begin a new chain, because its log does not have the last entry of the backup.
    package func continuation(of source: BackupSource, entry: (LogIndex) -> Entry?) throws(BackupError) -> BackupPosition? {
        var seen: Set<UInt64> = []
        // Only the last chain of each history can be continued.
        let chains = try catalog().chains.filter { $0.source == source }.reversed().sorted { $0.end.index > $1.end.index }
        for chain in chains where seen.insert(chain.historyID).inserted {
            guard let file = chain.lastWithEntries, let last = try? contents(of: file.file).entries.last, entry(last.index) == last,
                let request = lastRequest(of: chain), entry(request.index)?.fingerprint == request
            else { continue }
            var position = chain.end
            // A chain of version 1 goes on in version 2.
            position.lineage = position.lineage ?? BackupLineage(id: chain.historyID)
            return position
        }
        return nil
    }

    /// The lineage of a new chain.
    /// - Parameters:
    ///   - start: the beginning of the chain.
    ///   - known: the lineage of the chain that the same process has written before, if any.
    ///   - recent: the last entries that the member has applied.
    ///   - entry: returns an entry of the member's log; nil if the log lacks it.
    package func lineage(
        at start: BackupPosition, known: BackupLineage?, recent: [Entry], entry: (LogIndex) -> Entry?
    ) throws(BackupError) -> BackupLineage {
        let anchor = recent.compactMap(\.fingerprint).last
        if let known { return BackupLineage(id: known.id, anchor: anchor, predecessors: known.predecessors) }
        var continued: [BackupLineage.Predecessor] = []
        for history in histories(in: try catalog()) {
            let evidence = history.chains.map { self.evidence(for: $0, at: start, entry) }
            if evidence.contains(.same), !evidence.contains(.different) {
                let predecessors = history.predecessors.suffix(BackupLineage.predecessorsMax)
                return BackupLineage(id: history.id, anchor: anchor, predecessors: Array(predecessors))
            }
            guard start.mark.revision >= history.lastRevision else { continue }
            // A restore raises the revision above all that the directory knows. A member that has replaced the only writer, or whose
            // backups were off for long, is further on in a log that its WAL cannot identify any more.
            let isFurtherOn =
                history.clusterID == start.source.clusterID && start.index >= history.lastIndex && !evidence.contains(.different)
            if start.mark.isOfRestoredLog || isFurtherOn { continued.append(.init(id: history.id, index: history.lastIndex)) }
        }
        return BackupLineage(id: start.chain.number, anchor: anchor, predecessors: continued.suffix(BackupLineage.predecessorsMax))
    }

    private func evidence(for chain: BackupChain, at start: BackupPosition, _ entry: (LogIndex) -> Entry?) -> LogEvidence {
        guard chain.source.clusterID == start.source.clusterID else { return .different }
        guard let request = lastRequest(of: chain) else { return .unknown }
        if let own = entry(request.index) { return own.fingerprint == request ? .same : .different }
        // A member does not lose entries that it has applied. Another member can simply be ahead.
        return chain.source == start.source && request.index > start.index ? .different : .unknown
    }

    private func lastRequest(of chain: BackupChain) -> RequestIdentity? {
        for file in chain.files.reversed() where !file.indexes.isEmpty {
            guard let entries = try? contents(of: file.file).entries else { continue }
            for entry in entries.reversed() {
                if let request = entry.fingerprint { return request }
            }
        }
        return chain.end.lineage?.anchor
    }
}
