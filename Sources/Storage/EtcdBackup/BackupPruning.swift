// Which files may go: those that `--backup-keep` gives up, and those of a history that the operator removes.

import EtcdBase
import EtcdFileIO

extension BackupDirectory {
    /// Removes files that are no longer needed. The newest full snapshots of this member stay, and so does its log since the oldest
    /// of these snapshots.
    ///
    /// The files of another member of the same history are removed if that member has stopped: its last file must be more than an
    /// hour older than the oldest snapshot that stays. Files of other histories always stay, and so do those of a fork.
    /// - Parameters:
    ///   - count: how many full snapshots are kept, at least 1.
    ///   - chain: the chain that the member is writing; nil for the one with its latest time.
    ///   - removed: is called after each removal, so that the caller learns of it even if a later one fails.
    /// - Returns: the names of the removed files.
    package func prune(
        keeping count: Int, of source: BackupSource, chain: BackupDigest? = nil, removed: (BackupFile) -> Void = { _ in }
    ) throws(BackupError) -> [String] {
        try reading().prune(keeping: count, of: source, chain: chain, removed: removed)
    }

    fileprivate func prune(
        keeping count: Int, of current: BackupChain, in history: BackupHistory, _ catalog: BackupCatalog, removed: (BackupFile) -> Void
    ) throws(BackupError) -> [String] {
        // An idle member's new snapshot can have the name of an archived one.
        if let newest = current.snapshots.last, try bucket?.withheld(among: [newest.name]).isEmpty == false { return [] }
        // Files that cannot be compared may hide a fork.
        let proven = bucket?.hasWithheld == true ? BackupHistory(chains: [current]) : history
        func files(keeping count: Int) -> [BackupFile] {
            catalog.unneeded(keeping: count, of: current, in: proven) { (try? isInUse(BackupHistory(chains: [$0]))) == false }
        }
        let unneeded = files(keeping: max(1, count))
        var gone: Set<BackupFileName> = []
        do throws(BackupError) {
            try remove(unneeded) { file in
                gone.insert(file.name)
                removed(file)
            }
        } catch {
            guard case .bucket(let cause) = error, cause.isRefusal else { throw error }
            // A retention period protects the newer snapshots. The logs before the oldest of them can go.
            let left = proven.chains.filter { $0.source == current.source }.flatMap(\.snapshots).count { !gone.contains($0.name) }
            guard left > max(1, count) else { throw error }
            try remove(files(keeping: left).filter { !gone.contains($0.name) }, removed: removed)
            throw error
        }
        for name in catalog.obsoleteIndexes { try bucket?.remove([name]) }
        return unneeded.map { $0.name.description }
    }

    /// Whether a member is writing the history, or in a bucket, may be.
    package func isInUse(_ history: BackupHistory) throws(BackupError) -> Bool {
        if let bucket { return history.chains.flatMap(\.files).contains { bucket.isRecent($0.file.name) } }
        do throws(BackupError) {
            for chain in history.chains where chain.files.contains(where: { !$0.isFinished }) { try lock(chain.source).close() }
            return false
        } catch {
            guard case .inUse = error else { throw error }
            return true
        }
    }

    /// The files that only this history needs. Snapshots come first, so that an interrupted removal leaves a history that can be named.
    /// - Throws: `inUse` if a member is writing this history.
    package func removableFiles(of history: BackupHistory, _ catalog: BackupCatalog) throws(BackupError) -> [BackupFile] {
        if try isInUse(history) { throw .inUse(path: path) }
        return catalog.files(of: history.chains, sparing: catalog.chains.filter { !history.has($0) }) + history.abandonments
    }
}

extension BackupReading {
    /// See `BackupDirectory.prune`.
    package func prune(keeping count: Int, of source: BackupSource, chain: BackupDigest?, removed: (BackupFile) -> Void) throws(BackupError)
        -> [String]
    {
        guard let listed = catalog.chains.last(where: { $0.source == source && (chain == nil || $0.id == chain) }),
            let history = histories.first(where: { $0.has(listed) }),
            // Only the history's copy knows of a fork with another member's chain.
            let current = history.chains.first(where: listed.isSame)
        else { return [] }
        return try backup.prune(keeping: count, of: current, in: history, catalog, removed: removed)
    }

    /// Prunes without a new snapshot, for which a full destination has no room. So it first checks the newest one that stays.
    /// - Returns: whether a file was removed.
    package func makeRoom(keeping count: Int, of source: BackupSource, history: UInt64, removed: (BackupFile) -> Void) throws(BackupError)
        -> Bool
    {
        let own = histories.known(as: history)?.chains.filter { $0.source == source && !$0.snapshots.isEmpty } ?? []
        guard own.flatMap(\.snapshots).count > count, let current = own.reversed().max(by: { $0.end.index < $1.end.index }),
            !current.end.isCorrupt, let newest = current.snapshots.last.flatMap({ catalog.snapshotFiles[$0.name] })
        else { return false }
        let isSound = (try? backup.check(newest)) != nil
        try backup.requireAnswers()
        guard isSound else { return false }
        return try !backup.prune(keeping: count, of: current, in: BackupHistory(chains: own), catalog, removed: removed).isEmpty
    }
}

extension BackupCatalog {
    /// Another member counts as stopped if it has written nothing for this time. A running member writes a mark at least each minute.
    private static let stoppedAfter: Duration = .seconds(3600)

    /// Equal databases are one file, such as empty ones or those of an idle member. And branches share their beginning.
    fileprivate func files(of removed: [BackupChain], sparing kept: [BackupChain]) -> [BackupFile] {
        var seen = Set(kept.flatMap(\.snapshots).map(\.name) + kept.filter(\.isForked).flatMap(\.allFiles).map(\.name))
        let snapshots = removed.flatMap(\.snapshots).compactMap { snapshotFiles[$0.name] }
        return (snapshots + removed.flatMap(\.allFiles)).filter { seen.insert($0.name).inserted }
    }

    /// - Parameters:
    ///   - current: the chain that is being written, in `history`.
    ///   - isLeft: whether nobody writes a chain, which the clocks of two members cannot prove.
    fileprivate func unneeded(keeping count: Int, of current: BackupChain, in history: BackupHistory, isLeft: (BackupChain) -> Bool)
        -> [BackupFile]
    {
        let earlier = history.chains.filter { $0.source == current.source && $0.id != current.id }
        let own = earlier.sorted { $0.end.index < $1.end.index } + [current]
        let taken = own.indices.flatMap { position in own[position].snapshots.map { (position, $0) } }
        guard taken.count >= count, !current.isForked else { return [] }
        let (position, oldest) = taken[taken.count - count]
        // One of the two times may be that of a wrong clock.
        let stopped = min(oldest.mark.time, current.lastTime) - Self.stoppedAfter.wholeNanoseconds
        let others = history.chains.filter { $0.source != current.source && $0.lastTime < stopped && isLeft($0) }
        var removed = (own[..<position] + others).filter { $0.branchID == nil && $0.end.index <= oldest.mark.index }
        var kept = chains.filter { !removed.contains(where: $0.isSame) }
        if !own[position].isForked, let cut = kept.firstIndex(where: own[position].isSame) {
            // Members that name their history differently are joined only by common entries.
            let named = history.chains.filter { $0.source != current.source && !$0.claimsLog(of: current) && !$0.isForked }
            let common = named.filter { kept.contains(where: $0.isSame) }.map(\.end.index).min()
            removed.append(own[position].part(before: oldest, sparing: common ?? .max))
            kept[cut].snapshots = Array(kept[cut].snapshots.drop { $0 != oldest })
        }
        return files(of: removed, sparing: kept)
    }
}

extension BackupChain {
    /// A snapshot needs the files that name it, and earlier ones that have entries after it.
    fileprivate func part(before snapshot: BackupSnapshot, sparing entry: LogIndex) -> BackupChain {
        let compared = lastWithEntries?.file
        let earlier = files.prefix { $0.start.snapshot != snapshot && $0.end.index <= snapshot.mark.index && $0.end.index < entry }
        var part = BackupChain(files: earlier.filter { $0.file != compared })
        part.snapshots = Array(snapshots.prefix { $0 != snapshot })
        part.duplicates = duplicates.filter { $0.file.name.lastIndex < snapshot.mark.index }
        return part
    }
}
