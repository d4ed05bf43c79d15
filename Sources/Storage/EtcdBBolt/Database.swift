// An open bbolt file, which many transactions can read while one writes.
//
// Readers share a mapping of the file. The mapping reserves much more address space than the file needs, so that growth seldom
// requires a new mapping. If it does, older readers keep the old mapping. The mutex protects only the bookkeeping and is not held
// during I/O.

import EtcdBase
package import EtcdFileIO
import Synchronization

/// Options for opening or creating a bbolt file.
package struct DatabaseOptions: Sendable {
    package var readOnly = false
    /// With `readOnly`: shows the state before the last commit.
    package var readsPreviousCommit: Bool = false
    /// Writes the list of free pages with each commit. etcd does not do that, and finds the free pages by reading the tree
    /// when it opens the file.
    package var storesFreelist = false
    /// Address space to reserve for the mapping, in bytes. The default is that of etcd.
    package var reservedMapBytes = 10 << 30
    /// The page size of a new file, in bytes. An existing file keeps its page size.
    package var pageSize = 4096
    /// The commits of a new file get higher numbers than this.
    package var lastTransaction: UInt64 = 0
    /// Commits without syncing the file, so that a power failure can destroy it. This suits files that are discarded if
    /// their creation is interrupted.
    package var noSync = false
    /// The file grows in steps of this many bytes, so that not every commit changes its size.
    package var growStepBytes: UInt64 = 16 << 20

    /// About the most bytes of remaining values that a transaction rewrites to remove their neighbours. It needs several times as much
    /// memory.
    package var rewrittenBytesMax: Int = .max
    package var earlySyncs: EarlySyncs = EarlySyncs()

    /// Locks the file's pages in memory, again whenever the file grows. If the system does not allow that much locked
    /// memory, opening the file or committing fails.
    package var locksMemory = false

    /// Whether the file gives free space back to the file system.
    package var shrinking = ShrinkOptions()

    package init() {}
}

package struct DatabaseStatistics: Sendable, Equatable {
    /// The size of all pages up to the highest one ever used, in bytes. etcd reports this as the size of the database.
    package var sizeBytes: UInt64 = 0
    /// The size of the pages that the latest state uses, in bytes: about the size of the file after defragmentation. Freed
    /// pages that readers of older states still use are not included.
    package var sizeInUseBytes: UInt64 = 0
    /// The number of pages that can be used again.
    package var freePages: UInt64 = 0
    /// The number of freed pages that older readers may still use.
    package var pendingPages: Int = 0
    package var openReadTransactions: Int = 0
    /// Whether the next commit would shrink the file further, or prepare that, even if it has no changes.
    package var isShrinking = false
}

package final class Database: Sendable {
    package let path: String
    let options: DatabaseOptions
    /// Whether the free pages that were passed to `open` belong to the file's state, so that they were not searched.
    package let hadFreePages: Bool
    private let file: any File

    private struct State {
        var source: PageSource
        /// For each state with open read transactions: the number of these transactions, and the state's high-water mark.
        var readers: [TransactionID: (count: Int, highWater: PageID)] = [:]
        /// The free pages; nil while a write transaction uses them.
        var freelist: Freelist?
        var statistics = DatabaseStatistics()
        /// The number of pages to which the file should shrink; nil if it should keep its size.
        var shrinkTarget: PageID?
        /// Replace the usual options while that target is for a nearly full volume.
        var roomOptions: ShrinkOptions?
        /// The high-water mark in the older meta page; nil before the first commit.
        var earlierHighWater: PageID?
        /// The oldest state that is being read, if its readers may keep the file from becoming smaller.
        var blockingState: TransactionID?
        /// Whether the free pages are still searched. Until then, commits append their pages to the file.
        var lacksFreePages = false
        /// Whether the last commit that only shrinks the file has failed. Commits with changes then move no pages, because they need
        /// the space on the disk for themselves.
        var hasFailedToShrink = false
        /// Free pages to which the meta page of a failed optional commit refers. They must not change until another commit has replaced
        /// this meta page, because it may be on the disk.
        var reservedPages: [PageID] = []
        var hasFailed = false
        var isClosed = false
    }

    private let state: Mutex<State>

    private init(
        path: String, options: DatabaseOptions, file: any File, source: PageSource, freelist: Freelist?, hadFreePages: Bool
    ) {
        self.path = path
        self.options = options
        self.hadFreePages = hadFreePages
        self.file = file
        let known = freelist ?? Freelist()
        var state = State(source: source, freelist: known)
        state.lacksFreePages = freelist == nil
        state.statistics = Self.statistics(source, known)
        state.shrinkTarget = freelist.flatMap { Self.shrinkTarget(source, $0, options.shrinking, isShrinking: false) }
        state.statistics.isShrinking = state.shrinkTarget != nil
        self.state = Mutex(state)
    }

    private static func shrinkTarget(_ source: PageSource, _ freelist: Freelist, _ options: ShrinkOptions, isShrinking: Bool) -> PageID? {
        options.target(
            pages: source.meta.highWater, unused: freelist.freeCount + UInt64(freelist.pendingCount),
            pageSize: UInt64(source.meta.pageSize), isShrinking: isShrinking)
    }

    private static func statistics(_ source: PageSource, _ freelist: Freelist) -> DatabaseStatistics {
        let pageSize = UInt64(source.meta.pageSize)
        let unused = freelist.freeCount + UInt64(freelist.pendingCount)
        return DatabaseStatistics(
            sizeBytes: source.meta.highWater * pageSize,
            sizeInUseBytes: (source.meta.highWater - min(unused, source.meta.highWater)) * pageSize,
            freePages: freelist.freeCount,
            pendingPages: freelist.pendingCount
        )
    }

    // MARK: Opening

    /// Opens the file, or creates it, and locks it against other processes unless it is read-only.
    /// - Parameters:
    ///   - freePages: the result of `freePages()` before the file was closed, if it is known. It is ignored if the file has changed
    ///     since then.
    ///   - deferredSearchBytes: the sizes of files whose free pages the caller searches later, if they are not known; see
    ///     `addFreePages`. Other files are searched before this returns.
    /// - Throws: ``BBoltError``; `locked` if another process has the lock.
    package static func open(
        _ path: String, fileSystem: any FileSystem, options: DatabaseOptions = DatabaseOptions(), freePages: FreePages? = nil,
        deferredSearchBytes: Range<UInt64> = 0..<0
    ) throws(BBoltError) -> Database {
        let file = try onFile { () throws(FileError) in
            try fileSystem.open(path, options.readOnly ? .read : .createOrOpen)
        }
        do throws(BBoltError) {
            return try open(file, path, fileSystem, options, freePages, deferredSearchBytes)
        } catch {
            file.close()
            throw error
        }
    }

    private static func open(
        _ file: any File, _ path: String, _ fileSystem: any FileSystem, _ options: DatabaseOptions, _ freePages: FreePages?,
        _ deferredSearchBytes: Range<UInt64>
    ) throws(BBoltError) -> Database {
        if !options.readOnly {
            let isLocked = try onFile { () throws(FileError) in try file.tryLock() }
            if !isLocked { throw .locked(path: path) }
        }
        var size = try onFile { () throws(FileError) in try file.size() }
        if try isUninitialized(file, size, options) {
            if options.readOnly { throw .noValidMeta(path: path, reason: "the file is empty") }
            try initialize(file, options)
            size = try onFile { () throws(FileError) in try file.size() }
        }
        let meta = try MetaPages.current(file, path, size, isPrevious: options.readOnly && options.readsPreviousCommit)
        guard size >= meta.highWater * UInt64(meta.pageSize) else {
            throw .noValidMeta(path: path, reason: "the file has \(size) bytes, its pages need \(meta.highWater * UInt64(meta.pageSize))")
        }
        var freelist: Freelist?
        if !options.readOnly {
            let modificationTime = try onFile { () throws(FileError) in try file.modificationTime() }
            freelist = freePages?.freelist(of: meta, modificationTime: modificationTime)
            try makeDurable(meta, file, path, fileSystem, options, wasClosed: freelist != nil)
        }
        let region = try map(file, size, options)
        try lockMemory(region, size, path, options)
        let source = PageSource(path: path, meta: meta, region: region, limit: Int(size))
        if options.readOnly {
            return Database(path: path, options: options, file: file, source: source, freelist: Freelist(), hadFreePages: false)
        }
        if let freelist {
            return Database(path: path, options: options, file: file, source: source, freelist: freelist, hadFreePages: true)
        }
        // Otherwise the free pages are computed from the tree, even if the file has a list of them. This also detects damage that
        // would make writing dangerous.
        if !deferredSearchBytes.contains(meta.highWater * UInt64(meta.pageSize)) {
            var walk = PageWalk(source)
            freelist = Freelist(free: try walk.unreachablePages())
        }
        return Database(path: path, options: options, file: file, source: source, freelist: freelist, hadFreePages: false)
    }

    /// Makes the last commit durable. A process that was killed, or whose last sync failed, may have left it only in memory. The next
    /// commit replaces pages of the state before it, which a power failure would then bring back.
    /// - Parameter wasClosed: whether the file is as it was when it was closed after its last commit.
    private static func makeDurable(
        _ meta: Meta, _ file: any File, _ path: String, _ fileSystem: any FileSystem, _ options: DatabaseOptions, wasClosed: Bool
    ) throws(BBoltError) {
        try onFile { () throws(FileError) in
            if !options.noSync {
                // After a failed sync, the system considers the page saved, and another sync would not write it.
                if !wasClosed { try file.write(meta) }
                try file.synchronizeData()
            }
            // The directory entry may not be durable either.
            try fileSystem.syncDirectory(parentDirectory(of: path))
        }
    }

    private static func map(_ file: any File, _ size: UInt64, _ options: DatabaseOptions) throws(BBoltError) -> MappedRegion {
        var length = max(options.reservedMapBytes, options.pageSize)
        while length < Int(size) { length *= 2 }
        if let region = try? file.map(length: length) { return region }
        // The address space may be limited. A smaller mapping only has to be replaced more often.
        return try onFile { () throws(FileError) in try file.map(length: Int(size + size / 8 + options.growStepBytes)) }
    }

    /// Locks the pages that the file has. The address space after its end needs no memory.
    private static func lockMemory(
        _ region: MappedRegion, _ size: UInt64, _ path: String, _ options: DatabaseOptions
    ) throws(BBoltError) {
        guard options.locksMemory else { return }
        do throws(FileError) {
            try region.lockInMemory(Int(size))
        } catch {
            throw .memoryLock(path: path, reason: error.reason)
        }
    }

    /// The pages of a new file: two meta pages, the freelist and the root.
    private static let initialPages: UInt64 = 4

    /// Whether the file is empty, or a crash interrupted its creation before there was a meta page.
    package static func isUninitialized(_ file: any File, _ size: UInt64, _ options: DatabaseOptions) throws(BBoltError) -> Bool {
        if size == 0 { return true }
        if size > initialPages * UInt64(options.pageSize) { return false }
        return try onFile { () throws(FileError) in
            try file.read(count: 2 * options.pageSize, at: 0).allSatisfy { $0 == 0 }
        }
    }

    /// Writes two meta pages, an empty freelist and an empty leaf as the root, as bbolt does. The meta pages are written
    /// last. So a file has either no meta page or all the pages that it refers to.
    private static func initialize(_ file: any File, _ options: DatabaseOptions) throws(BBoltError) {
        let size = options.pageSize
        var metas: [UInt8] = []
        // An even number belongs on the first page.
        let first = options.lastTransaction & ~1
        for transaction in first...first + 1 {
            metas += Meta(
                pageSize: UInt32(size), root: 3, freelist: 2, highWater: initialPages, transaction: transaction
            ).page(size: size)
        }
        let pages = FreelistPage.encode([], page: 2, pages: 1, pageSize: size) + Node.encode([], isLeaf: true, page: 3, pageSize: size)
        try onFile { () throws(FileError) in
            try file.write(Bytes(pages), at: 2 * UInt64(size))
            try file.synchronizeData()
            try file.write(Bytes(metas), at: 0)
            try file.synchronizeData()
        }
    }

    // MARK: Transactions

    /// Starts a transaction that reads the state after the last commit. Can be called from any thread.
    package func beginRead() -> ReadTransaction {
        let source = state.withLock { state in
            let meta = state.source.meta
            state.readers[meta.transaction, default: (0, meta.highWater)].count += 1
            return state.source
        }
        return ReadTransaction(source: source) { [self] in endRead($0) }
    }

    private func endRead(_ transaction: TransactionID) {
        state.withLock { state in
            state.readers[transaction]?.count -= 1
            if state.readers[transaction]?.count == 0 { state.readers[transaction] = nil }
        }
    }

    /// Starts the write transaction. Only one can exist at a time, and only the caller's thread may use it until it is
    /// committed or rolled back.
    /// - Throws: ``BBoltError``; `readOnly`, or `earlierWriteFailed` if an earlier commit failed or the file is closed.
    package func beginWrite() throws(BBoltError) -> WriteTransaction { try beginWrite(isOptional: false) }

    /// Commits without changes, which moves pages and cuts free space off the end of the file. After an error, the database is as
    /// before, and accepts further writes.
    /// - Parameter reached: called at the end of each phase.
    package func shrink(reached: (CommitPhase) -> Void = { _ in }) throws(BBoltError) {
        try beginWrite(isOptional: true).commit(reached: reached)
    }

    /// Cuts off the steps of free space that commits leave at the end of the file. It writes nothing, so it also works on a full volume.
    /// Call this between write transactions.
    package func cutForRoom() {
        let (earlier, pageSize): (PageID?, UInt32) = state.withLock {
            ($0.hasFailed || $0.isClosed ? nil : $0.earlierHighWater, $0.source.meta.pageSize)
        }
        guard let earlier, let size = try? file.size() else { return }
        let end: UInt64 = cut(size, otherHighWater: earlier, step: UInt64(pageSize))
        state.withLock { $0.source = PageSource(path: path, meta: $0.source.meta, region: $0.source.region, limit: Int(end)) }
    }

    /// Lets the following commits shrink the file further than its options say. Call this between write transactions.
    /// - Returns: false if too little is free.
    package func beginShrinkingForRoom(isFull: Bool) -> Bool {
        let roomOptions: ShrinkOptions = options.shrinking.forRoom(isFull: isFull)
        return state.withLock { state in
            guard !state.lacksFreePages, let freelist = state.freelist,
                let target = Self.shrinkTarget(state.source, freelist, roomOptions, isShrinking: false)
            else { return false }
            (state.shrinkTarget, state.roomOptions, state.statistics.isShrinking) = (target, roomOptions, true)
            return true
        }
    }

    private func beginWrite(isOptional: Bool) throws(BBoltError) -> WriteTransaction {
        if options.readOnly { throw .readOnly }
        let begun: Result<(PageSource, Freelist, PageID?), BBoltError> = state.withLock { state in
            if state.hasFailed || state.isClosed { return .failure(.earlierWriteFailed(path: path)) }
            guard var freelist = state.freelist.take() else { preconditionFailure("one write transaction at a time") }
            freelist.release(readers: state.readers.keys.sorted())
            return .success((state.source, freelist, state.hasFailedToShrink && !isOptional ? nil : state.shrinkTarget))
        }
        let (source, freelist, shrinkTarget) = try begun.get()
        return WriteTransaction(
            database: self, source: source, freelist: freelist, shrinkTarget: shrinkTarget, isOptional: isOptional)
    }

    /// Ends a write transaction that has changed nothing on disk.
    func abandonWrite(_ freelist: Freelist, by transaction: TransactionID) {
        var freelist = freelist
        freelist.undo(transaction)
        state.withLock { $0.freelist = freelist }
    }

    /// Ends an optional commit that has failed. The meta page that it has written may or may not be on the disk. Both meta pages refer
    /// to the same contents, so nothing is lost as long as the pages of both stay as they are.
    /// - Parameters:
    ///   - freelist: the free pages before the commit.
    ///   - written: the pages that the commit may have written.
    func undoShrinking(_ freelist: Freelist, written: [PageID]) {
        var freelist = freelist
        let reserved = freelist.remove(Set(written))
        state.withLock { state in
            state.freelist = freelist
            state.reservedPages += reserved
            state.hasFailedToShrink = true
        }
    }

    func failWrite() {
        state.withLock { $0.hasFailed = true }
    }

    /// Publishes the state after a durable commit.
    func finishWrite(meta: Meta, freelist: Freelist, _ progress: ShrinkProgress, isOptional: Bool) throws(BBoltError) {
        let before = try onFile { () throws(FileError) in try file.size() }
        let size = cut(before, otherHighWater: meta.highWater, step: options.growStepBytes)
        var (region, limit) = state.withLock { ($0.source.region, $0.source.limit) }
        if Int(size) > region.bytes.count {
            // Readers may keep the old mapping for long, so its memory must not stay locked.
            if options.locksMemory { region.unlockFromMemory() }
            region = try Self.map(file, size, options)
            limit = 0
        }
        if Int(size) > limit { try Self.lockMemory(region, size, path, options) }
        let source = PageSource(path: path, meta: meta, region: region, limit: Int(size))
        state.withLock { state in
            var freelist = freelist
            for page in state.reservedPages { freelist.free(page, pages: 1, by: meta.transaction) }
            state.reservedPages = []
            if isOptional { state.hasFailedToShrink = false }
            state.earlierHighWater = state.source.meta.highWater
            state.source = source
            state.freelist = freelist
            state.statistics = Self.statistics(source, freelist)
            // The pages that are found later must not be behind the end of the file.
            state.shrinkTarget =
                state.lacksFreePages
                ? nil : Self.shrinkTarget(source, freelist, state.roomOptions ?? options.shrinking, isShrinking: state.shrinkTarget != nil)
            if state.shrinkTarget == nil { state.roomOptions = nil }
            state.statistics.isShrinking = size < before || progress == .succeeded || (progress == .notTried && state.shrinkTarget != nil)
            let needed = meta.highWater * UInt64(meta.pageSize)
            let canBeCut = options.shrinking.cutSize(size, needed: needed, step: options.growStepBytes) < size
            // Readers of the previous state are ignored, because the member itself always has one.
            let older = state.readers.keys.filter { $0 + 1 < meta.transaction }
            state.blockingState = state.shrinkTarget != nil || canBeCut ? older.min() : nil
        }
    }

    /// Cuts free space off the end of the file, while both meta pages are durable. Ignores errors, because the file is also
    /// valid with its old size.
    /// - Parameter otherHighWater: the mark of the meta page from which no new reader starts.
    /// - Returns: the new size in bytes.
    private func cut(_ size: UInt64, otherHighWater: PageID, step: UInt64) -> UInt64 {
        let needed: UInt64 = state.withLock { state in
            let meta: Meta = state.source.meta
            return state.readers.values.reduce(max(otherHighWater, meta.highWater)) { max($0, $1.highWater) } * UInt64(meta.pageSize)
        }
        let end = options.shrinking.cutSize(size, needed: needed, step: step)
        guard end < size, (try? file.truncate(to: end)) != nil else { return size }
        return end
    }

    /// Writes the pages and syncs the file, then writes the meta page and syncs again.
    func write(_ dirty: [(page: PageID, bytes: [UInt8])], meta: Meta) throws(BBoltError) {
        let pageSize = UInt64(meta.pageSize)
        let needed = meta.highWater * pageSize
        try onFile { () throws(FileError) in
            let size = try file.size()
            if needed > size {
                let step = options.growStepBytes
                try file.truncate(to: (needed + step - 1) / step * step)
            }
            // Writes neighbouring pages together, up to the size of the buffer.
            let sorted = dirty.sorted { $0.page < $1.page }
            let syncInterval = max(Self.syncIntervalMin, dirty.reduce(0) { $0 + $1.bytes.count } / Self.earlySyncsMax)
            var buffer: [UInt8] = []
            var start: UInt64 = 0
            var unsyncedBytes = 0
            for (page, bytes) in sorted {
                if start + UInt64(buffer.count) != page * pageSize || buffer.count + bytes.count > Self.writeBufferSize {
                    try flush(&buffer, at: start)
                    if unsyncedBytes >= syncInterval, !options.noSync, options.earlySyncs.areWanted {
                        try file.synchronizeData()
                        unsyncedBytes = 0
                    }
                    start = page * pageSize
                }
                if bytes.count > Self.writeBufferSize {
                    // A page with large values takes megabytes, and is not copied.
                    try file.write(Bytes(bytes), at: start)
                } else {
                    buffer += bytes
                }
                unsyncedBytes += bytes.count
            }
            try flush(&buffer, at: start)
            if !options.noSync { try file.synchronizeData() }
            try file.write(meta)
            if !options.noSync { try file.synchronizeData() }
        }
    }

    /// The size of the buffer in bytes. With this much data, copying takes much longer than the system call itself, so
    /// a larger buffer would save nothing.
    private static let writeBufferSize = 256 << 10

    /// A large commit syncs the file each time it has written this many bytes. A sync of the write-ahead log has to wait until the
    /// disk and the file system's journal have taken all that was written before, and clients wait for this sync.
    private static let syncIntervalMin = 256 << 10
    /// A commit makes at most this many early syncs, because a sync takes some milliseconds on slow disks.
    private static let earlySyncsMax = 16

    private func flush(_ buffer: inout [UInt8], at offset: UInt64) throws(FileError) {
        if buffer.isEmpty { return }
        try file.write(Bytes(buffer), at: offset)
        buffer.removeAll(keepingCapacity: true)
    }

    // MARK: Other operations

    package var statistics: DatabaseStatistics {
        state.withLock { state in
            var statistics = state.statistics
            statistics.openReadTransactions = state.readers.values.reduce(0) { $0 + $1.count }
            if let blocking = state.blockingState, state.readers[blocking] == nil { statistics.isShrinking = true }
            return statistics
        }
    }

    /// The free pages of the current state, for the next process that opens the file. Nil if a commit has failed or is under way.
    ///
    /// They include pages that readers still use, because the readers end together with this process.
    package func freePages() throws(BBoltError) -> FreePages? {
        let modificationTime = try onFile { () throws(FileError) in try file.modificationTime() }
        return state.withLock { state in
            guard !state.hasFailed, !state.isClosed, !state.lacksFreePages, state.reservedPages.isEmpty, var freelist = state.freelist
            else { return nil }
            freelist.release(readers: [])
            return FreePages(
                meta: Bytes(state.source.meta.encoded), modificationTime: modificationTime,
                runs: freelist.runs.filter { $0.length > 0 }.map { $0.start..<$0.start + $0.length })
        }
    }

    /// Whether the free pages must still be searched.
    package var lacksFreePages: Bool { state.withLock { $0.lacksFreePages } }

    /// Adds the free pages of the state in which the file was opened. Does nothing if they are known. No write transaction may be
    /// under way.
    ///
    /// Since the file was opened, commits cannot have used any of these pages, because they were not known to be free.
    /// - Parameter pages: the result of `ReadTransaction.unusedPages` for a transaction that began before the first commit.
    package func addFreePages(_ pages: [Range<UInt64>]) {
        state.withLock { state in
            guard state.lacksFreePages, !state.hasFailed, var freelist = state.freelist else { return }
            freelist.add(pages)
            state.freelist = freelist
            state.lacksFreePages = false
            state.statistics = Self.statistics(state.source, freelist)
            state.shrinkTarget = Self.shrinkTarget(state.source, freelist, options.shrinking, isShrinking: false)
            state.statistics.isShrinking = state.shrinkTarget != nil
        }
    }

    /// Whether the file was deleted, cut short or replaced. No write transaction may be under way.
    package func isLost(in fileSystem: any FileSystem) -> Bool { fileSystem.hasLost(file, at: path, sizeMin: statistics.sizeBytes) }

    /// Whether the file was deleted or replaced.
    package func isUnlinked(in fileSystem: any FileSystem) -> Bool { fileSystem.hasLost(file, at: path, sizeMin: 0) }

    /// Makes all commits durable that were made with `noSync`.
    package func synchronize() throws(BBoltError) {
        try onFile { () throws(FileError) in try file.synchronizeData() }
    }

    /// Unlocks the file's pages in memory. Call this when another file has replaced this one, and before that file is opened. Both
    /// together may need more locked memory than the system allows.
    package func unlockMemory() {
        if options.locksMemory { state.withLock { $0.source.region }.unlockFromMemory() }
    }

    /// Releases the file's lock. Open read transactions remain usable.
    package func close() {
        state.withLock { $0.isClosed = true }
        // The mapping of an open read transaction keeps the file open, even after `close`. The lock must therefore be
        // released explicitly.
        try? file.unlock()
        file.close()
    }
}

extension File {
    fileprivate func write(_ meta: Meta) throws(FileError) {
        try write(Bytes(meta.page(size: Int(meta.pageSize))), at: meta.transaction % 2 * UInt64(meta.pageSize))
    }
}
