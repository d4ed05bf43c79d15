// The histories in a backup directory. A history is the life of one Raft log: it begins with a start on empty directories or with a
// restore, and has the chains of all members that have backed it up.

package import EtcdBase
import EtcdFileIO
import EtcdRaftMessages

package struct BackupHistory: Sendable {
    /// In the order of the catalog; never empty.
    package let chains: [BackupChain]

    /// Chains of version 1, and members that do not know the first request, give one history several identifiers.
    package var ids: Set<UInt64> { Set(chains.map(\.historyID)) }
    var id: UInt64 { chains.reduce(.max) { min($0, $1.historyID) } }
    /// The identifier as `--history` takes it.
    package var name: String { paddedHexadecimal(id) }
    package var clusterID: ClusterID { chains[0].source.clusterID }
    package var snapshots: [BackupSnapshot] { chains.flatMap(\.snapshots) }

    package var firstTime: Int64 { chains.reduce(.max) { min($0, $1.files[0].start.mark.time) } }
    package var lastTime: Int64 { chains.reduce(.min) { max($0, $1.lastTime) } }
    package var firstRevision: Int64 { chains.reduce(.max) { min($0, $1.files[0].start.mark.revision) } }
    package var lastRevision: Int64 { chains.flatMap(\.marks).reduce(0) { max($0, $1.revision) } }
    package var lastIndex: LogIndex { chains.reduce(0) { max($0, $1.end.index) } }

    /// The last entry that a client may have seen.
    var lastServedIndex: LogIndex { chains.reduce(0) { $1.hasServedNobody ? $0 : max($0, $1.end.index) } }

    func has(_ chain: BackupChain) -> Bool { chains.contains { $0.id == chain.id } }

    /// The chains whose snapshots can be trusted. A member that has found its data corrupt may have had the damage long before. After a
    /// repair, it begins a new chain.
    var soundChains: [BackupChain] {
        let corrupt = chains.filter(\.end.isCorrupt)
        func start(_ chain: BackupChain) -> (LogIndex, Int64) { (chain.files[0].start.index, chain.files[0].start.mark.time) }
        return chains.filter { chain in !corrupt.contains { $0.source == chain.source && start($0) >= start(chain) } }
    }

    var predecessors: [BackupLineage.Predecessor] {
        var seen: Set<BackupLineage.Predecessor> = []
        return chains.flatMap { $0.end.lineage?.predecessors ?? [] }.filter { seen.insert($0).inserted }
    }

    /// Whether `text` is the beginning of one of the identifiers.
    package func isNamed(_ text: String) -> Bool { !text.isEmpty && ids.contains { paddedHexadecimal($0).hasPrefix(text.lowercased()) } }

    /// Whether this history has taken the place of the other one. False if the other one went on afterwards, as beside a trial restore.
    package func continues(_ other: BackupHistory) -> Bool {
        if id == other.id { return false }
        // Files of version 1 name no predecessors, so both revisions and times have to show a restore.
        if chains.allSatisfy(\.beginsInVersion1), chains[0].files[0].start.mark.isOfRestoredLog {
            return firstRevision > other.lastRevision && firstTime > other.lastTime
        }
        let (ids, last) = (other.ids, other.lastIndex)
        return predecessors.contains { ids.contains($0.id) && $0.index >= last }
    }

    /// Whether a member has only begun a log, on an empty store or a restored one, so that there is nothing to restore or to lose.
    var isBlank: Bool {
        // Leases expire behind the gate, too, so the revisions alone do not show it.
        if chains.allSatisfy(\.hasServedNobody) { return true }
        return snapshots.isEmpty && firstRevision == lastRevision
            && (lastRevision <= 1 || !predecessors.isEmpty || chains[0].beginsInVersion1)
    }

    /// Whether a client may have written a key.
    package var mayHaveWrites: Bool { lastRevision > 1 || mayHave(revision: 2) }

    package func mayHave(revision: Int64) -> Bool {
        // Each entry after the last mark adds at most one revision.
        let unmarked = chains.reduce(0) { max($0, $1.end.index - min($1.end.index, $1.end.mark.index)) }
        return revision >= firstRevision && revision <= lastRevision &+ Int64(unmarked)
    }
}

extension [BackupHistory] {
    /// The histories that began with the request from which `origin` follows.
    func descending(from origin: UInt64) -> [BackupHistory] {
        filter { $0.ids.contains(origin) || $0.chains.contains { $0.end.lineage?.origin == origin } }
    }

    /// The histories with writes that a cluster lacks if it is restored from `history`, the oldest first. Unlike `continues`, this also
    /// counts a successor beside which `history` went on.
    /// - Parameter history: nil for a restore from elsewhere, which lacks the writes of all.
    package func newer(than history: BackupHistory?) -> [BackupHistory] {
        filter { other in
            guard !other.isBlank, other.mayHaveWrites else { return false }
            return history.map { old in other.id != old.id && other.predecessors.contains { old.ids.contains($0.id) } } ?? true
        }
    }

    /// The histories that no other one continues.
    private var tips: [BackupHistory] {
        let tips = filter { history in !contains { $0.continues(history) } }
        return tips.isEmpty ? self : tips
    }

    /// The histories that a restore to `target` can mean. If there are several, the user has to choose. Empty only without histories.
    package func candidates(for target: RestoreTarget) -> [BackupHistory] {
        let all = allSatisfy(\.isBlank) ? self : filter { !$0.isBlank }
        switch target {
        case .newest: return all.tips
        case .revision(let revision):
            let having = all.filter { $0.mayHave(revision: revision) }
            return having.isEmpty ? all.tips : having
        case .time(let time):
            let begun = all.filter { $0.firstTime <= time }
            // The plan for the oldest history says from when on a restore is possible.
            if begun.isEmpty { return all.min { $0.firstTime < $1.firstTime }.map { [$0] } ?? [] }
            let covering = begun.filter { $0.lastTime >= time }
            return covering.isEmpty ? begun.tips : covering
        }
    }
}

extension BackupDirectory {
    /// Groups the chains. Reads log files where chains have the same indexes.
    /// - Returns: the histories, in the order of the times at which they begin.
    package func histories(in catalog: BackupCatalog) -> [BackupHistory] {
        var chains = catalog.chains
        var comparison = ChainComparison(self)
        // For each chain, the number of its group.
        var groups = Array(chains.indices)
        for one in chains.indices {
            for other in 0..<one where groups[one] != groups[other] && comparison.haveSameLog(chains[one], chains[other]) {
                let (old, new) = (groups[one], groups[other])
                let (olds, news) = (chains.indices.filter { groups[$0] == old }, chains.indices.filter { groups[$0] == new })
                // Two branches must not be joined through a chain that ends before they part.
                if olds.contains(where: { left in news.contains { comparison.evidence(chains[left], chains[$0]) == .different } }) {
                    continue
                }
                groups = groups.map { $0 == old ? new : $0 }
            }
        }
        let parts = Dictionary(grouping: chains.indices) { groups[$0] }.values
        // Branches that were backed up into different directories can have the same identifier.
        let ids = chains.map(\.historyID)
        for part in parts where part.contains(where: { one in ids.indices.contains { ids[$0] == ids[one] && groups[$0] != groups[one] } }) {
            let branchID = part.map { chains[$0].id.number }.min()
            for position in part { chains[position].branchID = branchID }
        }
        return parts.map { BackupHistory(chains: $0.map { chains[$0] }) }
            .sorted { ($0.firstTime, $0.id) < ($1.firstTime, $1.id) }
    }

    /// The files that only this history needs. Snapshots come first, so that an interrupted removal leaves a history that can be named.
    /// - Throws: `inUse` if a member is writing this history.
    package func removableFiles(of history: BackupHistory, _ catalog: BackupCatalog) throws(BackupError) -> [BackupFile] {
        if let bucket {
            if history.chains.flatMap(\.files).contains(where: { bucket.isRecent($0.file.name) }) { throw .inUse(path: path) }
        } else {
            for chain in history.chains where chain.files.contains(where: { !$0.isFinished }) { try lock(chain.source).close() }
        }
        // Equal databases, such as empty ones, are one file.
        let shared = catalog.chains.filter { !history.has($0) }.flatMap(\.snapshots).map(\.name)
        let snapshots = Set(history.snapshots.map(\.name)).subtracting(shared).compactMap { catalog.snapshotFiles[$0] }
        return snapshots.sorted { $0.path < $1.path } + history.chains.flatMap(\.files).map(\.file)
    }
}

/// Compares chains, and reads each file at most once.
struct ChainComparison {
    private let directory: BackupDirectory
    /// The value of each entry's fingerprint, or 0; nil for files that cannot be read.
    private var fingerprints: [String: [UInt64]?] = [:]

    init(_ directory: BackupDirectory) { self.directory = directory }

    /// Whether both chains are copies of one Raft log, like those of the members of a cluster.
    mutating func haveSameLog(_ one: BackupChain, _ other: BackupChain) -> Bool {
        switch evidence(one, other) {
        case .same: true
        case .different: false
        case .unknown: one.historyID == other.historyID || one.beginsInVersion1 && other.beginsInVersion1 && one.canShareLog(with: other)
        }
    }

    /// Compares the last requests that both chains have.
    mutating func evidence(_ one: BackupChain, _ other: BackupChain) -> LogEvidence {
        guard one.source.clusterID == other.source.clusterID else { return .different }
        let indexes = other.indexes
        for file in one.files.reversed() where file.indexes.overlaps(indexes) {
            // Otherwise every pair of files would be tried in vain.
            guard (try? directory.requireAnswers()) != nil else { break }
            for match in other.files.reversed() where match.indexes.overlaps(file.indexes) {
                let common = file.indexes.clamped(to: match.indexes)
                guard let own = requests(common, in: file), let others = requests(common, in: match) else { continue }
                if own != others { return .different }
                if own.contains(where: { $0 != 0 }) { return .same }
            }
        }
        return .unknown
    }

    private mutating func requests(_ indexes: Range<LogIndex>, in file: BackupLogFile) -> ArraySlice<UInt64>? {
        let values = fingerprints[file.file.path] ?? (try? directory.contents(of: file.file).entries.map { $0.fingerprint?.value ?? 0 })
        fingerprints.updateValue(values, forKey: file.file.path)
        return values?.dropFirst(Int(indexes.lowerBound - file.indexes.lowerBound)).prefix(indexes.count)
    }
}
