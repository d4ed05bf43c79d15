// Owns the database's write transaction. Takes batches, and returns readers of the database. The backend writer may wait for the
// disk for long, because only snapshots and physical compactions depend on it.

package import EtcdBBolt
package import EtcdBackend
import EtcdBase
package import EtcdCondition
package import EtcdFileIO
package import EtcdMVCC
package import EtcdRaftMessages
import EtcdWAL

package enum CommitRequest: Sendable {
    case commit(SealedBatch)
    /// Defragment the database. The number is returned with the result.
    case defragment(UInt64)
    /// Return a reader of the database with all batches so far, for a snapshot. The number is returned with the reader.
    case pin(UInt64)
    /// Replace the database with the one that was received for this snapshot.
    /// - Parameter indexBytesMax: the memory for a second key index, beside that of the member's state.
    case install(Snapshot, indexBytesMax: Int)
    /// Check another member's copy, and replace the damaged database with it.
    /// - Parameter doubtsKeyIndex: whether the stored key index may have the damage, too.
    case repair(RepairCopy, keepsOldFile: Bool, doubtsKeyIndex: Bool, indexBytesMax: Int)
    /// Remember over a restart that a majority has other data, or with nil that this has ended.
    case noteCorruption(MemberCorruption?, keepsChecksums: Bool)
    /// Remove a copy that is not needed.
    case discard(RepairCopy)
    /// Return free space to the file system, if there are no changes to commit.
    case shrink
    /// Let the following commits shrink the file even if little of it is free, because its volume is nearly full.
    case shrinkForRoom(isFull: Bool)
    /// Move no pages until the database is replaced, and make the checksums that prove its damage durable.
    case noteDamage
    /// Check that a restart would find the database.
    case checkFile
    /// Use the free pages of the opened database, which were searched while the member ran.
    case addFreePages([Range<UInt64>])
}

extension CommitRequest {
    /// Divides waiting requests into parts to be carried out one after the other.
    ///
    /// After a defragmentation, hundreds of megabytes may wait for the database. A single transaction would need several times as much
    /// memory for them, and its sync would delay those of the log.
    /// - Parameter bytesMax: a part ends when its rows have this many bytes.
    package static func parts(of requests: [CommitRequest], bytesMax: Int) -> [[CommitRequest]] {
        var parts: [[CommitRequest]] = []
        var (start, bytes) = (0, 0)
        for (position, request) in requests.enumerated() {
            guard case .commit(let batch) = request else { continue }
            bytes += batch.rowBytes
            if bytes < bytesMax { continue }
            parts.append(Array(requests[start...position]))
            (start, bytes) = (position + 1, 0)
        }
        if start < requests.count { parts.append(Array(requests[start...])) }
        return parts
    }
}

package enum CommitReply: Sendable {
    case committed(CommitResult)
    case defragmented(UInt64, CommitResult)
    /// The file had been deleted, and exists again.
    case writtenBack(CommitResult)
    /// The database that a leader's snapshot replaces is kept at this path.
    case keptDatabase(String)
    case defragmentationFailed(UInt64, BBoltError)
    case pinned(UInt64, CommitResult)
    /// The reply to `install`, with the keys in the new database or the reason why they cannot be read. Here and in
    /// `repaired`, the keys are nil if they need more than `indexBytesMax`.
    case installed(Snapshot, CommitResult, Result<StoredKeys?, MVCCError>)
    /// - Parameter oldFile: where the old database is kept; nil if it was removed.
    case repaired(RepairCopy, CommitResult, StoredKeys?, oldFile: String?)
    /// The copy cannot be read, and is removed. The result is that of the old database.
    case copyRefused(RepairCopy, CommitResult, reason: String)
    /// A commit has met a damaged page. Nothing more is written until the database is replaced.
    /// - Parameter isUnlinked: whether the reason is instead that the open file is no longer in the data directory.
    case unwritable(BBoltError, isUnlinked: Bool = false)
    /// The database could not return free space to the file system. It is unchanged and stays in use.
    case shrinkingFailed(BBoltError)
}

package struct BackendWriter: ~Copyable {
    private var committer: Committer
    private let path: String
    private let fileSystem: any FileSystem
    package let options: DatabaseOptions
    package let keyIndexFile: KeyIndexFile
    /// Whether the database waits for its replacement, and accepts no changes.
    var isUnwritable = false

    /// - Parameters:
    ///   - path: the database's path. Databases received from leaders are in the same directory.
    package init(committer: consuming Committer, path: String, fileSystem: any FileSystem, keyIndexFile: KeyIndexFile) {
        options = committer.options
        self.committer = committer
        self.path = path
        self.fileSystem = fileSystem
        self.keyIndexFile = keyIndexFile
    }

    /// Carries out the requests. Consecutive batches share a write transaction.
    /// - Parameter reached: called at the end of each phase of each commit.
    package mutating func receive(
        _ requests: [CommitRequest],
        reached: (CommitPhase) -> Void = { _ in }
    ) throws(BBoltError) -> [CommitReply] {
        var replies: [CommitReply] = []
        var batches: [SealedBatch] = []
        for request in requests {
            switch request {
            case .commit(let batch): batches.append(batch)
            case .defragment(let id):
                try commit(&batches, &replies, reached)
                do throws(BBoltError) {
                    if isUnwritable { throw .earlierWriteFailed(path: path) }
                    let result = try committer.defragment()
                    keyIndexFile.append([], result)
                    replies.append(.defragmented(id, result))
                } catch {
                    // The old file is unchanged and stays in use.
                    replies.append(.defragmentationFailed(id, error))
                }
            case .pin(let token):
                try commit(&batches, &replies, reached)
                if !isUnwritable { replies.append(.pinned(token, committer.result())) }
            case .install(let snapshot, let indexBytesMax):
                // Batches that are not written yet are dropped, because they belong to the state that is being replaced.
                batches = []
                if let kept = try adopt(snapshot.metadata.index) { replies.append(.keptDatabase(kept)) }
                let result = try committer.commit([])
                let keys = Result { () throws(MVCCError) in try StoredKeys.read(result.reader, bytesMax: indexBytesMax) }
                beginKeyIndex(try? keys.get(), result)
                replies.append(.installed(snapshot, result, keys))
            case .repair(let copy, let keepsOldFile, let doubtsKeyIndex, let indexBytesMax):
                // The member goes on with the old database if the copy is refused.
                try commit(&batches, &replies, reached)
                replies.append(
                    try repair(with: copy, keepsOldFile: keepsOldFile, doubtsKeyIndex: doubtsKeyIndex, indexBytesMax: indexBytesMax))
            case .noteCorruption(let corruption, let keepsChecksums):
                repairFiles.note(corruption)
                if !keepsChecksums { keyIndexFile.discard() }
            case .discard(let copy): repairFiles.discard(copy)
            case .shrink:
                // Commits with changes also shrink the file. A commit without changes is therefore only useful if there are no
                // other requests.
                guard requests.count(where: { if case .checkFile = $0 { false } else { true } }) == 1, !isUnwritable, committer.mayShrink
                else { continue }
                do throws(BBoltError) {
                    let result = try committer.shrink(reached: reached)
                    keyIndexFile.append([], result)
                    replies.append(.committed(result))
                } catch {
                    replies.append(.shrinkingFailed(error))
                }
            case .checkFile: if !isUnwritable, committer.isLost { replies.append(try fileWasLost()) }
            case .shrinkForRoom(let isFull):
                if !isUnwritable, let result = committer.shrinkForRoom(isFull: isFull) { replies.append(.committed(result)) }
            case .noteDamage:
                committer.mayShrink = false
                keyIndexFile.synchronize()
            case .addFreePages(let pages): replies.append(.committed(committer.addFreePages(pages)))
            }
        }
        try commit(&batches, &replies, reached)
        return replies
    }

    private mutating func commit(
        _ batches: inout [SealedBatch], _ replies: inout [CommitReply], _ reached: (CommitPhase) -> Void
    ) throws(BBoltError) {
        defer { batches = [] }
        if batches.isEmpty || isUnwritable { return }
        do throws(BBoltError) {
            let result = try committer.commit(batches, reached: reached)
            keyIndexFile.append(batches, result)
            replies.append(.committed(result))
        } catch {
            guard error.isDamage else { throw error }
            isUnwritable = true
            replies.append(.unwritable(error))
        }
    }

    /// A deleted file is written back, because the open one may be the last copy of the data.
    private mutating func fileWasLost() throws(BBoltError) -> CommitReply {
        let directory = parentDirectory(of: path), member = parentDirectory(of: directory)
        var reason = "the file was deleted, emptied or replaced"
        if (try? fileSystem.exists(member)) == false { throw .changed(path: path, reason: reason) }
        do {
            if try !fileSystem.exists(path) {
                try fileSystem.createDirectory(directory, mode: 0o700)
                try fileSystem.syncDirectory(member)
                let result = try committer.defragment()
                keyIndexFile.append([], result)
                return .writtenBack(result)
            }
        } catch {
            reason += ", and cannot be written back (\(error))"
        }
        isUnwritable = true
        return .unwritable(.changed(path: path, reason: reason), isUnlinked: committer.isUnlinked)
    }

    private var repairFiles: RepairFiles { RepairFiles(fileSystem, snapshotDirectory: parentDirectory(of: path)) }

    private mutating func repair(
        with copy: RepairCopy, keepsOldFile: Bool, doubtsKeyIndex: Bool, indexBytesMax: Int
    ) throws(BBoltError) -> CommitReply {
        let keys: StoredKeys?
        do {
            keys = try readKeys(of: copy, bytesMax: indexBytesMax)
        } catch {
            repairFiles.discard(copy)
            return .copyRefused(copy, committer.result(), reason: "\(error)")
        }
        let oldFile: String?
        do throws(FileError) {
            // The log goes on, so the stored key index would fit the copy, too. If it has the damage, it must be gone before the copy
            // is there. Otherwise its checksums guard the old file to the end.
            if doubtsKeyIndex { try keyIndexFile.forget(through: copy.index) }
            // A file that has replaced the database is somebody else's, and nothing proves it damaged.
            let isForeign = committer.beginRead().path == path && committer.isLost
            oldFile = try repairFiles.adopt(copy, keepsOldFile: keepsOldFile || isForeign)
            try keyIndexFile.forget(through: copy.index)
        } catch {
            throw .file(error)
        }
        try reopen()
        let result = committer.result()
        beginKeyIndex(keys, result)
        return .repaired(copy, result, keys, oldFile: oldFile)
    }

    /// Reads all rows of a copy. This is a separate function, so that no mapping keeps the file locked when it returns.
    private func readKeys(of copy: RepairCopy, bytesMax: Int) throws -> StoredKeys? {
        try ReceivedDatabase.check(repairFiles.received(copy), fileSystem)
        var options = options
        options.locksMemory = false
        let copied = try Committer(
            path: repairFiles.received(copy), fileSystem: fileSystem, options: options, deferredSearchBytes: 0..<UInt64.max)
        let reader = copied.beginRead()
        let keys = Result {
            let index = try StoredMeta(reader).consistentIndex
            guard index == copy.index else { throw BootstrapError("it has applied up to index \(index), and not \(copy.index)") }
            return try StoredKeys.read(reader, bytesMax: bytesMax)
        }
        copied.close()
        return try keys.get()
    }

    /// Writes the key index of a received database. Without keys, or after an error, `DatabaseUpkeep` writes it later.
    private func beginKeyIndex(_ keys: StoredKeys?, _ result: CommitResult) {
        if let keys { try? keyIndexFile.begin(keys, result) }
    }

    /// - Returns: the path of the old database, if it is kept.
    private mutating func adopt(_ index: LogIndex) throws(BBoltError) -> String? {
        let kept: String?
        let files = SnapshotFiles(fileSystem, directory: parentDirectory(of: path))
        do throws(FileError) {
            try keyIndexFile.forget(through: index)
            kept = try repairFiles.keepIfOutvoted(before: index)
            try files.adoptDatabase(index: index, as: path)
            // Databases that were received for older snapshots are no longer needed. Errors are ignored, because another thread may be
            // removing them, too.
            _ = try? files.removeDatabases(before: index)
        } catch {
            throw .file(error)
        }
        try reopen()
        return kept
    }

    /// Opens the file that has replaced the database.
    private mutating func reopen() throws(BBoltError) {
        // The old file is unlinked. The system frees it when its last reader is closed.
        committer.unlockMemory()
        var other = try Committer(path: path, fileSystem: fileSystem, options: options)
        swap(&committer, &other)
        other.close()
        isUnwritable = false
    }

    /// Writes the file with the key index, so that the next start need not read the whole database. Call this after the last request.
    /// - Returns: false if the database does not have exactly the applied state. The file is not written then.
    package func saveKeyIndex(of replica: borrowing Replica) throws(FileError) -> Bool {
        guard replica.apply.isStored(through: committer.lastBatch) else { return false }
        // With `unsafeNoSync`, the file would otherwise be durable before the database that it describes.
        do throws(BBoltError) { try committer.synchronize() } catch { return false }
        try keyIndexFile.writeLast(replica.apply.state, committer.result(), try? committer.freePages())
        return true
    }

    package consuming func close() {
        committer.close()
    }
}
