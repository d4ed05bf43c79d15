// The part of the log that is kept in memory: the position of the newest snapshot and the entries that followers may
// still need. The write-ahead log is the durable copy. The owner of the node updates both.
//
// Invariant: the first entry directly follows the compacted index, and there are no gaps.

package import EtcdBase
package import EtcdRaftMessages

/// The snapshot for a follower that needs compacted entries.
package enum SnapshotOffer: Sendable {
    /// Send the storage's own snapshot.
    case stored
    /// Send this snapshot, which is newer than the storage's own.
    case given(Snapshot)
    /// There is no snapshot at the moment. Raft asks again later.
    case temporarilyUnavailable
}

package struct MemoryStorage: Sendable {
    /// The hard state that was saved last. A node starts from it.
    package var hardState: HardState
    /// The last snapshot that was saved or received. A node starts with its configuration.
    package private(set) var snapshot: Snapshot
    package var snapshotOffer = SnapshotOffer.stored
    private var entries: EntryRun
    /// The term of the entry before `firstIndex`.
    private var compactedTerm: Term

    /// - Parameters:
    ///   - snapshot: the snapshot that the entries follow. With index 0 it only contains the first configuration.
    ///   - entries: the entries after the snapshot.
    /// - Throws: `gap` if the entries do not directly follow the snapshot, or are not consecutive.
    package init(
        hardState: HardState = HardState(),
        snapshot: Snapshot = Snapshot(),
        entries: [Entry] = []
    ) throws(StorageError) {
        self.init(hardState: hardState, snapshot: snapshot)
        for (offset, entry) in entries.enumerated() where entry.index != firstIndex + UInt64(offset) {
            throw .gap(last: firstIndex + UInt64(offset) - 1, appended: entry.index)
        }
        try append(entries)
    }

    package init(hardState: HardState = HardState(), snapshot: Snapshot = Snapshot()) {
        self.hardState = hardState
        self.snapshot = snapshot
        entries = EntryRun(start: snapshot.metadata.index + 1)
        compactedTerm = snapshot.metadata.term
    }

    // MARK: Reading

    /// The index of the first entry, or of the next one if there is none.
    package var firstIndex: LogIndex { entries.start }
    /// The index of the last entry, or the one before `firstIndex` if there is none.
    package var lastIndex: LogIndex { entries.end - 1 }

    /// The term of the entry at `index`. The term of the entry before `firstIndex` is known, too.
    package func term(_ index: LogIndex) throws(StorageError) -> Term {
        if index + 1 == entries.start { return compactedTerm }
        if index < entries.start { throw .compacted }
        guard entries.contains(index) else { throw .unavailable }
        return entries.term(at: index)
    }

    /// The entries in `lower..<upper`, as many as fit into `sizeMax` bytes, but at least one.
    package func entries(
        from lower: LogIndex,
        to upper: LogIndex,
        sizeMax: UInt64 = .max
    ) throws(StorageError) -> [Entry] {
        if lower < firstIndex { throw .compacted }
        guard lower < upper, upper <= entries.end else { throw .unavailable }
        let slice = entries.slice(lower..<upper)
        if sizeMax == .max { return Array(slice) }
        var size: UInt64 = 0
        for (position, entry) in zip(slice.indices, slice) {
            size += entry.limitedSize
            if size > sizeMax && position > slice.startIndex { return Array(slice[..<position]) }
        }
        return Array(slice)
    }

    /// The size of the data of the entry at `index`, which must exist.
    package func dataBytes(at index: LogIndex) -> Int { entries[index].data.count }

    /// The entries at `indexes`, which must all exist, without a copy.
    func slice(_ indexes: Range<LogIndex>) -> ArraySlice<Entry> { entries.slice(indexes) }

    func offeredSnapshot() throws(StorageError) -> Snapshot {
        switch snapshotOffer {
        case .stored: return snapshot
        case .given(let snapshot): return snapshot
        case .temporarilyUnavailable: throw .snapshotTemporarilyUnavailable
        }
    }

    // MARK: Writing

    /// Adds saved entries. They replace all existing entries from the index of the first new one on. New entries that
    /// are already compacted are skipped.
    package mutating func append(_ new: [Entry]) throws(StorageError) {
        guard let first = new.first else { return }
        if first.index > entries.end { throw .gap(last: lastIndex, appended: first.index) }
        var rest = new[...]
        if first.index < firstIndex {
            let passed = firstIndex - first.index
            if passed >= UInt64(new.count) { return }
            rest = rest.dropFirst(Int(passed))
        }
        guard let start = rest.first?.index else { return }
        if start < entries.end { entries.removeAll(from: start) }
        entries.append(rest)
    }

    /// Removes the entries up to and including `index`. The term at `index` stays known.
    package mutating func compact(to index: LogIndex) throws(StorageError) {
        if index < firstIndex { throw .compacted }
        guard index <= lastIndex else { throw .unavailable }
        compactedTerm = entries.term(at: index)
        entries.removeAll(before: index + 1)
    }

    /// Replaces all entries by a received snapshot.
    package mutating func applySnapshot(_ received: Snapshot) throws(StorageError) {
        // Index 0 is a snapshot that only gives the first configuration.
        if snapshot.metadata.index != 0 && snapshot.metadata.index >= received.metadata.index {
            throw .snapshotOutOfDate
        }
        snapshot = received
        compactedTerm = received.metadata.term
        entries.reset(start: received.metadata.index + 1)
    }

    /// Makes the state at `index` the snapshot that followers receive. Entries stay until `compact` removes them.
    /// - Parameter confState: the configuration at `index`; nil if it has not changed.
    package mutating func createSnapshot(
        index: LogIndex,
        confState: ConfState?,
        data: Bytes
    ) throws(StorageError) {
        if index <= snapshot.metadata.index { throw .snapshotOutOfDate }
        let term = try term(index)
        snapshot = Snapshot(
            data: data,
            metadata: SnapshotMetadata(confState: confState ?? snapshot.metadata.confState, index: index, term: term)
        )
    }
}
