// Decides when to compact automatically, and up to which revision (`--auto-compaction-retention`). It has no clock:
// `MemberHost` calls `revisionToCompact` twice a second and proposes the compaction.

import EtcdBase
import EtcdGoCompatibility
import EtcdServerConfiguration
import EtcdServerLog

/// Followers record revisions too, so that a new leader can continue where the previous one stopped.
struct AutoCompactor {
    private let mode: AutoCompaction
    private var samples: [(at: Instant, revision: Int64)] = []
    private var nextSample: Instant
    /// The earliest time of the next compaction.
    private var due: Instant
    private var lastCompacted: Int64 = 0

    /// How often the revision is recorded between two compactions, as in etcd.
    private static let samplesPerInterval: Int64 = 10
    /// The longest time between two compactions in periodic mode, as in etcd.
    private static let intervalMax = Duration.seconds(3600)
    private static let revisionModeInterval = Duration.seconds(300)

    init?(_ mode: AutoCompaction, now: Instant) {
        self.mode = mode
        nextSample = now
        switch mode {
        case .off: return nil
        case .periodic(let retention): due = now + retention.duration
        case .revisions: due = now + Self.revisionModeInterval
        }
    }

    /// The time between two compactions after the first one.
    private func interval(_ retention: Duration) -> Duration { min(retention, Self.intervalMax) }

    /// Returns the revision up to which to compact now, or nil.
    /// - Parameter leads: whether this member is the leader. Only the leader compacts.
    mutating func revisionToCompact(now: Instant, current: Int64, leads: Bool) -> Int64? {
        switch mode {
        case .off: return nil
        case .revisions(let count):
            guard now >= due else { return nil }
            due = now + Self.revisionModeInterval
            let revision = current - count
            guard leads, revision > 0, revision != lastCompacted else { return nil }
            return revision
        case .periodic(let retention):
            let span = retention.duration
            guard now >= nextSample else { return nil }
            let step = Duration.nanoseconds(interval(span).wholeNanoseconds / Self.samplesPerInterval)
            nextSample = now + step
            samples.append((now, current))
            // Of the samples that are older than the retention, only the newest is needed.
            guard let index = samples.lastIndex(where: { now - $0.at >= span }) else { return nil }
            samples.removeFirst(index)
            // If nothing has changed since the last compaction, `due` stays in the past, and the next sample is checked again.
            // The same happens after a failed compaction.
            guard now >= due, leads, samples[0].revision != lastCompacted else { return nil }
            return samples[0].revision
        }
    }

    /// Called when the store has been compacted up to `revision`, by this member or by a client.
    mutating func compacted(_ revision: Int64, now: Instant) {
        lastCompacted = revision
        if case .periodic(let retention) = mode { due = now + interval(retention.duration) }
    }

    /// `periodic` or `revision`, as the log lines name it.
    var name: String {
        if case .revisions = mode { "revision" } else { "periodic" }
    }
}
