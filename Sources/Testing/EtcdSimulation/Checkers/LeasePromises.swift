// A lease lasts at least as long as the client was promised, counted from the client's request. The checker allows for the drift
// and the jumps of the members' clocks.

import EtcdBase

struct LeasePromises {
    private var protectedUntil: [LeaseID: VirtualTime] = [:]
    /// The leases that a client has tried to revoke. A keepalive that was sent before promises nothing.
    private var revoked: Set<LeaseID> = []
    /// The sum of all jumps of members' clocks.
    private var jumps: VirtualTime = 0

    mutating func clockJumped(_ ahead: VirtualTime) { jumps += ahead }

    mutating func held(_ lease: LeaseID, seconds: Int64, requested: VirtualTime) {
        if revoked.contains(lease) { return }
        let span = Double(seconds) * 1e9 * (1 - 2 * SimulatedClock.driftMax)
        protectedUntil[lease] = max(protectedUntil[lease] ?? 0, requested + VirtualTime(span))
    }

    mutating func revokedByClient(_ lease: LeaseID) {
        protectedUntil[lease] = nil
        revoked.insert(lease)
    }

    /// Whether a client may still rely on the lease.
    func isHeld(_ lease: LeaseID, now: VirtualTime) -> Bool { now + jumps < protectedUntil[lease] ?? 0 }

    /// Checks the remaining time that a leader reports for a lease that was held when the client asked.
    /// - Parameter seconds: −1 if the leader does not know the lease.
    func reported(_ lease: LeaseID, seconds: Int64, now: VirtualTime) throws(Violation) {
        if seconds < 0, isHeld(lease, now: now) {
            throw Violation(checker: "lease time", text: "lease \(lease) is held, but reported as unknown")
        }
    }

    /// Checks a lease that a leader has revoked as expired.
    mutating func expired(_ lease: LeaseID, now: VirtualTime) throws(Violation) {
        if let until = protectedUntil.removeValue(forKey: lease), now + jumps < until {
            throw Violation(
                checker: "lease time", text: "lease \(lease) ended at \(now / 1_000_000) ms, promised until \(until / 1_000_000) ms")
        }
    }
}
