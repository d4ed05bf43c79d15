// Counts the processor time that callers need on the member's thread and in jobs, for `etcdctl top`. The event loops count their own.
// Nothing is counted while nobody asks.

import EtcdBase
import EtcdMessages
import EtcdMetrics

/// Takes samples like a profiler, so that counting needs little time. Confined to the member's thread.
final class ProcessorUsage {
    /// One in this many pieces of work is measured. It is a prime, because a call has several pieces in a fixed order.
    private static let stride: UInt64 = 13
    /// Short times are added up to this many nanoseconds, and the caller that completes the sum gets all of it.
    private static let sampleNanoseconds: UInt64 = 100_000

    private let clock: () -> Instant
    /// The time of the last question; nil while nothing is counted.
    private var asked: Instant?
    private var begun = Instant(nanoseconds: 0)
    private var callers = SpaceSaving<CallerName, UInt64>(countMax: UsageLimits.tableMax, empty: 0)
    private var unassigned: UInt64 = 0
    private var pieces: UInt64 = 0
    /// Whether a piece of work is running. Pieces within it are part of it.
    private var isInPiece = false

    init(clock: @escaping () -> Instant) { self.clock = clock }

    var isCounting: Bool { asked != nil }

    /// Runs a piece of work for a call.
    @inline(__always)
    func measure(for writer: any ResponseWriter, _ body: () -> Void) {
        guard isCounting, !isInPiece else { return body() }
        pieces += 1
        let begun = pieces % Self.stride == 0 ? clock() : nil
        isInPiece = true
        body()
        isInPiece = false
        if let begun {
            add(min(clock().nanoseconds &- begun.nanoseconds, UsageLimits.pieceNanosecondsMax) * Self.stride, to: writer.caller)
        }
    }

    /// Counts time that was measured elsewhere. The time of the member's own work, whose caller is unknown, is dropped.
    func add(_ nanoseconds: UInt64, to caller: @autoclosure () -> CallerName) {
        guard isCounting else { return }
        unassigned += nanoseconds
        guard unassigned >= Self.sampleNanoseconds else { return }
        let (caller, sum) = (caller(), unassigned)
        unassigned = 0
        if caller != .unknown { callers.add(caller, weight: sum) { $0 += sum } }
    }

    /// The times since the first question, as fields of the response. Begins to count if necessary.
    func fields(now: Instant) -> Bytes {
        if asked == nil { begun = now }
        asked = now
        var fields = UsageFields()
        fields.add(processorCountedNanoseconds: now.nanoseconds &- begun.nanoseconds)
        for entry in callers.all.sorted(by: { $0.counts > $1.counts }).prefix(UsageFields.countMax) {
            var usage = ClientUsage()
            usage.processorNanoseconds = entry.counts
            fields.add(usage.encoded(entry.key.user ?? "", entry.key.address))
        }
        return fields.bytes
    }

    /// Ends counting if nobody has asked for a while. Called with every tick.
    func expire(now: Instant) {
        guard let asked, UsageLimits.isIdle(asked, now) else { return }
        self.asked = nil
        callers = SpaceSaving(countMax: UsageLimits.tableMax, empty: 0)
    }
}
