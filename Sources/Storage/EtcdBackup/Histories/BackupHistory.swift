// The histories in a backup directory. A history is the life of one Raft log: it begins with a start on empty directories or with a
// restore, and has the chains of all members that have backed it up.

package import EtcdBase

package struct BackupHistory: Sendable {
    /// In the order of the catalog; never empty.
    package let chains: [BackupChain]
    /// The histories of the backup that this one comes from, the nearest one last.
    package internal(set) var ancestors: [Ancestor] = []
    /// Whether the operator has abandoned it, and it has not gone on since.
    package internal(set) var isAbandoned: Bool = false
    /// Also those that no longer hold.
    var abandonments: [BackupFile] = []

    /// Chains of version 1, and members that do not know the first request, give one history several identifiers.
    package var ids: Set<UInt64> { Set(chains.map(\.historyID)) }
    package var id: UInt64 { chains.reduce(.max) { min($0, $1.historyID) } }
    /// The identifier as `--history` takes it.
    package var name: String { paddedHexadecimal(id) }
    package var clusterID: ClusterID { chains[0].source.clusterID }
    package var snapshots: [BackupSnapshot] { chains.flatMap(\.snapshots) }

    package var firstTime: Int64 { chains.reduce(.max) { min($0, $1.files[0].start.mark.time) } }
    /// Unlike `firstTime`, this stays when files are pruned.
    var startTime: Int64 { chains.compactMap(\.lineage?.startTime).min() ?? firstTime }
    /// The time of the last state. A member that has stopped earlier may have had a clock that was ahead.
    package var lastTime: Int64 { chains.map(\.lastMark).max { ($0.index, $0.time) < ($1.index, $1.time) }?.time ?? firstTime }
    package var firstRevision: Int64 { chains.reduce(.max) { min($0, $1.files[0].start.mark.revision) } }
    package var lastRevision: Int64 { chains.reduce(0) { max($0, $1.lastRevision) } }
    /// A snapshot can be ahead of its log.
    package var lastIndex: LogIndex { chains.reduce(0) { max($0, $1.lastIndex) } }

    /// The last entry that a client may have seen.
    var lastServedIndex: LogIndex { chains.reduce(0) { $1.hasServedNobody ? $0 : max($0, $1.lastIndex) } }

    func has(_ chain: BackupChain) -> Bool { chains.contains(where: chain.isSame) }

    /// The chains whose snapshots can be trusted. A member that has found its data corrupt may have had the damage long before. After a
    /// repair, it begins a new chain.
    var soundChains: [BackupChain] {
        let corrupt = chains.filter(\.end.isCorrupt)
        func start(_ chain: BackupChain) -> (LogIndex, Int64) { (chain.files[0].start.index, chain.files[0].start.mark.time) }
        return chains.filter { chain in !corrupt.contains { $0.source == chain.source && start($0) >= start(chain) } }
    }

    /// The member that took this snapshot, if it may have been corrupt then, and no sound one has the same file.
    package func corruptWriter(of snapshot: BackupFileName) -> MemberID? {
        func has(_ chain: BackupChain) -> Bool { chain.snapshots.contains { $0.name == snapshot } }
        return soundChains.contains(where: has) ? nil : chains.first(where: has)?.source.memberID
    }

    var predecessors: [BackupLineage.Predecessor] {
        var seen: Set<BackupLineage.Predecessor> = []
        return chains.flatMap { $0.lineage?.predecessors ?? [] }.filter { seen.insert($0).inserted }
    }

    /// Whether `text` is the beginning of one of the identifiers.
    package func isNamed(_ text: String) -> Bool { !text.isEmpty && ids.contains { paddedHexadecimal($0).hasPrefix(text.lowercased()) } }

    /// Whether this history has taken the place of the other one. False if the other one went on afterwards, as beside a trial restore.
    package func continues(_ other: BackupHistory) -> Bool {
        let parent = other.id
        return !isAbandoned && ancestors.contains { $0.id == parent && $0.doubt == nil }
    }

    /// Whether it continues the other one, and is no short test restore.
    func replaces(_ other: BackupHistory) -> Bool { continues(other) && !ancestors.contains { $0.id == other.id && $0.mayGoOn } }

    /// Whether the other one began with the same request, as that of a cloned or an old disk.
    package func hasSameOrigin(as other: BackupHistory) -> Bool {
        id != other.id && !Set(chains.compactMap(\.lineage?.origin)).isDisjoint(with: other.chains.compactMap(\.lineage?.origin))
    }

    /// The last entry in the files that both have; nil unless they are branches of one chain.
    package func lastEntry(sharedWith other: BackupHistory) -> LogIndex? {
        Set(chains.flatMap(\.files).map(\.file.name)).intersection(other.chains.flatMap(\.files).map(\.file.name)).map(\.lastIndex).max()
    }

    var hasOpened: Bool { chains.contains { !$0.files.allSatisfy(\.start.isBehindGate) } }

    /// Whether clients are known to have made keys, users, roles or leases.
    package var isUsed: Bool { lastRevision > 1 || hasOpened && chains.contains { $0.files.contains(where: \.start.hasUsersOrLeases) } }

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

    /// The history that has or had this identifier; nil if none or several have.
    func known(as id: UInt64) -> BackupHistory? {
        var found = filter { $0.ids.contains(id) }
        if found.isEmpty { found = filter { $0.chains.contains { $0.hasGivenName(id) } } }
        return found.count == 1 ? found[0] : nil
    }

    /// Whether any history has or had this identifier. After a fork, the files of all branches have it, although it names none of them.
    func haveUsed(_ id: UInt64) -> Bool {
        flatMap(\.chains).contains { $0.historyID == id || $0.lineage?.id == id || $0.hasGivenName(id) }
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
}
