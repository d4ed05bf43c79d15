// Limits the proposals that a member has on their way through the log. The log writes them in order, so a new one waits for all of them.

import EtcdBase

/// Counts the bytes of proposals that Raft has got and that are not applied yet.
///
/// A single caller gets a large window, so that the disk is always busy. While several callers write, the window is the duration of the
/// fastest recent write times a fixed rate. So it stays large with slow disks and distant members, whose writes all take long. TCP's
/// BBR finds its window in a similar way (Cardwell and others, 2016).
///
/// While a sparse caller writes (`SparseWriters`), the window is narrow: it also limits the number of proposals, because each needs
/// processor time. A write of the sparse caller then finds little before it in the log, and on the member's threads.
/// The busy callers together then also get no more of the fixed rate than each sparse one. Otherwise their large values would keep the
/// disk busy with commits of the database, for which the log's syncs have to wait.
struct LogWindow {
    /// The window of a single caller. A disk writes that much in a small part of a second.
    static let bytesMax = 8 << 20
    /// The smallest window. Hundreds of small writes fit into it, and share one sync.
    static let bytesMin = 128 << 10
    /// The time in which an ordinary disk writes a byte: 200 MB a second.
    private static let nanosecondsPerByte: UInt64 = 5
    /// The narrow window takes at least this many proposals, and one for each `nanosecondsPerProposal` of a typical write. Busy callers
    /// can thus make 40,000 a second, also with a disk whose syncs are often much slower than its fastest. On a member that cannot apply
    /// so many, the number grows until the limit for bytes holds.
    private static let countMin = 32, nanosecondsPerProposal: UInt64 = 25_000
    /// The window stays narrow for this long after a write of a sparse caller. So one that rarely writes hardly slows the others.
    private static let narrowTime = Duration.milliseconds(100)
    /// The rate is divided into at most this many shares. Busy callers thus keep 25 MB a second, more than `etcdctl check perf` needs
    /// for its largest load.
    private static let sharesMax = 8
    /// Busy callers may be this far ahead of their rate, so that small proposals are written in batches.
    private static let burstTime = Duration.milliseconds(1)
    /// Busy callers may make up for this much time in which they were behind their rate, because timers and iterations can be late.
    private static let catchUpTime = Duration.milliseconds(4)
    /// The longest pause, because large writes of sparse callers wait for its end, too. Very large values thus exceed the rate.
    private static let pauseMax = Duration.milliseconds(5)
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
    private var count = 0
    private var narrowEnd = Instant(nanoseconds: 0)
    /// When the proposals so far would have been written at the rate for busy callers.
    private var paced = Instant(nanoseconds: 0)
    /// The number of sparse callers that have written recently.
    var sparseCallers = 0
    /// A moving average of the durations of writes, in nanoseconds. The newest one counts a sixteenth.
    private var typical: UInt64 = 0
    /// The last caller that has found the window busy.
    private var lastCaller: CallerName?
    private var sharing: Sharing?
    /// Unix time minus the clock's time, in nanoseconds.
    var unixOffset: Int64 = 0
    /// The time of the member's last step.
    private(set) var now = Instant(nanoseconds: 0)

    var isEmpty: Bool { bytes == 0 }

    /// Whether several callers have written recently while the window was busy.
    var isShared: Bool { sharing != nil }

    /// Whether the smallest narrow window would be full.
    private var isBusy: Bool { bytes >= Self.bytesMin || count >= Self.countMin }

    /// Whether another proposal may enter the log.
    var hasCapacity: Bool {
        guard bytes < Self.bytesMax else { return false }
        guard let sharing else { return true }
        guard bytes < Self.bytesMin || bytes < (sharing.fastest ?? 0) / Self.nanosecondsPerByte else { return false }
        return narrowEnd <= now || (pause == nil && (count < Self.countMin || count < typical / Self.nanosecondsPerProposal))
    }

    /// Not nil while the busy callers have used their share of the rate. After this time, there is room for a batch again.
    var pause: Duration? {
        guard now < narrowEnd, paced > now + Self.burstTime else { return nil }
        return paced - now - Self.burstTime / 2
    }

    /// To be called for each proposal of a sparse caller.
    /// - Parameter isAdmitted: false if there are too many of them. A narrow window would then only slow down all callers.
    mutating func sparseCallerWrote(isAdmitted: Bool) { narrowEnd = isAdmitted ? now + Self.narrowTime : now }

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
        if bytes >= Self.bytesMin { extendSharing() }
    }

    private mutating func extendSharing() {
        let end = now.advanced(bySeconds: Self.sharedSeconds)
        if sharing == nil { share(until: end) } else { sharing?.end = end }
    }

    /// Counts a proposal that Raft gets.
    mutating func add(_ id: UInt64, bytes size: Int) {
        bytes += size
        if size > 0 { count += 1 }
        if now < narrowEnd {
            let nanoseconds = size * Int(Self.nanosecondsPerByte) * min(1 + sparseCallers, Self.sharesMax)
            if paced + Self.catchUpTime < now { paced = now + (.zero - Self.catchUpTime) }
            paced = min(paced + .nanoseconds(nanoseconds), now + Self.burstTime + Self.pauseMax)
        }
        if sharing?.measured == nil { sharing?.measured = (id, now) }
    }

    /// Stops counting a proposal that was applied or has timed out.
    /// - Parameter size: 0 if the proposal does not count.
    mutating func remove(_ id: UInt64, bytes size: Int, now: Instant) {
        bytes -= size
        if size > 0 { count -= 1 }
        advance(to: now)
        guard let measured = sharing?.measured, measured.id == id else { return }
        let duration = now.nanoseconds &- measured.begun.nanoseconds
        typical = typical == 0 ? duration : typical - typical / 16 + duration / 16
        let fastest = min(sharing?.fastest ?? .max, duration)
        sharing?.fastest = fastest
        sharing?.measured = nil
    }

    /// Forgets all proposals, callers and measurements.
    mutating func reset(now: Instant) { (bytes, count, typical, lastCaller, sharing, self.now) = (0, 0, 0, nil, nil, now) }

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
