// The whole log of a Raft node: the entries in storage, then those that are not saved yet. It also knows up to which
// index entries are committed and applied.
//
// Invariants: applied ≤ applying ≤ committed ≤ lastIndex. Committed entries are never replaced.

package import EtcdBase
import EtcdRaftMessages

package struct EntryPosition: Sendable, Hashable, Comparable {
    package var term: Term
    package var index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }

    /// Whether a log with the left end is the older one in an election.
    package static func < (left: EntryPosition, right: EntryPosition) -> Bool { (left.term, left.index) < (right.term, right.index) }
}

struct ReplicatedLog: Sendable {
    var storage: MemoryStorage
    private(set) var unstable: UnstableLog
    private(set) var committed: LogIndex
    /// Entries up to this index have been handed out for applying.
    private(set) var applying: LogIndex
    private(set) var applied: LogIndex
    /// Limit on the entries that were handed out for applying and are not yet reported as applied, in bytes.
    private let applyingSizeMax: UInt64
    private var applyingSize: UInt64 = 0
    private var isApplyingPaused = false

    init(_ storage: MemoryStorage, applyingSizeMax: UInt64) {
        unstable = UnstableLog(start: storage.lastIndex + 1)
        committed = storage.firstIndex - 1
        applying = committed
        applied = committed
        self.storage = storage
        self.applyingSizeMax = applyingSizeMax
    }

    // MARK: Extent and terms

    var firstIndex: LogIndex { unstable.firstIndex ?? storage.firstIndex }
    var lastIndex: LogIndex { unstable.lastIndex ?? storage.lastIndex }

    var last: EntryPosition {
        let index = lastIndex
        guard let term = term(at: index) else { preconditionFailure("the log has lost its last entry") }
        return EntryPosition(term: term, index: index)
    }

    /// The entry's term; nil if it is compacted or not there yet.
    func term(at index: LogIndex) -> Term? {
        if let term = unstable.term(at: index) { return term }
        guard index + 1 >= firstIndex, index <= lastIndex else { return nil }
        return try? storage.term(index)
    }

    func matches(_ position: EntryPosition) -> Bool { term(at: position.index) == position.term }

    /// Whether a log that ends with `other` is at least as up to date as this one (Raft paper, section 5.4.1).
    func isUpToDate(_ other: EntryPosition) -> Bool { other >= last }

    // MARK: Entries

    /// The entries in `lower..<upper`, as many as fit into `sizeMax` bytes, but at least one. Nil if the first is
    /// compacted, and none if it is unloaded.
    /// - Parameter reader: the member that needs them; 0 for applying.
    func entries(from lower: LogIndex, to upper: LogIndex, sizeMax: UInt64, for reader: MemberID = 0) -> [Entry]? {
        if lower >= upper { return [] }
        if lower < firstIndex { return nil }
        precondition(upper <= lastIndex + 1, "entries beyond the log's end")
        let boundary = min(max(unstable.start, lower), upper)
        var stored: ArraySlice<Entry> = []
        var unsaved: ArraySlice<Entry> = []
        if lower < min(boundary, storage.firstLoadedIndex) {
            stored = storage.reloadedSlice(lower..<boundary, for: reader)
        } else {
            if lower < boundary { stored = storage.slice(lower..<boundary) }
            if boundary < upper { unsaved = unstable.slice(boundary..<upper) }
        }
        guard sizeMax < .max else { return unsaved.isEmpty ? Array(stored) : Array(stored) + unsaved }

        var size: UInt64 = 0
        var count = 0
        func takes(_ entry: Entry) -> Bool {
            size += entry.limitedSize
            if size > sizeMax && count > 0 { return false }
            count += 1
            return true
        }
        scan: do {
            for entry in stored where !takes(entry) { break scan }
            for entry in unsaved where !takes(entry) { break scan }
        }
        var result: [Entry] = []
        result.reserveCapacity(count)
        result.append(contentsOf: stored.prefix(count))
        result.append(contentsOf: unsaved.prefix(count - result.count))
        return result
    }

    /// Whether the entry has to be read again before this member can get it.
    func lacks(_ index: LogIndex, for reader: MemberID) -> Bool {
        storage.lacks(index, for: reader) && index < unstable.start && !unstable.hasSnapshot
    }

    /// Whether a committed entry that is not applied yet changes the configuration.
    var hasUnappliedConfChange: Bool { unappliedConfChanges(through: committed) > 0 }

    /// The number of entries up to `index` that change the configuration, and are not applied yet.
    func unappliedConfChanges(through index: LogIndex) -> Int {
        if applied >= index { return 0 }
        let range = (applied + 1)..<(index + 1)
        let boundary = min(max(unstable.start, range.lowerBound), range.upperBound)
        let unsaved = boundary < range.upperBound ? unstable.slice(boundary..<range.upperBound) : []
        return storage.changes(in: range.lowerBound..<boundary).count + unsaved.count { $0.type != .normal }
    }

    /// Finds the last index, up to `index`, whose term in this log is at most `term`. A log that has `term` at `index` cannot match
    /// this one above the result, because terms never decrease along a log. If a term is not known, the search ends there and
    /// returns term 0.
    func findConflictByTerm(upTo index: LogIndex, term: Term) -> EntryPosition {
        var index = index
        while index > 0 {
            guard let own = self.term(at: index) else { return EntryPosition(term: 0, index: index) }
            if own <= term { return EntryPosition(term: own, index: index) }
            index -= 1
        }
        return EntryPosition(term: 0, index: 0)
    }

    // MARK: Appending

    /// Appends the leader's own entries.
    mutating func append(_ entries: [Entry], _ lines: inout RaftLogLines) {
        guard let first = entries.first else { return }
        precondition(first.index > committed, "committed entries are never replaced")
        unstable.replaceAndAppend(entries[...], &lines)
    }

    /// Appends the entries that a leader sent after the entry `previous`, and commits up to `commit`. Does nothing if
    /// this log does not contain `previous`.
    /// - Returns: the index of the last new entry; nil if this log does not contain `previous`.
    mutating func append(
        _ entries: [Entry],
        after previous: EntryPosition,
        commit: LogIndex,
        _ lines: inout RaftLogLines
    ) throws(RaftError) -> LogIndex? {
        guard matches(previous) else { return nil }
        let lastNew = previous.index + UInt64(entries.count)
        if let position = entries.firstIndex(where: { !matches(EntryPosition(term: $0.term, index: $0.index)) }) {
            let entry = entries[position]
            if entry.index <= lastIndex {
                lines.add(
                    .info,
                    "found conflict at index \(entry.index) [existing term: \(term(at: entry.index) ?? 0), "
                        + "conflicting term: \(entry.term)]"
                )
            }
            if entry.index <= committed {
                throw .inconsistentLog(
                    "entry \(entry.index) conflict with committed entry [committed(\(committed))]"
                )
            }
            unstable.replaceAndAppend(entries[position...], &lines)
        }
        try self.commit(to: min(commit, lastNew))
        return lastNew
    }

    mutating func commit(to index: LogIndex) throws(RaftError) {
        guard index > committed else { return }
        if index > lastIndex {
            throw .inconsistentLog(
                "tocommit(\(index)) is out of range [lastIndex(\(lastIndex))]. "
                    + "Was the raft log corrupted, truncated, or lost?"
            )
        }
        committed = index
    }

    /// Sets the commit index, which must not decrease and must be in the log.
    mutating func setCommitted(_ index: LogIndex) {
        precondition(index >= committed && index <= lastIndex)
        committed = index
    }

    /// Replaces the log by a received snapshot.
    mutating func restore(_ snapshot: Snapshot, _ lines: inout RaftLogLines) {
        let metadata = snapshot.metadata
        lines.add(
            .info,
            "log [\(self)] starts to restore snapshot [index: \(metadata.index), term: \(metadata.term)]"
        )
        committed = metadata.index
        unstable.restore(snapshot)
    }

    // MARK: Saving

    mutating func handOutUnstable() {
        unstable.handOut()
    }

    mutating func saved(index: LogIndex, term: Term, _ lines: inout RaftLogLines) {
        unstable.saved(index: index, term: term, &lines)
    }

    mutating func savedSnapshot(_ index: LogIndex) {
        unstable.savedSnapshot(index)
    }

    // MARK: Applying

    /// The last index that may be applied now. Without `allowUnstable`, entries must be saved on this member first.
    func lastAppliable(allowUnstable: Bool) -> LogIndex {
        allowUnstable ? committed : min(committed, unstable.start - 1)
    }

    /// Whether there are entries to apply. False while there is an unsaved snapshot, because it must be applied first.
    func hasNextCommitted(allowUnstable: Bool) -> Bool {
        !isApplyingPaused && !unstable.hasSnapshot && applying < lastAppliable(allowUnstable: allowUnstable)
            && !lacks(applying + 1, for: 0)
    }

    /// The entries to apply next, as many as the size limit allows.
    func nextCommitted(allowUnstable: Bool) -> [Entry] {
        guard hasNextCommitted(allowUnstable: allowUnstable) else { return [] }
        let upper = lastAppliable(allowUnstable: allowUnstable) + 1
        guard let entries = entries(from: applying + 1, to: upper, sizeMax: applyingSizeMax - applyingSize) else {
            preconditionFailure("entries that are not applied yet were compacted")
        }
        return entries
    }

    mutating func handOutCommitted(_ entries: [Entry], allowUnstable: Bool) {
        guard let last = entries.last else { return }
        precondition(last.index <= committed, "only committed entries are applied")
        applying = last.index
        applyingSize += limitedSize(entries)
        // Applying pauses when the size limit is reached, and also when it has cut entries off: the next entry does not
        // fit then, although the limit is not quite reached.
        isApplyingPaused =
            applyingSize >= applyingSizeMax || applying < lastAppliable(allowUnstable: allowUnstable)
    }

    /// - Parameter size: the size of the applied entries, as `handOutCommitted` has counted it.
    mutating func setApplied(_ index: LogIndex, size: UInt64) {
        precondition(index <= committed && index >= applied, "applied is out of range")
        applied = index
        applying = max(applying, index)
        applyingSize -= min(size, applyingSize)
        isApplyingPaused = applyingSize >= applyingSizeMax
    }
}

extension ReplicatedLog: CustomStringConvertible {
    var description: String {
        "committed=\(committed), applied=\(applied), applying=\(applying), unstable.offset=\(unstable.start), "
            + "unstable.offsetInProgress=\(unstable.handedOut), len(unstable.Entries)=\(unstable.count)"
    }
}
