// A machine can lose its data and keep its spool, with acknowledged writes that the bucket never got.

package import EtcdBase
package import EtcdFileIO

extension BackupDirectory {
    /// The same bucket, with those files of the spool that give a newer state. Others were meant for another bucket.
    /// - Parameter isNamed: whether the operator has named the spool, and so may want a history that no restore takes unasked.
    package func adding(spool path: String, in disk: any FileSystem, isNamed: Bool = false) throws -> BackupDirectory {
        guard isBucket, try disk.exists(path) else { return self }
        let local = try BackupDirectory(path, fileSystem: disk, key: key).catalog()
        if local.chains.isEmpty, local.snapshotFiles.isEmpty { return self }
        let histories = try reading().histories
        let newer = local.chains.map { (chain: $0, count: histories.entriesLacking(of: $0, isNamed: isNamed)) }.filter { $0.count > 0 }
        // Logs overtake a snapshot, which they may need.
        let wanted = histories.filter { !$0.isBlank && (isNamed || histories.isCurrent($0)) }.flatMap(\.chains) + newer.map(\.chain)
        let snapshots = Set(wanted.compactMap { $0.files.last?.start.snapshot.flatMap { local.snapshotFiles[$0.name] } })
        var whole = self
        whole.spool = (newer.flatMap(\.chain.allFiles) + Array(snapshots).inOrder, newer.map(\.count).max() ?? 0, disk)
        return whole
    }

    /// The last entry of each history whose cluster has served clients.
    package func lastIndexes() throws(BackupError) -> [UInt64: LogIndex] {
        Dictionary(
            try catalog().chains.filter { !$0.files.allSatisfy(\.start.isBehindGate) }.map { ($0.historyID, $0.lastIndex) },
            uniquingKeysWith: max)
    }

    package var spooledEntries: UInt64 { spool?.entries ?? 0 }

    /// Copies the spooled files to the bucket, so that whichever member restores it has them.
    func uploadSpooledFiles() throws {
        guard let spool, let store = bucket?.store else { return }
        for file in spool.files where try !store.has(file.name.description, sizeBytes: file.sizeBytes) {
            try store.upload(file, from: spool.disk)
        }
    }
}

extension [BackupHistory] {
    fileprivate func isCurrent(_ history: BackupHistory) -> Bool {
        !history.isAbandoned && !contains { !$0.isBlank && $0.continues(history) }
    }

    fileprivate func entriesLacking(of chain: BackupChain, isNamed: Bool) -> UInt64 {
        let own = first { $0.chains.contains { $0.id == chain.id } } ?? known(as: chain.historyID)
        if own?.isBlank != false, chain.files.allSatisfy(\.start.isBehindGate) { return 0 }
        // A cluster that never reached the bucket still has its first snapshot here.
        guard let own else { return chain.snapshots.isEmpty ? 0 : chain.lastIndex }
        guard isNamed || isCurrent(own) else { return 0 }
        return chain.lastIndex - Swift.min(chain.lastIndex, own.lastIndex)
    }
}

extension ObjectStore {
    /// Whether the bucket has the same bytes.
    /// - Parameter trustsName: whether the size and the hash in the name will do if the bucket withholds the object.
    package func hasCopy(of file: BackupFile, from disk: any FileSystem, trustsName: Bool) throws -> Bool {
        let name = file.name.description
        guard try has(name, sizeBytes: file.sizeBytes) else { return false }
        let input = try disk.open(file.path, .read)
        defer { input.close() }
        for start in stride(from: 0, to: file.sizeBytes, by: Int(ObjectRange.bytesMax)) {
            let range = start..<min(file.sizeBytes, start + ObjectRange.bytesMax)
            guard case .success(let bytes) = try read([ObjectRange(name: name, bytes: range)])[0] else { return trustsName }
            guard try bytes == Bytes(input.read(count: range.count, at: start)) else { return false }
        }
        return true
    }

    package func upload(_ file: BackupFile, from disk: any FileSystem) throws {
        let input = try disk.open(file.path, .read)
        defer { input.close() }
        try write(file.name.description, sizeBytes: file.sizeBytes) { Bytes(try input.read(count: $0.count, at: $0.lowerBound)) }
    }
}
