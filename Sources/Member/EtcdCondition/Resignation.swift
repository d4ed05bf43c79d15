// When and to whom a leader hands leadership over, because its condition does not allow it to lead.

package import EtcdBase

package struct Resignation: Sendable {
    /// Raft refuses all writes during a transfer, so one that has failed is not repeated at once.
    private let pauseMin: Duration
    /// The next leader may be damaged, too, and hand leadership back.
    private var pause: RetryPause
    private var last: (time: Instant, pause: Duration)?
    private var attempts: Int = 0

    package init(electionTimeout: Duration) {
        pauseMin = electionTimeout * 3
        pause = RetryPause(pauseMin...max(pauseMin, .seconds(600)))
    }

    /// The member that shall lead from now on; nil if no transfer begins now.
    /// - Parameters:
    ///   - candidates: the other voters that are connected and need no snapshot; empty unless this member leads and no transfer runs.
    ///   - delaysRepair: whether a repair waits for the transfer.
    package mutating func successor(_ condition: Condition, candidates: [MemberID], delaysRepair: Bool, now: Instant) -> MemberID? {
        if condition.allows(.lead) {
            pause.succeeded()
            last?.pause = pauseMin
            return nil
        }
        let isUrgent: Bool = delaysRepair || !condition.allows(.apply)
        // In a dispute, any voter but the rival may have its data from this member.
        let candidates: [MemberID] = candidates.filter { !condition.isUnsuspected || $0 == condition.rival }
        guard !candidates.isEmpty, last.map({ now >= $0.time + (isUrgent ? pauseMin : $0.pause) }) ?? true else { return nil }
        last = (now, pause.failed())
        attempts += 1
        // Each gets its turn.
        return candidates[attempts % candidates.count]
    }
}
