// The part of the log that is kept in memory: the position of the newest snapshot and the entries that followers may
// still need. The write-ahead log is the durable copy. The owner of the node updates both.
//
// The owner may unload the oldest entries. They stay in the log, and the owner reads them again when the node asks for them.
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
    /// The index of the first entry, or of the next one if there is none.
    package private(set) var firstIndex: LogIndex
    /// The entries from `firstIndex` up to the start of `entries`.
    package private(set) var outline: LogOutline = LogOutline()
    private var entries: EntryRun
    /// Unloaded entries that were read again, by the member that needs them.
    private(set) var reloaded: [MemberID: EntryRun] = [:]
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
        firstIndex = snapshot.metadata.index + 1
        entries = EntryRun(start: firstIndex)
        compactedTerm = snapshot.metadata.term
    }

    // MARK: Reading

    /// The entries from `firstIndex` up to this one are unloaded.
    package var firstLoadedIndex: LogIndex { entries.start }
    package var loadedBytes: Int { entries.bytes }
    package var reloadedBytes: Int { reloaded.values.reduce(0) { $0 + $1.bytes } }
    package var hasUnloaded: Bool { firstIndex < entries.start }
    /// The index of the last entry, or the one before `firstIndex` if there is none.
    package var lastIndex: LogIndex { entries.end - 1 }

    /// The term of the entry at `index`. The term of the entry before `firstIndex` is known, too.
    package func term(_ index: LogIndex) throws(StorageError) -> Term {
        if index + 1 == firstIndex { return compactedTerm }
        if index < firstIndex { throw .compacted }
        if index < entries.start { return outline.term(at: index) ?? compactedTerm }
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
        guard lower >= entries.start, lower < upper, upper <= entries.end else { throw .unavailable }
        let slice = entries.slice(lower..<upper)
        if sizeMax == .max { return Array(slice) }
        var size: UInt64 = 0
        for (position, entry) in zip(slice.indices, slice) {
            size += entry.limitedSize
            if size > sizeMax && position > slice.startIndex { return Array(slice[..<position]) }
        }
        return Array(slice)
    }

    /// The changes of the configuration at `indexes`, also unloaded ones.
    package func changes(in indexes: Range<LogIndex>) -> [Entry] {
        outline.changes(in: indexes) + entries.slice(indexes.clamped(to: entries.start..<entries.end)).filter { $0.type != .normal }
    }

    /// Whether the entry is in the log, but not in memory for this member.
    func lacks(_ index: LogIndex, for reader: MemberID) -> Bool {
        index >= firstIndex && index < entries.start && reloaded[reader]?.contains(index) != true
    }

    /// The first entries at `indexes`, as far as they were read again for this member.
    func reloadedSlice(_ indexes: Range<LogIndex>, for reader: MemberID) -> ArraySlice<Entry> {
        guard let run = reloaded[reader], run.contains(indexes.lowerBound) else { return [] }
        return run.slice(indexes.clamped(to: run.start..<run.end))
    }

    /// The entries at `indexes`, which must all be loaded, without a copy.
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
        if start < entries.start {
            outline.removeAll(from: start)
            reloaded = [:]
            entries.reset(start: start)
        } else if start < entries.end {
            entries.removeAll(from: start)
        }
        entries.append(rest)
    }

    /// Begins an empty storage with unloaded entries.
    /// - Parameter outlined: at least those entries up to `index` that begin a term or change the configuration.
    package mutating func begin(with outlined: some Sequence<Entry>, unloadedThrough index: LogIndex) {
        precondition(lastIndex < firstIndex && index >= lastIndex)
        for entry in outlined { outline.add(entry) }
        entries.reset(start: index + 1)
    }

    /// Unloads the oldest entries until the others fit into `bytesMax`.
    /// - Parameter saved: later entries stay, because they could not be read again.
    package mutating func unload(keeping bytesMax: Int, saved: LogIndex) {
        var index = entries.start
        var bytes = entries.bytes
        while bytes > bytesMax, index <= saved, index < entries.end {
            outline.add(entries[index])
            bytes -= entries[index].memoryBytes
            index += 1
        }
        entries.removeAll(before: index)
    }

    /// Keeps entries that were read again, in place of the last ones for this member. Ignores those that have since been replaced.
    mutating func reload(_ read: [Entry], for reader: MemberID) {
        let current = read.prefix { $0.index < entries.start && (try? term($0.index)) == $0.term }
        var run = EntryRun(start: current.first?.index ?? 0)
        run.append(current)
        reloaded[reader] = run.isEmpty ? nil : run
    }

    /// Removes the entries up to and including `index`. The term at `index` stays known.
    package mutating func compact(to index: LogIndex) throws(StorageError) {
        if index < firstIndex { throw .compacted }
        guard index <= lastIndex else { throw .unavailable }
        compactedTerm = try term(index)
        if hasUnloaded { outline.removeAll(through: index) }
        firstIndex = index + 1
        guard firstIndex >= entries.start else { return }
        entries.removeAll(before: firstIndex)
        forgetUnloaded()
    }

    private mutating func forgetUnloaded() {
        outline = LogOutline()
        reloaded = [:]
    }

    /// Replaces all entries by a received snapshot.
    package mutating func applySnapshot(_ received: Snapshot) throws(StorageError) {
        // Index 0 is a snapshot that only gives the first configuration.
        if snapshot.metadata.index != 0 && snapshot.metadata.index >= received.metadata.index {
            throw .snapshotOutOfDate
        }
        snapshot = received
        compactedTerm = received.metadata.term
        firstIndex = received.metadata.index + 1
        entries.reset(start: firstIndex)
        forgetUnloaded()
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
