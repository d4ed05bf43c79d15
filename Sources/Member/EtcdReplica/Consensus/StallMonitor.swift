// Detects disks that hang, and decides when a leader with such a disk transfers leadership, and to which member.
//
// A disk that hangs neither writes nor fails, and its member still answers heartbeats. So every member times its own writes, and sees the
// disks of a majority in entries that are not committed. A leader whose disk hangs can neither change the members nor send a snapshot, and
// soon takes no more writes. A transfer of leadership needs no disk.
//
// Time is counted in Raft's ticks. A process that was paused gets few of them, and so detects no stall when it continues.

package import EtcdBase
package import EtcdRaft

package struct StallMonitor: Sendable {
    /// The least time between two transfers, in election timeouts. Without this limit, leadership would move around all the time if
    /// the disks of several members hang together.
    private static let timeoutsBetweenTransfers = 10

    private struct Follower {
        var match: LogIndex
        /// The tick at which `match` last rose; 0 if it has not risen yet.
        var advancedAt = 0
    }

    private let electionTicks: Int
    private var ticks = 0
    /// The appends for which the log's reply is due, by the tick after which they began.
    private var openAppends: [(tick: Int, count: Int)] = []
    private var commit: LogIndex = 0
    /// The highest commit index that this member has heard of. Raft's own ends with this member's log.
    package private(set) var knownCommit: LogIndex = 0
    private var applied: LogIndex = 0
    /// For how many ticks of a stall nothing was applied, although clients need it.
    private var stuckTicks: Int = 0
    /// The last ticks at which the log, the reads of the database and the quorum had finished something, or had nothing to do.
    private var logProgressedAt: Int = 0
    private var databaseProgressedAt: Int = 0
    private var quorumProgressedAt: Int = 0
    /// The same for the writes of the database; nil unless the member has judged that they hang.
    private var writesProgressedAt: Int?
    private var followers: [MemberID: Follower] = [:]
    private var transferredAt: Int?

    /// - Parameter electionTicks: the length of an election timeout, in ticks.
    package init(electionTicks: Int) {
        self.electionTicks = electionTicks
    }

    private var progressedAt: Int { min(logProgressedAt, databaseProgressedAt, writesProgressedAt ?? .max) }

    /// For how many ticks a disk of this member has not answered.
    package var stalledTicks: Int { max(0, ticks - progressedAt) }
    package var isStalled: Bool { stalledTicks >= electionTicks }
    /// Whether it is the disk with the log, without which the member can neither vote nor acknowledge.
    package var isLogStalled: Bool { ticks - logProgressedAt >= electionTicks }
    /// Whether it is a read of the database.
    package var isDatabaseStalled: Bool { ticks - databaseProgressedAt >= electionTicks }
    /// Whether the leader has committed none of the waiting entries for two election timeouts. By then, a cluster of Go has no leader.
    package var isQuorumStalled: Bool { ticks - quorumProgressedAt >= 2 * electionTicks }
    /// Whether an append has waited for a whole tick.
    package var isLogOverdue: Bool { openAppends.first.map { ticks - $0.tick > 1 } ?? false }
    /// Whether a stall keeps this member from serving. Slow progress does not count.
    package var isStuck: Bool { stuckTicks >= electionTicks }

    /// Call this for each append that the log will reply to.
    package mutating func appendBegan() {
        // After a stall, the exact tick no longer matters.
        if openAppends.last?.tick != ticks, openAppends.count <= electionTicks { openAppends.append((ticks, 0)) }
        openAppends[openAppends.count - 1].count += 1
    }

    package mutating func appendEnded() {
        logProgressedAt = ticks + 1
        if openAppends.isEmpty { return }
        openAppends[0].count -= 1
        if openAppends[0].count == 0 { openAppends.removeFirst() }
    }

    package mutating func leaderCommitted(_ index: LogIndex) { knownCommit = max(knownCommit, index) }

    /// Call this after each tick.
    /// - Parameter takesWrites: false if too many changes wait for the database.
    package mutating func recordApplied(_ index: LogIndex, takesWrites: Bool = true) {
        let isBehind = index == applied && index < knownCommit
        stuckTicks = isStalled && (isBehind || !takesWrites) ? stuckTicks + 1 : 0
        applied = index
    }

    /// Call this before each tick.
    package mutating func recordDatabaseWrites(hang: Bool) { writesProgressedAt = hang ? writesProgressedAt ?? ticks - electionTicks : nil }

    /// Call this when an entry has done a slice of its work, and is not finished.
    package mutating func sliceEnded() { databaseProgressedAt = ticks + 1 }

    /// Call this once per tick.
    /// - Parameters:
    ///   - lastIndex: the index of the last entry in memory.
    ///   - lastTerm: its term.
    ///   - awaitsDatabase: whether an entry waits for a job. If this lasts, the disk with the database hangs, even if the log works.
    /// - Returns: the member that leadership should be transferred to now; nil to keep it.
    package mutating func tick(_ status: RaftStatus, lastIndex: LogIndex, lastTerm: Term, awaitsDatabase: Bool = false) -> MemberID? {
        ticks += 1
        if openAppends.isEmpty { logProgressedAt = ticks }
        if !awaitsDatabase { databaseProgressedAt = ticks }
        // The entries of an earlier leader may only wait to be replaced.
        let awaitsQuorum = status.basic.lead != 0 && commit < lastIndex && lastTerm == status.basic.term && knownCommit <= commit
        if !awaitsQuorum || status.basic.commit != commit { quorumProgressedAt = ticks }
        commit = status.basic.commit
        leaderCommitted(commit)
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
