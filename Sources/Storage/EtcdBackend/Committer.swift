// The backend writer's side of the database: commits all waiting batches in one write transaction. Only the removals of a compaction
// may need further ones.

package import EtcdBBolt
package import EtcdBase
package import EtcdFileIO

/// The state of the file after a commit.
package struct CommitResult: Sendable {
    /// The last batch that is in the file now.
    package var through: BatchNumber
    package var consistentIndex: LogIndex
    package var reader: ReadTransaction
    package var statistics: DatabaseStatistics
    package var sums: BucketSums
}

package struct Committer: ~Copyable {
    private var database: Database
    private let path: String
    private let fileSystem: any FileSystem
    package let options: DatabaseOptions
    /// The last batch that is in the file; 0 if none was committed since it was opened.
    package private(set) var lastBatch: BatchNumber = 0
    private var lastIndex: LogIndex = 0
    private var sums: BucketSums
    /// The rows that each commit overwrites. Their damage in the file ends with that, and must not stay in the sums.
    private var position: [Bytes: Bytes] = [:]
    /// Whether commits may move pages to make the file smaller.
    package var mayShrink = true
    /// Whether the file was opened in the state that `init` got the free pages of.
    package let isUnchanged: Bool
    /// Reads the state in which the file was opened, if its free pages must still be searched; see `addFreePages`.
    package private(set) var unsearchedState: ReadTransaction?

    /// Opens the database file, and creates missing buckets.
    /// - Parameters:
    ///   - freePages: see `Database.open`.
    ///   - deferredSearchBytes: see `Database.open`.
    ///   - expected: the sums of an earlier process. The file must match them if it is still in their state.
    package init(
        path: String, fileSystem: any FileSystem, options: DatabaseOptions = DatabaseOptions(), freePages: FreePages? = nil,
        deferredSearchBytes: Range<UInt64> = 0..<0, expected: BucketSums? = nil
    ) throws(BBoltError) {
        let database = try Database.open(
            path, fileSystem: fileSystem, options: options, freePages: freePages, deferredSearchBytes: deferredSearchBytes)
        do throws(BBoltError) {
            // This comes first, because a bucket with a damaged name would be created anew.
            try expected?.check(database.beginRead())
        } catch {
            database.close()
            throw error
        }
        let unsearchedState = database.lacksFreePages ? database.beginRead() : nil
        let names = try database.beginRead().bucketNames()
        let lacksBuckets = Bucket.allCases.contains { !names.contains($0.name) }
        if lacksBuckets {
            let transaction = try database.beginWrite()
            for bucket in Bucket.allCases { _ = try transaction.createBucketIfMissing(bucket.name) }
            try transaction.commit()
        }
        let lastIndex = try StoredMeta(database.beginRead()).consistentIndex
        let sums = try BucketSums(database.beginRead())
        // The compiler does not support an error after the first of these assignments.
        self.database = database
        self.path = path
        self.fileSystem = fileSystem
        self.options = options
        self.lastIndex = lastIndex
        self.sums = sums
        self.unsearchedState = unsearchedState
        isUnchanged = database.hadFreePages && !lacksBuckets
    }

    package func beginRead() -> ReadTransaction { database.beginRead() }
    package var statistics: DatabaseStatistics { database.statistics }

    /// See `Database.isLost`.
    package var isLost: Bool { database.isLost(in: fileSystem) }
    package var isUnlinked: Bool { database.isUnlinked(in: fileSystem) }

    /// Makes all commits durable, also those that were made without a sync.
    package func synchronize() throws(BBoltError) { try database.synchronize() }

    /// The free pages, for the next process that opens the file; see `Database.freePages`.
    package func freePages() throws(BBoltError) -> FreePages? { try database.freePages() }

    /// Adds the free pages that `ReadTransaction.unusedPages` has found in `unsearchedState`. Does nothing if the database was
    /// replaced since.
    package mutating func addFreePages(_ pages: [Range<UInt64>]) -> CommitResult {
        database.addFreePages(pages)
        return result()
    }

    /// Returns `unsearchedState`, and forgets it, so that its pages become free when the caller has searched them.
    package mutating func takeUnsearchedState() -> ReadTransaction? { unsearchedState.take() }

    /// Commits the batches. They are durable when this returns. After an error nothing more may be committed.
    /// - Parameter reached: called at the end of each phase of the file's commit.
    package mutating func commit(
        _ batches: [SealedBatch],
        reached: (CommitPhase) -> Void = { _ in }
    ) throws(BBoltError) -> CommitResult {
        if let last = batches.last {
            let transaction = try database.beginWrite()
            var sums = sums
            var rest: Removals = try write(batches, to: transaction, &sums)
            if last.consistentIndex > 0 {
                let meta = try transaction.createBucketIfMissing(Bucket.meta.name)
                for (key, number) in [(MetaKey.consistentIndex, last.consistentIndex), (MetaKey.term, last.term)] {
                    let value = storedNumber(number), old = position.updateValue(value, forKey: key)
                    try sums.write(SmallChange(bucket: .meta, key: key, value: value), to: meta, replacing: old)
                }
                lastIndex = last.consistentIndex
            }
            try transaction.commit(movesPages: mayShrink && Self.areSmall(batches), reached: reached)
            lastBatch = last.number
            self.sums = sums
            while !rest.rows.isEmpty { try commit(&rest, reached: reached) }
        }
        return result()
    }

    /// What a transaction leaves of a compaction's slice. After a crash before the last of it, the compaction is unfinished, and goes on.
    private struct Removals {
        var rows: ArraySlice<RevisionKey>
        /// The changes that say that a compaction has removed all its rows.
        var endings: [SmallChange] = []
    }

    private mutating func commit(_ rest: inout Removals, reached: (CommitPhase) -> Void) throws(BBoltError) {
        let transaction: WriteTransaction = try database.beginWrite()
        var sums: BucketSums = sums
        try remove(&rest.rows, from: try Self.keys(in: transaction))
        for change in rest.rows.isEmpty ? rest.endings : [] {
            try sums.write(change, to: try transaction.createBucketIfMissing(change.bucket.name), replacing: nil)
        }
        try transaction.commit(movesPages: false, reached: reached)
        self.sums = sums
    }

    private static func keys(in transaction: WriteTransaction) throws(BBoltError) -> WriteBucket {
        let keys: WriteBucket = try transaction.createBucketIfMissing(Bucket.key.name)
        // Revisions only increase, so full pages never change again. They can be filled almost completely.
        keys.fillPercent = 0.9
        return keys
    }

    /// A commit with more changes moves no pages to shrink the file. With etcd's default of 10 commits a second, the file still
    /// shrinks at 50,000 writes a second.
    private static let smallChangesMax = 5000

    /// Whether a commit of these batches has so little to write that it can also move pages. A compaction does not count as small,
    /// because it would soon free many of the moved pages.
    private static func areSmall(_ batches: [SealedBatch]) -> Bool {
        batches.reduce(0) { $0 + $1.rows.count + $1.changes.count } <= smallChangesMax && batches.allSatisfy(\.removed.isEmpty)
    }

    /// Commits without changes if this shrinks the file. So the file also shrinks while nobody writes. After an error, the database is
    /// as before, and more may be committed.
    package mutating func shrink(reached: (CommitPhase) -> Void = { _ in }) throws(BBoltError) -> CommitResult {
        if database.statistics.isShrinking { try database.shrink(reached: reached) }
        return result()
    }

    /// - Returns: nil if further commits have nothing to gain.
    package mutating func shrinkForRoom(isFull: Bool) -> CommitResult? {
        guard mayShrink else { return nil }
        database.cutForRoom()
        return database.beginShrinkingForRoom(isFull: isFull) ? result() : nil
    }

    /// The current state of the file.
    package func result() -> CommitResult {
        let reader = database.beginRead()
        var sums = sums
        sums.stateID = reader.stateID
        return CommitResult(through: lastBatch, consistentIndex: lastIndex, reader: reader, statistics: database.statistics, sums: sums)
    }

    private mutating func write(
        _ batches: [SealedBatch], to transaction: WriteTransaction, _ sums: inout BucketSums
    ) throws(BBoltError) -> Removals {
        var rest = Removals(rows: batches.flatMap(\.removed)[...])
        if batches.contains(where: { !$0.rows.isEmpty || !$0.removed.isEmpty }) {
            let keys: WriteBucket = try Self.keys(in: transaction)
            for batch in batches {
                // All keys of the batch are slices of one array.
                var storage: [UInt8] = []
                storage.reserveCapacity(batch.rows.count * (RevisionKey.size + 1))
                _ = batch.rows.forEach { row in
                    row.key.append(to: &storage)
                    return true
                }
                var offset = 0
                _ = try batch.rows.forEach { (row) throws(BBoltError) in
                    let size = row.key.isTombstone ? RevisionKey.size + 1 : RevisionKey.size
                    try keys.put(Bytes(storage: storage, lower: offset, upper: offset + size), row.value)
                    offset += size
                    return true
                }
            }
            // The removals come last, because compaction may remove a row that is in one of these batches.
            if !rest.rows.isEmpty { try remove(&rest.rows, from: keys) }
        }
        for batch in batches {
            for change in batch.changes {
                if !rest.rows.isEmpty, change.bucket == .meta, change.key == MetaKey.finishedCompactRevision {
                    rest.endings.append(change)
                    continue
                }
                let old = change.bucket == .meta ? position.removeValue(forKey: change.key) : nil
                try sums.write(change, to: try transaction.createBucketIfMissing(change.bucket.name), replacing: old)
            }
        }
        return rest
    }

    /// Compacted rows are old, and so the least likely to be in memory. All new rows wait while a commit waits for the disk.
    /// - Parameter rest: loses the rows that fit into this transaction, and at least one.
    private func remove(_ rest: inout ArraySlice<RevisionKey>, from keys: WriteBucket) throws(BBoltError) {
        let rows: ArraySlice<RevisionKey> = rest
        var ahead: LookupReadAhead? = try database.beginRead().bucket(Bucket.key.name).map(LookupReadAhead.init)
        for (position, row) in rows.enumerated() {
            ahead?.willLookUp(position, of: rows.count) { rows[rows.startIndex + $0].bytes }
            try keys.delete(row.bytes)
            rest.removeFirst()
            if keys.rewrittenBytes > options.rewrittenBytesMax { return }
        }
    }

    /// Copies the contents densely into a new file and replaces the old file by it. Open transactions can still read
    /// the old file. New batches wait in the queue until this returns.
    package mutating func defragment() throws(BBoltError) -> CommitResult {
        let temporary = path + ".tmp.\(lastBatch)"
        do throws(FileError) {
            try fileSystem.removeTree(temporary)
        } catch {
            throw .file(error)
        }
        do throws(BBoltError) {
            try writeCopy(to: temporary)
            // Somebody may have put a backup there while the copy was written.
            if (try? fileSystem.exists(path)) == true, isLost { throw .changed(path: path, reason: "another file has taken its place") }
        } catch {
            discard(temporary)
            throw error
        }
        do throws(FileError) {
            try fileSystem.rename(temporary, to: path)
        } catch {
            discard(temporary)
            throw .file(error)
        }
        // The path now belongs to the new file, so changes committed to the old one would be lost. If one of the next
        // steps fails, the old file is therefore closed, and accepts no more changes.
        do throws(BBoltError) {
            do throws(FileError) {
                try fileSystem.syncDirectory(parentDirectory(of: path))
            } catch {
                throw .file(error)
            }
            let old = database
            old.unlockMemory()
            database = try Database.open(path, fileSystem: fileSystem, options: options)
            old.close()
        } catch {
            database.close()
            throw error
        }
        return result()
    }

    /// Frees the space of an unfinished copy before this returns, because the next commit may need it. The file system would free a
    /// large removed file in the background.
    private func discard(_ temporary: String) {
        if let file = try? fileSystem.open(temporary, .readWrite) {
            // Small steps keep the syncs of the write-ahead log short.
            let size = (try? file.size()) ?? 0
            for end in stride(from: 0, to: size, by: 4 * Self.copyStepBytes).reversed() { try? file.truncate(to: end) }
            file.close()
        }
        try? fileSystem.removeTree(temporary)
    }

    /// The maximal number of bytes that defragmentation writes between two syncs. It is small, so that each sync is
    /// short. Clients wait for the syncs of the write-ahead log, and each of those may have to wait for a sync of the
    /// defragmentation.
    private static let copyStepBytes = 4 << 20

    /// Copies the contents to the new file `temporary`. This is a separate function, so that all mappings of the new
    /// file are gone when it returns. A remaining mapping would keep the file locked, even after closing it, and the
    /// file could not be opened again.
    private func writeCopy(to temporary: String) throws(BBoltError) {
        var copyOptions = options
        // Otherwise two copies could have the same `stateID`, and the sums of one would make the other seem damaged.
        copyOptions.lastTransaction = database.beginRead().transactionID
        copyOptions.noSync = true
        copyOptions.locksMemory = false
        copyOptions.shrinking.freePercent = 0
        let copy = try Database.open(temporary, fileSystem: fileSystem, options: copyOptions)
        defer { copy.close() }
        try compactCopy(
            from: database.beginRead(), to: copy, transactionBytesMax: Self.copyStepBytes, synchronizesEach: true)
        try copy.synchronize()
    }

    /// See `Database.unlockMemory`.
    package func unlockMemory() { database.unlockMemory() }

    package consuming func close() {
        database.close()
    }
}
