// Whether a member runs, is stopping or has ended, and why it stops.

import NIOCore

struct MemberLifecycle {
    private enum Phase {
        case running
        /// Waiting requests have failed. Applied changes are still being written to the disk.
        case stopping
        case ended
    }

    private var phase = Phase.running
    private var isRemoved = false
    private var hasHandedOver = false

    /// Whether the member is stopping, has failed or has ended.
    var isStopping: Bool { phase != .running }
    /// True after a failure, and once the files are closed. From then on, nothing that the member does may have an effect.
    var ignoresEvents: Bool { phase == .ended }

    /// - Returns: false if the failure does not matter, because the member is stopping or has failed before.
    mutating func fail() -> Bool {
        guard phase == .running else { return false }
        phase = .ended
        return true
    }

    /// Must be called before `end`, also after a failure.
    mutating func beginStop() {
        if phase == .running { phase = .stopping }
    }

    mutating func end() { phase = .ended }

    /// Called when this member is no longer part of the cluster.
    /// - Returns: false if this was known before.
    mutating func remove() -> Bool {
        defer { isRemoved = true }
        return !isRemoved
    }

    /// Called when another member has taken over leadership, because this one will stop.
    mutating func handOver() { hasHandedOver = true }

    /// How long this member keeps running for the sake of the other members.
    func drainTimeMin(heartbeat: TimeAmount) -> TimeAmount {
        // The other members must still learn that the removal of this member is committed.
        if isRemoved { return .seconds(1) }
        // Other members send proposals to this one until they know the new leader, and this member forwards them.
        return hasHandedOver ? heartbeat * 2 : .zero
    }
}
