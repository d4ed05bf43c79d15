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
        let catalog = try catalog()
        guard let listed = catalog.chains.last(where: { $0.source == source && (chain == nil || $0.end.chain == chain) }),
            let history = histories(in: catalog).first(where: { $0.has(listed) }),
            // Only the history's copy knows of a fork with another member's chain.
            let current = history.chains.first(where: listed.isSame)
        else { return [] }
        let unneeded = catalog.unneeded(keeping: max(1, count), of: current, in: history)
        try remove(unneeded, removed: removed)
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

extension BackupCatalog {
    /// Another member counts as stopped if it has written nothing for this time. A running member writes a mark at least each minute.
    private static let stoppedAfter: Duration = .seconds(3600)

    /// Equal databases are one file, such as empty ones or those of an idle member. And branches share their beginning.
    fileprivate func files(of removed: [BackupChain], sparing kept: [BackupChain]) -> [BackupFile] {
        var seen = Set(kept.flatMap(\.snapshots).map(\.name) + kept.filter(\.isForked).flatMap(\.allFiles).map(\.name))
        let snapshots = removed.flatMap(\.snapshots).compactMap { snapshotFiles[$0.name] }
        return (snapshots + removed.flatMap(\.allFiles)).filter { seen.insert($0.name).inserted }
    }

    /// - Parameter current: the chain that is being written, in `history`.
    fileprivate func unneeded(keeping count: Int, of current: BackupChain, in history: BackupHistory) -> [BackupFile] {
        let earlier = history.chains.filter { $0.source == current.source && $0.id != current.id }
        let own = earlier.sorted { $0.end.index < $1.end.index } + [current]
        let taken = own.indices.flatMap { position in own[position].snapshots.map { (position, $0) } }
        guard taken.count >= count, !current.isForked else { return [] }
        let (position, oldest) = taken[taken.count - count]
        // One of the two times may be that of a wrong clock.
        let stopped = min(oldest.mark.time, current.lastTime) - Self.stoppedAfter.wholeNanoseconds
        let others = history.chains.filter { $0.source != current.source && $0.lastTime < stopped }
        var removed = (own[..<position] + others).filter { $0.branchID == nil && $0.end.index <= oldest.mark.index }
        var kept = chains.filter { !removed.contains(where: $0.isSame) }
        if !own[position].isForked, let cut = kept.firstIndex(where: own[position].isSame) {
            removed.append(own[position].part(before: oldest))
            kept[cut].snapshots = Array(kept[cut].snapshots.drop { $0 != oldest })
        }
        return files(of: removed, sparing: kept)
    }
}

extension BackupChain {
    /// A snapshot needs the files that name it, and earlier ones that have entries after it.
    fileprivate func part(before snapshot: BackupSnapshot) -> BackupChain {
        let compared = lastWithEntries?.file
        let earlier = files.prefix { $0.start.snapshot != snapshot && $0.end.index <= snapshot.mark.index }
        var part = BackupChain(files: earlier.filter { $0.file != compared })
        part.snapshots = Array(snapshots.prefix { $0 != snapshot })
        part.duplicates = duplicates.filter { $0.name.lastIndex < snapshot.mark.index }
        return part
    }
}
