// Counts what waits for the WAL and for a quorum, and decides what a member still takes when that is too much.

import EtcdAdmission
import EtcdBase
import EtcdRaftMessages

/// Why a leader holds writes back.
enum WritePressure: Sendable {
    case none
    /// Entries would pile up in its WAL, which needs no memory.
    case database
    /// Entries would pile up in memory, or without a quorum.
    case log
}

struct LogBacklog: Sendable {
    /// The approximate memory of an append with its responses, without entries.
    private static let appendOverhead: Int = 512

    /// The sizes of the appends for which the log's reply is due. The oldest is at `replied`.
    private var appends: [Int] = []
    private var replied: Int = 0
    private(set) var unsavedBytes: Int = 0
    /// Entries that Raft has got, and has not handed to the log yet.
    private var receivedBytes: Int = 0
    /// A leader's appends with entries that are not committed.
    private var proposed: [(last: LogIndex, bytes: Int)] = []
    private(set) var proposedBytes: Int = 0
    /// All entries since the start.
    private(set) var appendedBytes: Int = 0

    func checkInvariants() throws(BrokenInvariant) {
        try invariant("The unsaved bytes are those of the appends without a reply.", unsavedBytes == appends[replied...].reduce(0, +))
        try invariant("The proposed bytes are those of the uncommitted appends.", proposedBytes == proposed.reduce(0) { $0 + $1.bytes })
    }

    mutating func began(_ append: LogAppend, isLeader: Bool) {
        let bytes = memoryBytes(append.entries[...])
        appendedBytes += bytes
        if !append.responses.isEmpty {
            appends.append(bytes + Self.appendOverhead)
            unsavedBytes += bytes + Self.appendOverhead
        }
        guard isLeader, let last = append.entries.last else { return }
        proposed.append((last.index, bytes))
        proposedBytes += bytes
    }

    mutating func appendEnded() {
        guard replied < appends.count else { return }
        unsavedBytes -= appends[replied]
        replied += 1
        guard replied > appends.count / 2 else { return }
        appends.removeFirst(replied)
        replied = 0
    }

    /// To be called when Raft has handed out everything that it has received.
    /// - Parameter commit: nil unless this member leads.
    mutating func advance(commit: LogIndex?) {
        receivedBytes = 0
        let count = proposed.firstIndex { $0.last > commit ?? .max } ?? proposed.count
        for append in proposed[..<count] { proposedBytes -= append.bytes }
        proposed.removeFirst(count)
    }

    func isFull(_ pools: PoolSizes) -> Bool { unsavedBytes + receivedBytes >= pools.logQueue || proposedBytes >= pools.proposed }

    /// Whether further appends should stay in the network. Below the bound, there is room for those that are read meanwhile.
    func holdsAppends(_ pools: PoolSizes) -> Bool { unsavedBytes + receivedBytes >= pools.logQueue / 2 }

    mutating func received(_ entries: [Entry]) { receivedBytes += memoryBytes(entries[...]) }

    /// Whether Raft gets an append. For Raft, a dropped one is lost in the network. Only unsaved entries count, because a new leader could
    /// not commit if uncommitted ones did.
    /// - Parameter matches: whether the log has the entry before the append. A rejection would make a leader of Go probe without a pause.
    func takes(_ append: Message, _ pools: PoolSizes, matches: @autoclosure () -> Bool) -> Bool {
        if unsavedBytes + receivedBytes < pools.logQueue { return true }
        // One without entries raises the commit index, but its response waits for the log, too.
        return append.entries.isEmpty && unsavedBytes < pools.logQueue + pools.unsaved && matches()
    }
}
