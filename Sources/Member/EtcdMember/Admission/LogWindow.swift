// Limits the proposals that a member has on their way through the log. The log writes them in order, so a new one waits for all of them.

import EtcdBase

/// Counts the bytes of proposals that Raft has got and that are not applied yet.
///
/// A single caller gets a large window, so that the disk is always busy. While several callers write, the window has the batch that is
/// being written and the next one, and the other proposals wait where callers take turns. Its size follows the measured durations of
/// writes, as that of FAST TCP follows round trips (Wei, Jin, Low and Hegde, 2006). So it is large with fast disks and with distant
/// members, and no rate is fixed.
struct LogWindow {
    /// The window of a single caller. A disk writes that much in a small part of a second.
    static let bytesMax = 8 << 20
    /// The smallest window. Hundreds of small writes fit into it, and share one sync.
    static let bytesMin = 128 << 10
    /// A write may always wait this long behind others, which is also CoDel's target (RFC 8289). With a disk that syncs much faster,
    /// shorter batches would cost processor time and gain little.
    private static let queueNanoseconds: UInt64 = 5_000_000
    /// The window is shared for this many seconds after the caller has changed. Many clients write only every ten or fifteen seconds, to
    /// show that they are alive.
    private static let sharedSeconds: Int64 = 30
    /// The fastest write is forgotten at each multiple of this many seconds, because disks and networks change. The window then has its
    /// smallest size for one write, which therefore does not wait behind many others. All members do this at the same Unix time.
    /// Otherwise each would measure the queues of the others, and their windows would enlarge each other.
    private static let measurementSeconds: UInt64 = 10

    /// The state of a window that several callers share.
    private struct Sharing {
        var end: Instant
        var measurementEnd: Instant
        /// The duration of the fastest write, in nanoseconds; nil until one was measured.
        var fastest: UInt64?
        /// The proposal whose duration is being measured.
        var measured: (id: UInt64, begun: Instant)?
    }

    private var bytes = 0
    /// The size of the window while it is shared.
    private var sharedBytesMax = bytesMin
    /// The last caller that has found the window busy.
    private var lastCaller: CallerName?
    private var sharing: Sharing?
    /// Unix time minus the clock's time, in nanoseconds.
    var unixOffset: Int64 = 0
    /// The time of the member's last step.
    private(set) var now = Instant(nanoseconds: 0)

    var isEmpty: Bool { bytes == 0 }

    /// Whether the smallest window would be full.
    private var isBusy: Bool { bytes >= Self.bytesMin }

    /// Whether another proposal may enter the log.
    var hasCapacity: Bool {
        guard let sharing else { return bytes < Self.bytesMax }
        return bytes < (sharing.fastest == nil ? Self.bytesMin : sharedBytesMax)
    }

    /// To be called for each new proposal.
    /// - Parameter caller: evaluated only if the window is busy. Unknown for the member's own proposals, which do not count.
    mutating func arrived(from caller: @autoclosure () -> CallerName, now: Instant) {
        advance(to: now)
        guard isBusy else { return }
        let caller = caller()
        if caller == lastCaller || caller == .unknown { return }
        defer { lastCaller = caller }
        if lastCaller != nil { extendSharing() }
    }

    /// To be called when writes of other members' clients were applied. These clients are further callers.
    mutating func othersWrote(now: Instant) {
        advance(to: now)
        if isBusy { extendSharing() }
    }

    private mutating func extendSharing() {
        let end = now.advanced(bySeconds: Self.sharedSeconds)
        if sharing == nil { share(until: end) } else { sharing?.end = end }
    }

    /// Counts a proposal that Raft gets.
    mutating func add(_ id: UInt64, bytes size: Int) {
        bytes += size
        if sharing?.measured == nil { sharing?.measured = (id, now) }
    }

    /// Stops counting a proposal that was applied or has timed out.
    /// - Parameter size: 0 if the proposal does not count.
    mutating func remove(_ id: UInt64, bytes size: Int, now: Instant) {
        advance(to: now)
        if let measured = sharing?.measured, measured.id == id { resize(writeTook: max(1, now.nanoseconds &- measured.begun.nanoseconds)) }
        bytes -= size
    }

    /// Moves the size halfway to the one with which a write would take the wanted time. With the added `bytesMin`, the windows of
    /// members that share a log become equal.
    private mutating func resize(writeTook duration: UInt64) {
        let fastest = min(sharing?.fastest ?? .max, duration)
        // The first write has the smallest window, and says nothing about larger ones.
        if sharing?.fastest != nil {
            let wanted = Double(fastest) + Double(max(fastest, Self.queueNanoseconds))
            // A write that happened to be fast at most doubles the window.
            let fitting = Int(min(Double(bytes) * wanted / Double(duration), Double(3 * sharedBytesMax - Self.bytesMin)))
            sharedBytesMax = min(Self.bytesMax, (sharedBytesMax + Self.bytesMin + fitting) / 2)
        }
        sharing?.fastest = fastest
        sharing?.measured = nil
    }

    /// Forgets all proposals, callers and measurements.
    mutating func reset(now: Instant) { (bytes, sharedBytesMax, lastCaller, sharing, self.now) = (0, Self.bytesMin, nil, nil, now) }

    mutating func advance(to now: Instant) {
        self.now = now
        guard let sharing else { return }
        if sharing.end <= now {
            self.sharing = nil
        } else if sharing.measurementEnd <= now {
            share(until: sharing.end)
        }
    }

    private mutating func share(until end: Instant) {
        let period = Self.measurementSeconds * 1_000_000_000
        let passed = (now.nanoseconds &+ UInt64(bitPattern: unixOffset)) % period
        sharing = Sharing(end: end, measurementEnd: Instant(nanoseconds: now.nanoseconds + period - passed))
    }
}
