// Whether several callers compete for a resource. A single one gains from large batches, and several from short waits.

package import EtcdBase

package struct Contention {
    private var lastCaller: CallerName?
    private var end = Instant(nanoseconds: 0)

    package init() {}

    package func exists(at now: Instant) -> Bool { now < end }

    /// To be called when a caller finds the resource busy. The member's own work has no caller, and does not count.
    package mutating func arrived(_ caller: CallerName, now: Instant) {
        if caller == lastCaller || caller == .unknown { return }
        if lastCaller != nil { extend(from: now) }
        lastCaller = caller
    }

    package mutating func extend(from now: Instant) { end = now.advanced(bySeconds: Int64(Limits.contentionSeconds)) }
}
