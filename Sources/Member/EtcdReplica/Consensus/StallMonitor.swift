// Detects a disk that hangs, and decides when a leader with such a disk transfers leadership, and to which member.
//
// A disk that hangs neither writes nor fails. The other members commit entries without it. But a member applies only what is
// durable on its own disk, and only the leader knows the deadlines of leases, so no lease can be renewed while the leader's
// disk hangs. A transfer of leadership needs no disk.
//
// Time is counted in Raft's ticks. A process that was paused gets few of them, and so detects no stall when it continues.

package import EtcdBase
package import EtcdRaft

package struct StallMonitor: Sendable {
    /// The least time between two transfers, in election timeouts. Without this limit, leadership would move around all the time if
    /// the disks of several members hang together.
    private static let timeoutsBetweenTransfers = 10

    /// What the state machine is doing.
    package enum Applying: Sendable {
        case ordinary
        /// Applying takes long for another reason than the disk: a snapshot is about to replace the state, or an entry touches many
        /// keys.
        case busy
        /// An entry waits for a job. If this lasts, the disk with the database hangs, even if the log works.
        case waitingForJob
    }

    private struct Follower {
        var match: LogIndex
        /// The tick at which `match` last rose; 0 if it has not risen yet.
        var advancedAt = 0
    }

    private let electionTicks: Int
    private var ticks = 0
    /// The last tick at which an entry was applied or became durable, or at which no entry was waiting.
    private var progressedAt = 0
    private var applied: LogIndex = 0
    /// The last entry that is durable here; known only on a leader.
    private var durable: LogIndex?
    private var followers: [MemberID: Follower] = [:]
    private var transferredAt: Int?
    /// Whether `sliceEnded` was called since the last tick.
    private var hasEndedSlice = false

    /// - Parameter electionTicks: the length of an election timeout, in ticks.
    package init(electionTicks: Int) {
        self.electionTicks = electionTicks
    }

    /// For how many ticks entries have waited while none became durable or was applied.
    package var stalledTicks: Int { ticks - progressedAt }
    package var isStalled: Bool { stalledTicks >= electionTicks }

    /// Call this when an entry has done a slice of its work, and is not finished.
    package mutating func sliceEnded() { hasEndedSlice = true }

    /// Call this once per tick.
    /// - Parameters:
    ///   - lastIndex: the index of the last entry in memory.
    /// - Returns: the member that leadership should be transferred to now; nil to keep it.
    package mutating func tick(
        _ status: RaftStatus, lastIndex: LogIndex, applied: LogIndex, _ applying: Applying = .ordinary
    ) -> MemberID? {
        ticks += 1
        let own = status.progress[status.basic.id]?.match
        let isWaiting = applied < status.basic.commit || (own ?? lastIndex) < lastIndex
        let hasProgressed = applied != self.applied || (own != nil && durable != nil && own != durable)
        switch applying {
        case .ordinary: if !isWaiting || hasProgressed { progressedAt = ticks }
        case .busy: progressedAt = ticks
        case .waitingForJob: if hasEndedSlice { progressedAt = ticks }
        }
        hasEndedSlice = false
        (self.applied, durable) = (applied, own)
        recordFollowers(status)
        guard isStalled, status.basic.role == .leader, status.basic.leadTransferee == 0, mayTransfer,
            let target = successor(status, lastIndex: lastIndex)
        else { return nil }
        transferredAt = ticks
        return target
    }

    private var mayTransfer: Bool {
        guard let transferredAt else { return true }
        return ticks - transferredAt >= Self.timeoutsBetweenTransfers * electionTicks
    }

    private mutating func recordFollowers(_ status: RaftStatus) {
        guard status.basic.role == .leader else {
            followers = [:]
            return
        }
        for position in status.progress.indices {
            let (id, match) = (status.progress.id(at: position), status.progress[position: position].match)
            guard let known = followers[id] else {
                followers[id] = Follower(match: match)
                continue
            }
            if match != known.match { followers[id] = Follower(match: match, advancedAt: ticks) }
        }
    }

    /// The voter whose log advanced last; nil if the other voters cannot elect it without this member. An election that needs this
    /// member's vote would have to wait for its hanging disk, and there would be no leader meanwhile.
    private func successor(_ status: RaftStatus, lastIndex: LogIndex) -> MemberID? {
        let voters = status.members.voters
        let ready = voters.all.ids.compactMap { id -> (id: MemberID, follower: Follower)? in
            guard id != status.basic.id, let follower = followers[id], status.progress[id]?.isRecentlyActive == true,
                follower.match == lastIndex || follower.advancedAt > progressedAt
            else { return nil }
            return (id, follower)
        }
        guard voters.voteResult({ voter in ready.contains { $0.id == voter } }) == .won else { return nil }
        return ready.max {
            ($0.follower.advancedAt, $0.follower.match, $0.id) < ($1.follower.advancedAt, $1.follower.match, $1.id)
        }?.id
    }
}
