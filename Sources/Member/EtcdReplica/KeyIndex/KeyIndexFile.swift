// The file with which a member starts without reading its whole database, and in which the checksums of the rows outlast the process.
// It has the key index, a journal of later commits and, if a stopped member has written it, the free pages of the database.
//
// The journal is synced only when users or roles change, or damage is found. What a power failure takes of it is read from the database
// again, and counts as unconfirmed.

import EtcdBBolt
package import EtcdBackend
package import EtcdBase
package import EtcdFileIO
package import EtcdMVCC
import EtcdStateMachine
import Synchronization

/// The key index of a running member, and the last entry that it includes.
package struct KeyIndexCheckpoint: Sendable {
    let first: FirstBlock
    /// The state of the database that the member was reading.
    var stateID: UInt64 = 0
    let encode: @Sendable (_ write: (Bytes) -> Bool) -> Void
}

/// The end of a file, to which commits are appended.
private struct Journal: Sendable {
    let file: any File
    var end: BlockPosition
    /// For each block: the applied index after its commit, and where it begins.
    var blocks: [(applied: LogIndex, start: BlockPosition)] = []
    /// Those of the last block.
    var sums: BucketSums?

    mutating func append(_ block: JournalBlock) throws(FileError) {
        let (start, head) = (end, block.head)
        try file.write([end.pass(head, block.rows, isJournal: true), head, block.rows], at: start.offset)
        blocks.append((block.applied, start))
        // Nothing else would show that these have changed in the file, and they decide who may read.
        let changed = exchange(&sums, with: block.sums)?.differences(from: block.sums) ?? Bucket.allCases
        if changed.contains(where: Bucket.authentication.contains) { try file.synchronizeData() }
    }

    /// Appends the blocks of another journal that follow an entry. Its last block is always among them, because of its sums.
    mutating func append(_ other: Journal, after applied: LogIndex) throws(FileError) {
        guard var position = (other.blocks.first { $0.applied > applied } ?? other.blocks.last)?.start else { return }
        while let block = position.read(other.file, isJournal: true).flatMap(JournalBlock.init(encoded:)) { try append(block) }
    }
}

/// The file with the key index. A member's threads write it, and the next process of the member reads it at its start.
package final class KeyIndexFile: Sendable {
    private struct State {
        /// Nil if commits are not appended.
        var journal: Journal?
        /// Whether the file lacks commits, because a write has failed.
        var hasGap = true
        /// Checkpoints up to this entry are dropped, because the member has stopped, or they belong to a replaced database.
        var outdatedThrough: LogIndex = 0

        mutating func endJournal() {
            journal?.file.close()
            (journal, hasGap) = (nil, true)
        }
    }

    let fileSystem: any FileSystem
    private let path: String
    private let state = Mutex(State())

    package init(_ fileSystem: any FileSystem, path: String) {
        self.fileSystem = fileSystem
        self.path = path
    }

    deinit { state.withLock { $0.endJournal() } }

    /// The unfinished file of a background thread, and that of the thread that commits. Both may write at the same time.
    private var temporaryPaths: (running: String, last: String) { (path + ".tmp", path + ".last.tmp") }

    /// The size of the journal, in bytes. Nil if it lacks commits, so that the file should be replaced.
    /// It is 0 while the file is being written, because the member's thread must not wait for a disk that may hang.
    package var journalBytes: UInt64? {
        state.withLockIfAvailable { state -> UInt64? in
            guard !state.hasGap, let journal = state.journal else { return nil }
            return journal.end.offset - (journal.blocks.first?.start ?? journal.end).offset
        } ?? 0
    }

    // MARK: Writing

    /// Appends a commit. An error only ends the journal, because the member does not depend on it.
    func append(_ batches: [SealedBatch], _ result: CommitResult) {
        state.withLock { state in
            guard state.journal != nil, state.journal?.sums?.stateID != result.sums.stateID else { return }
            let block = JournalBlock(
                applied: result.consistentIndex, lastRequest: batches.last?.lastRequest, sums: result.sums, rows: encodeJournal(of: batches)
            )
            do throws(FileError) { try state.journal?.append(block) } catch { state.endJournal() }
        }
    }

    /// Without this, a power failure could make the next start compute the checksums from rows that are known to be damaged.
    func synchronize() {
        state.withLock { state in
            do throws(FileError) { try state.journal?.file.synchronizeData() } catch { state.endJournal() }
        }
    }

    /// Replaces the file, on any thread. Does nothing if the member stops meanwhile, or its database is replaced.
    /// - Parameters:
    ///   - checkpoint: the database must have its entries. Otherwise the file would be useless after a crash.
    ///   - pause: called after each megabyte.
    package func write(_ checkpoint: KeyIndexCheckpoint, pause: () -> Void) throws(FileError) {
        let temporary = temporaryPaths.running
        let written = try write(temporary, checkpoint.first) { write in
            checkpoint.encode { block in
                pause()
                return write(block)
            }
        }
        try state.withLock { (state) throws(FileError) in
            // A received database and the replaced one can have the same last entry.
            let isCurrent = checkpoint.stateID == state.journal?.sums?.stateID && checkpoint.first.applied == state.outdatedThrough
            guard isCurrent || checkpoint.first.applied > state.outdatedThrough else { return abandon(written, temporary) }
            let old = state.journal
            try replace(with: written, temporary, &state) { (journal) throws(FileError) in
                if let old { try journal.append(old, after: checkpoint.first.applied) }
            }
            // Without a journal, the commits since the checkpoint are lost.
            if old != nil { state.hasGap = false }
        }
        try fileSystem.syncDirectory(parentDirectory(of: path))
    }

    /// Replaces the file with that of a database in which nothing is committed meanwhile.
    func begin(_ first: FirstBlock, _ result: CommitResult, encode: (_ write: (Bytes) -> Bool) -> Void) throws(FileError) {
        let temporary = temporaryPaths.last
        let written = try write(temporary, first, encode)
        try state.withLock { (state) throws(FileError) in
            try replace(with: written, temporary, &state) { (journal) throws(FileError) in
                try journal.append(JournalBlock(applied: result.consistentIndex, lastRequest: nil, sums: result.sums, rows: Bytes()))
            }
            state.hasGap = false
        }
        try fileSystem.syncDirectory(parentDirectory(of: path))
    }

    /// The same for a database whose keys were read.
    /// - Parameter lastRequest: the last applied entry with data, if it is known.
    package func begin(_ keys: StoredKeys, _ result: CommitResult, lastRequest: RequestMark? = nil) throws {
        var store = Store()
        let leases = Dictionary(try store.restore(result.reader, keys).map { ($0.key, $0.lease) }) { $1 }
        let first = FirstBlock(applied: result.consistentIndex, term: try StoredMeta(result.reader).term, lastRequest: lastRequest)
        try begin(first, result) { store.encodeIndex(lease: { leases.isEmpty ? nil : leases[Bytes(copying: $0)] }, write: $0) }
    }

    /// Replaces the file for the last time.
    /// - Parameter freePages: nil if they are not known.
    func writeLast(_ machine: borrowing StateMachine, _ result: CommitResult, _ freePages: FreePages?) throws(FileError) {
        state.withLock { $0.outdatedThrough = .max }
        defer { state.withLock { $0.endJournal() } }
        try begin(FirstBlock(machine, freePages: freePages), result) { machine.encodeIndex(write: $0) }
    }

    /// Goes on with the journal that an earlier process has written up to the current state of the database.
    func resume(_ reader: KeyIndexReader) throws(FileError) {
        let file = try fileSystem.open(path, .readWrite)
        let journal = Journal(file: file, end: reader.end, blocks: reader.journal, sums: reader.sums)
        state.withLock { ($0.journal, $0.hasGap) = (journal, false) }
    }

    /// Writes a durable file without a journal. Removes it after an error, because the disk may be full.
    private func write(_ temporary: String, _ first: FirstBlock, _ encode: (_ write: (Bytes) -> Bool) -> Void) throws(FileError) -> Journal
    {
        var journal = Journal(file: try fileSystem.open(temporary, .createOrTruncate), end: BlockPosition())
        var output = SequentialWriter(journal.file)
        var failure: FileError?
        func write(_ bytes: Bytes) -> Bool {
            do throws(FileError) { if failure == nil { try output.append(bytes) } } catch { failure = error }
            return failure == nil
        }
        func append(_ block: Bytes) -> Bool { write(journal.end.pass(block, isJournal: false)) && write(block) }
        if write(BlockPosition.title), append(first.encoded) { encode(append) }
        do throws(FileError) {
            if let failure { throw failure }
            try output.finish()
        } catch {
            abandon(journal, temporary)
            throw error
        }
        return journal
    }

    private func replace(
        with written: Journal, _ temporary: String, _ state: inout State, complete: (inout Journal) throws(FileError) -> Void
    ) throws(FileError) {
        var journal = written
        do throws(FileError) {
            try complete(&journal)
            try fileSystem.rename(temporary, to: path)
        } catch {
            abandon(journal, temporary)
            throw error
        }
        state.journal?.file.close()
        state.journal = journal
    }

    private func abandon(_ journal: Journal, _ temporary: String) {
        journal.file.close()
        try? fileSystem.remove(temporary)
    }

    // MARK: Opening and removing

    /// Opens the file of an earlier process. Returns nil if there is none, or its first block is damaged.
    func open() -> KeyIndexReader? { (try? fileSystem.open(path, .read)).flatMap(KeyIndexReader.init) }

    /// Empty if the file is missing or damaged.
    package func checksums() -> StoredChecksums { open()?.checksums ?? [:] }

    func removeUnfinished() {
        for unfinished in [temporaryPaths.running, temporaryPaths.last] where (try? fileSystem.exists(unfinished)) == true {
            try? fileSystem.remove(unfinished)
        }
    }

    var exists: Bool { (try? fileSystem.exists(path)) ?? false }

    func remove() { try? fileSystem.remove(path) }

    /// Removes the file for good, before another member's database replaces this one. Rows of that database must not be judged by
    /// checksums that may be wrong themselves.
    /// - Parameter index: the last entry of that database.
    package func forget(through index: LogIndex) throws(FileError) {
        state.withLock { state in
            state.outdatedThrough = index
            state.endJournal()
        }
        guard try fileSystem.exists(path) else { return }
        try fileSystem.remove(path)
        try fileSystem.syncDirectory(parentDirectory(of: path))
    }

    /// Removes the file, and ignores all checkpoints of this database, so that the next start reads all its rows. Call this if the key
    /// index of the running member may be wrong.
    package func discard() {
        state.withLock { state in
            state.outdatedThrough = .max
            state.endJournal()
            remove()
        }
    }
}
