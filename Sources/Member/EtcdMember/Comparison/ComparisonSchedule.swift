// When a member compares its data with those of the voters.

import EtcdBase

struct ComparisonSchedule: Sendable {
    /// While there is a doubt, comparisons are repeated. A new one starts a comparison at once.
    enum Doubt: Sendable, Hashable {
        case unconfirmed, differs, corruptAlarm
        case skipped(LogIndex)
        /// An alarm could end.
        case staleAlarm
    }

    private static let pauseMax: Duration = .seconds(300)
    /// Frequent compactions share a comparison.
    private static let compactionDelay: Duration = .seconds(5)

    private let interval: Duration
    private var pause: RetryPause = RetryPause(.seconds(1)...pauseMax)
    /// Nil while a comparison runs, unless another one has to follow.
    private var next: Instant?
    /// When the newest keys have to be compared again, whatever that costs.
    private var nextFull: Instant
    private var connected: Set<MemberID> = []
    private(set) var doubts: Set<Doubt> = []

    init(interval: Duration, now: Instant) {
        self.interval = interval
        (next, nextFull) = (now, now)
    }

    /// - Parameter connected: the voters. One that returns may settle a doubt.
    mutating func update(_ doubts: Set<Doubt>, connected: Set<MemberID>, now: Instant) {
        if !doubts.isSubset(of: self.doubts) || !doubts.isEmpty && !connected.isSubset(of: self.connected) { hurry(now: now) }
        (self.doubts, self.connected) = (doubts, connected)
    }

    mutating func hurry(now: Instant) {
        pause.succeeded()
        next = now
    }

    mutating func compacted(now: Instant) { plan(now + Self.compactionDelay) }

    /// Whether a compaction is the only reason to compare.
    func isOnlyForCompaction(now: Instant) -> Bool { doubts.isEmpty && now < nextFull }

    func isDue(now: Instant) -> Bool { next.map { now >= $0 } ?? false }

    /// Whether a comparison begins now. If so, `ended` must follow.
    mutating func begin(now: Instant) -> Bool {
        guard isDue(now: now) else { return false }
        next = nil
        return true
    }

    /// - Parameters:
    ///   - isSettled: whether a majority has agreed, and no doubt is left.
    ///   - isFull: whether the newest keys were compared.
    mutating func ended(isSettled: Bool, isFull: Bool, now: Instant) {
        guard isSettled else { return plan(now + pause.failed()) }
        pause.succeeded()
        if isFull { nextFull = now + interval }
        plan(nextFull)
    }

    private mutating func plan(_ time: Instant) { next = min(next ?? time, time) }
}
