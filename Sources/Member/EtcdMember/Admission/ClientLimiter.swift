// Refuses what exceeds the limits of a caller (`--client-limits`).

import EtcdAdmission
import EtcdBase

/// Limits a rate with the generic cell rate algorithm (ITU-T I.371): it knows only until when the rate is used up.
struct RateLimit {
    /// A caller may do at once what the rate allows for this time.
    private static let burst: Duration = .seconds(1)

    private var usedUntil = Instant(nanoseconds: 0)

    /// The time until more is allowed; nil if more is allowed now.
    func pause(_ now: Instant) -> Duration? {
        let end = now + Self.burst
        return usedUntil <= end ? nil : usedUntil - end
    }

    mutating func use(_ count: Int, perSecond rate: Int, _ now: Instant) {
        usedUntil = max(usedUntil, now) + Duration.seconds(1) * count / max(1, rate)
    }

    func isIdle(_ now: Instant) -> Bool { usedUntil <= now }
}

/// Refuses what exceeds a caller's limits. Confined to the member's thread.
final class ClientLimiter {
    private struct Caller {
        let rule: ClientLimits.Rule
        var requests = RateLimit()
        var bytes = RateLimit()
        /// Leases that the caller was granted through this member. Some of them may have ended.
        var leases: Set<LeaseID> = []
        /// Leases that were requested. They do not exist until the log has the request.
        var requestedLeases: Set<LeaseID> = []
        var leaseCount: Int { leases.count + requestedLeases.count }
        /// When the ended leases were forgotten, because the caller had too many.
        var leasesCheckedAt: Instant?

        func isIdle(_ now: Instant) -> Bool { requests.isIdle(now) && bytes.isIdle(now) && leaseCount == 0 }

        mutating func forgetEndedLeases(exists: (LeaseID) -> Bool) {
            if !leases.isEmpty { leases = leases.filter(exists) }
        }
    }

    private var limits = ClientLimits()
    /// The callers that have called since the limits were set.
    private var callers: [CallerName: Caller] = [:]
    /// When there are this many callers, the idle ones are removed before the next one is added.
    private var sweepCount = Limits.sweepCountMin
    /// Whether there are any limits. Everything but `weight` may only be used if there are.
    private(set) var isOn = false

    /// Replaces the limits of the callers. Their rates and leases are counted anew.
    func set(_ limits: ClientLimits) {
        self.limits = limits
        isOn = !limits.rules.isEmpty
        callers = [:]
    }

    func weight(of caller: CallerName) -> Int { isOn ? max(1, rule(for: caller)?.weight ?? 1) : 1 }
    func connectionsMax(of caller: CallerName) -> Int { rule(for: caller)?.connections ?? .max }
    func watchesMax(of caller: CallerName) -> Int { rule(for: caller)?.watches ?? .max }

    /// Comparing patterns takes longer than finding the caller.
    private func rule(for caller: CallerName) -> ClientLimits.Rule? { callers[caller]?.rule ?? limits.rule(for: caller) }

    /// Counts a request.
    /// - Returns: nil if the caller may make the request, and otherwise the time after which it may try again.
    func pause(_ name: CallerName, requestBytes: Int, _ now: Instant) -> Duration? {
        change(name, now) { caller in
            if caller.rule.requestsPerSecond != nil, let pause = caller.requests.pause(now) { return pause }
            if caller.rule.bytesPerSecond != nil, let pause = caller.bytes.pause(now) { return pause }
            if let rate = caller.rule.requestsPerSecond { caller.requests.use(1, perSecond: rate, now) }
            if let rate = caller.rule.bytesPerSecond { caller.bytes.use(requestBytes, perSecond: rate, now) }
            return nil
        }
    }

    /// Whether the caller has to wait because of the bytes that it has sent and received.
    func hasTooManyBytes(_ name: CallerName, _ now: Instant) -> Bool { callers[name]?.bytes.pause(now) != nil }

    /// Counts a response, which may be larger than the limit. Further requests then wait for longer.
    func responded(_ name: CallerName, bytes: Int, _ now: Instant) {
        change(name, now) { caller in
            if let rate = caller.rule.bytesPerSecond { caller.bytes.use(bytes, perSecond: rate, now) }
        }
    }

    /// Counts a lease that the caller requests. `leaseGranted` must be called after that.
    /// - Parameter exists: whether a lease was granted and has not ended yet.
    /// - Returns: false if the caller has too many leases.
    func addLease(_ id: LeaseID, of name: CallerName, _ now: Instant, exists: (LeaseID) -> Bool) -> Bool {
        if callers[name] == nil, callers.count >= sweepCount {
            for name in callers.keys { callers[name]?.forgetEndedLeases(exists: exists) }
        }
        return change(name, now) { caller in
            guard let leasesMax = caller.rule.leases else { return true }
            // There may be many leases, and a flood of requests. No lease ends between the requests of an iteration.
            if caller.leaseCount >= leasesMax, caller.leasesCheckedAt != now {
                caller.forgetEndedLeases(exists: exists)
                caller.leasesCheckedAt = now
            }
            if caller.leaseCount >= leasesMax { return false }
            caller.requestedLeases.insert(id)
            return true
        }
    }

    /// Called when the request for a lease has its response, even if the lease was refused.
    func leaseGranted(_ id: LeaseID, to name: CallerName) {
        if callers[name]?.requestedLeases.remove(id) != nil { callers[name]?.leases.insert(id) }
    }

    private func change<Result>(_ name: CallerName, _ now: Instant, _ body: (inout Caller) -> Result) -> Result {
        if callers[name] == nil, callers.count >= sweepCount {
            callers = callers.filter { !$0.value.isIdle(now) }
            sweepCount = max(Limits.sweepCountMin, 2 * callers.count)
        }
        return body(&callers[name, default: Caller(rule: limits.rule(for: name) ?? ClientLimits.Rule())])
    }
}
