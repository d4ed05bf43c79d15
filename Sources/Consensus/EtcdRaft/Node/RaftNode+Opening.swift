// An entry that a new leader appends before any proposal, and that only some members understand. The others get a snapshot in its place.

package import EtcdBase
import EtcdRaftMessages

package struct OpeningEntry: Sendable {
    /// The owner sets it for each candidacy; nil for no such entry.
    package var data: Bytes?
    /// The other members that understand it.
    package var readers: Set<MemberID> = []
    /// The last such entry in the log; 0 if there is none. Only the owner recognizes those of other leaders.
    package var index: LogIndex = 0
}

extension RaftNode {
    /// The entries with which this member begins to lead. They travel in one message, so the first is not committed alone.
    mutating func takeFirstEntries() -> [Entry] {
        // The others cannot acknowledge it before it is committed.
        guard let data = opening.data.take(), tracker.hasWon(among: opening.readers.union([id])) else { return [Entry()] }
        opening.index = log.lastIndex + 2
        return [Entry(), Entry(data: data)]
    }

    /// Whether the follower lacks the opening entry, and must not get it.
    func withholdsOpening(from position: Int) -> Bool {
        tracker.progress[position: position].next <= opening.index && !opening.readers.contains(tracker.progress.id(at: position))
    }
}
