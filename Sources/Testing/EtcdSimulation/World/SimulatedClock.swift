// A member's own monotonic clock. It runs slightly fast or slow, and sometimes jumps ahead.

import EtcdBase

struct SimulatedClock {
    /// The largest drift, as a share of the time. Real clocks drift far less.
    static let driftMax = 0.03

    private let rate: Double
    private var offset: UInt64

    /// - Parameter isYoung: whether the machine starts with the run.
    init(_ rng: inout SeededRandom, isYoung: Bool) {
        rate = 1 + Double.random(in: -Self.driftMax...Self.driftMax, using: &rng)
        offset = isYoung ? 0 : UInt64.random(in: 1_000_000_000...50_000_000_000, using: &rng)
    }

    func instant(_ time: VirtualTime) -> Instant {
        Instant(nanoseconds: offset + UInt64(Double(time) * rate))
    }

    mutating func jump(_ ahead: VirtualTime) {
        offset += ahead
    }
}
