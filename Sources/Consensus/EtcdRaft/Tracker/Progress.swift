// The leader's knowledge of one member's log. Its state determines what the leader sends:
//
//     probe      one append per heartbeat interval, until the follower's log is found to match
//     replicate  appends without waiting for responses, until the window of unacknowledged ones is full
//     snapshot   nothing, while a snapshot is being sent
//
// Invariant: match < next. The entries between the two were sent and are not acknowledged.

package import EtcdBase

package enum ProgressState: Sendable, Hashable {
    case probe
    case replicate
    case snapshot
}

extension ProgressState: CustomStringConvertible {
    package var description: String {
        switch self {
        case .probe: "StateProbe"
        case .replicate: "StateReplicate"
        case .snapshot: "StateSnapshot"
        }
    }
}

package struct Progress: Sendable, Hashable {
    /// The highest index up to which the logs are known to match.
    package internal(set) var match: LogIndex
    /// The highest index of a receipt. The follower may have lost these entries since, which a rejected probe shows.
    private var received: LogIndex = 0
    /// The index of the next entry to send. While a snapshot is being sent, this is the index after the snapshot.
    package internal(set) var next: LogIndex
    /// The highest commit index sent. It is lowered if the follower may not have received it.
    private var sentCommit: LogIndex = 0
    package private(set) var state: ProgressState = .probe
    /// The index of the snapshot that is being sent; 0 if none.
    package internal(set) var pendingSnapshot: LogIndex = 0
    /// Whether the member has sent a response since the last quorum check.
    package internal(set) var isRecentlyActive: Bool
    /// Whether sending waits for the next response, because a probe is unacknowledged or the window is full.
    package internal(set) var isFlowPaused = false
    /// With `pacesProbes`: whether a response to a heartbeat has caused an append since the last tick.
    var isProbedInTick: Bool = false
    /// With `pacesProbes`: whether the probe was repeated without its entries.
    var isProbeRepeated: Bool = false
    package internal(set) var inflights: Inflights
    package internal(set) var isLearner: Bool

    package init(
        match: LogIndex = 0,
        next: LogIndex,
        inflights: Inflights,
        isLearner: Bool = false,
        isRecentlyActive: Bool = false
    ) {
        self.match = match
        self.next = next
        self.inflights = inflights
        self.isLearner = isLearner
        self.isRecentlyActive = isRecentlyActive
    }

    // MARK: Transitions

    private mutating func enter(_ state: ProgressState) {
        self.state = state
        isFlowPaused = false
        (isProbedInTick, isProbeRepeated) = (false, false)
        pendingSnapshot = 0
        inflights.reset()
    }

    /// Returns to probing. The next entry is the one after the last response, or after the pending snapshot if that may
    /// have arrived.
    package mutating func becomeProbe() {
        let behindSnapshot = state == .snapshot ? pendingSnapshot + 1 : 0
        enter(.probe)
        next = max(match + 1, received + 1, behindSnapshot)
        lowerSentCommit()
    }

    package mutating func becomeReplicate() {
        enter(.replicate)
        next = max(match, received) + 1
    }

    package mutating func becomeSnapshot(_ index: LogIndex) {
        enter(.snapshot)
        received = 0
        pendingSnapshot = index
        next = index + 1
        sentCommit = index
    }

    // MARK: Sending

    /// Whether appends to this member have to wait.
    package var isPaused: Bool { state == .snapshot || isFlowPaused }

    /// Records that an append with `count` entries was sent. `sizeBytes` is the size of their data.
    package mutating func sentEntries(_ count: Int, sizeBytes: UInt64) {
        switch state {
        case .replicate:
            if count > 0 {
                next += UInt64(count)
                inflights.add(index: next - 1, sizeBytes: sizeBytes)
            }
            // An append that fills the window pauses sending.
            isFlowPaused = inflights.isFull
        case .probe:
            if count > 0 { isFlowPaused = true }
        case .snapshot:
            preconditionFailure("an append was sent while a snapshot is on its way")
        }
    }

    package mutating func sentCommit(_ commit: LogIndex) {
        sentCommit = commit
    }

    /// Whether a message with this commit index can raise the follower's commit index. It cannot if the last commit
    /// index that was sent already covers all entries that were sent.
    package func canRaiseCommit(to commit: LogIndex) -> Bool {
        commit > sentCommit && sentCommit < next - 1
    }

    private mutating func lowerSentCommit() {
        sentCommit = min(sentCommit, next - 1)
    }

    // MARK: Responses

    /// Records that the member's log matches up to `index`. False if this was already known.
    package mutating func acknowledge(_ index: LogIndex) -> Bool {
        guard index > match else { return false }
        match = index
        next = max(next, index + 1)
        isFlowPaused = false
        return true
    }

    /// Records that the member has the entries up to `index` in memory. False if this changes nothing.
    mutating func receive(_ index: LogIndex) -> Bool {
        guard state == .probe ? index + 1 >= next : index > max(match, received) else { return false }
        received = max(received, index)
        if state == .probe { becomeReplicate() }
        next = max(next, index + 1)
        inflights.free(upTo: index)
        isFlowPaused = false
        return true
    }

    /// Lowers `next` after the member rejected an append that was to follow the entry `rejected`. False if the
    /// rejection is outdated, because responses may be late, repeated and out of order.
    /// - Parameter hint: the highest index at which the logs may match.
    package mutating func decrease(rejected: LogIndex, hint: LogIndex) -> Bool {
        if state == .replicate {
            guard rejected > match else { return false }
            next = match + 1
            lowerSentCommit()
            return true
        }
        // There is only one probe at a time, and only the response to it counts.
        guard next - 1 == rejected else { return false }
        received = 0
        next = max(min(rejected, hint + 1), match + 1)
        lowerSentCommit()
        isFlowPaused = false
        return true
    }
}

extension Progress: CustomStringConvertible {
    package var description: String {
        var text = "\(state) match=\(match) next=\(next)"
        if isLearner { text += " learner" }
        if isPaused { text += " paused" }
        if pendingSnapshot > 0 { text += " pendingSnap=\(pendingSnapshot)" }
        if !isRecentlyActive { text += " inactive" }
        if inflights.count > 0 {
            text += " inflight=\(inflights.count)"
            if inflights.isFull { text += "[full]" }
        }
        return text
    }
}
