// Tells a member that cannot campaign when to forget its leader. In Raft it keeps a leader that has fallen silent, so its clients would
// wait for events that never come, and its advice would count on a quorum.

import EtcdBase
import EtcdRaft
import EtcdRaftMessages

struct LeaderSilence {
    private let timeout: Duration
    /// The first tick after the last message of a leader. Counting from there, a process that was paused gets to read its messages.
    private var since: Instant?

    init(electionTimeout: Duration) { timeout = electionTimeout }

    mutating func received(_ message: Message, _ status: RaftBasicStatus) {
        let isFromLeader = message.type == .append || message.type == .heartbeat || message.type == .snapshot
        if isFromLeader, message.term >= status.term { since = nil }
    }

    /// Call this once per tick.
    /// - Parameter isWatched: whether `received` gets the messages.
    mutating func isTooLong(now: Instant, isWatched: Bool = true) -> Bool {
        self.since = isWatched ? since ?? now : nil
        guard let since else { return false }
        return now - since >= timeout
    }
}
