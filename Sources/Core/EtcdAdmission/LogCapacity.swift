// The size of the log's slots while several callers write: the batch that is being written and the next one, and little more.

package import EtcdBase

/// Follows the measured durations of writes, as the window of FAST TCP follows round trips (Wei, Jin, Low and Hegde, 2006). So it is
/// large with fast disks and with distant members, and no rate is fixed.
package struct LogCapacity {
    /// Unix time minus the clock's time, in nanoseconds.
    package var unixOffset: Int64 = 0
    private var size = Limits.logBytesMin
    /// The number of the period of `Limits.logMeasurementSeconds`.
    private var period: UInt64?
    /// The duration of the period's fastest write, in nanoseconds.
    private var fastest: UInt64?
    /// The proposal whose duration is being measured.
    private var measured: (id: UInt64, begun: Instant)?

    package init() {}

    /// The first write of a period has the smallest size, so that it does not wait behind many others. All members begin their periods
    /// at the same Unix time. Otherwise each would measure the queues of the others, and they would enlarge each other.
    package mutating func bytes(at now: Instant) -> Int {
        let number = (now.nanoseconds &+ UInt64(bitPattern: unixOffset)) / UInt64(Limits.logMeasurementSeconds * 1_000_000_000)
        if number != period { (period, fastest, measured) = (number, nil, nil) }
        return fastest == nil ? Limits.logBytesMin : size
    }

    /// Forgets all measurements.
    package mutating func reset() { (size, period, measured) = (Limits.logBytesMin, nil, nil) }

    package mutating func began(_ id: UInt64, now: Instant) {
        if measured == nil { measured = (id, now) }
    }

    /// Moves the size halfway to the one with which a write would take the wanted time. With the added smallest size, members that
    /// share a log end with equal ones.
    /// - Parameter used: the bytes under way, including this proposal.
    package mutating func ended(_ id: UInt64, used: Int, now: Instant) {
        guard let (measuredID, begun) = measured, measuredID == id else { return }
        let duration = max(1, now.nanoseconds &- begun.nanoseconds)
        let shortest = min(fastest ?? .max, duration)
        // The first write of a period says nothing about larger sizes.
        if fastest != nil {
            let wanted = Double(shortest) + max(Double(shortest), Double(Limits.logQueueNanoseconds))
            // A write that happened to be fast at most doubles the size.
            let fitting = Int(min(Double(used) * wanted / Double(duration), Double(3 * size - Limits.logBytesMin)))
            size = min(Limits.logBytesMax, (size + Limits.logBytesMin + fitting) / 2)
        }
        (fastest, measured) = (shortest, nil)
    }
}
