// Tells a read replica when to forget its leader. A voter does so by campaigning. A learner never campaigns, so in Raft it keeps a
// leader that has fallen silent, and its clients would wait for events that never come.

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
    mutating func isTooLong(now: Instant) -> Bool {
        let since = since ?? now
        self.since = since
        return now - since >= timeout
    }
}
