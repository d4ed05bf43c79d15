// The counters and histograms of a member, for the `/metrics` page.

import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdMetrics
import EtcdReplica
import EtcdStateMachine
import FoundationEssentials

/// What the member counts for the `/metrics` page.
struct MemberMetrics: Sendable {
    // The histograms have etcd's buckets, so that etcd's dashboards and alerts can be used.
    var walBytes: UInt64 = 0
    private(set) var backendCommit = Histogram(start: 0.001, factor: 2, count: 14)
    var defragmentation = Histogram(start: 0.1, factor: 2, count: 13)
    private(set) var commitRebalance = Histogram(start: 0.001, factor: 2, count: 14)
    private(set) var commitSpill = Histogram(start: 0.001, factor: 2, count: 14)
    private(set) var commitWrite = Histogram(start: 0.001, factor: 2, count: 14)
    private(set) var backendSnapshot = Histogram(start: 0.01, factor: 2, count: 17)
    var hash = Histogram(start: 0.01, factor: 2, count: 15)
    var hashAtRevision = Histogram(start: 0.01, factor: 2, count: 15)
    var compactionPause = Histogram(start: 1, factor: 2, count: 13)
    var indexCompactionPause = Histogram(start: 0.5, factor: 2, count: 14)
    var compactionTotal = Histogram(start: 100, factor: 2, count: 14)
    var leaseTTL = Histogram(start: 1, factor: 2, count: 24)
    private(set) var watchControl = Histogram(start: 0.001, factor: 2, count: 14)
    private(set) var watchProgress = Histogram(start: 0.001, factor: 2, count: 14)
    var watchDelivery = Histogram(start: 0.001, factor: 2, count: 14)
    var watchDeliveryPerEvent = Histogram(start: 0.001, factor: 2, count: 14)
    var apply = HistogramFamily<AppliedRequest>(Histogram(start: 0.0001, factor: 2, count: 20))
    var requests = HistogramFamily<ServiceMetrics.Request>(Histogram(start: 0.001, factor: 2, count: 14))
    var ranges = HistogramFamily<Bool>(Histogram(start: 0.0001, factor: 2, count: 20))

    var roundTrips = HistogramFamily<MemberID>(Histogram(start: 0.0001, factor: 2, count: 16))
    var snapshotsSent = HistogramFamily<MemberID>(Histogram(start: 0.1, factor: 2, count: 10))
    var snapshotsReceived = HistogramFamily<MemberID>(Histogram(start: 0.1, factor: 2, count: 10))

    /// The number of batches of events that clients' event loops have passed to the member.
    private(set) var clientBatches: UInt64 = 0
    /// The number of events in all batches from clients' event loops.
    private(set) var clientEvents: UInt64 = 0
    /// The delays of Raft's ticks. A leader sends heartbeats at ticks, so a late tick delays the heartbeats.
    private(set) var tickDelay = Histogram(start: 0.001, factor: 2, count: 12)
    private var lastTick: Instant?
    var proposalsFailed: UInt64 = 0
    private(set) var slowApplies: UInt64 = 0
    var skippedEntries: UInt64 = 0
    var compactedAt: Double = 0
    var compactionBegun: Instant?
    var leasesExpired: UInt64 = 0
    var lateHeartbeats: UInt64 = 0
    private(set) var promotions: UInt64 = 0
    private(set) var slowReadIndexes: UInt64 = 0
    var pages: UInt64 = 0
    private(set) var puts: UInt64 = 0
    /// The operations of read-only transactions.
    private(set) var readOnlyTxns = OperationCounts()
    private(set) var rangesDone: UInt64 = 0
    private(set) var putBytes: UInt64 = 0
    private(set) var leasesGranted: UInt64 = 0
    private(set) var leasesRevoked: UInt64 = 0
    private(set) var leasesRenewed: UInt64 = 0
    private(set) var failedReadIndexes: UInt64 = 0
    private(set) var promotionFailures: [String: Double] = [:]
    let started = Date().timeIntervalSince1970

    /// Entries are counted as slow if applying them takes longer than this.
    var slowApplyNanoseconds: UInt64 = 100_000_000

    mutating func record(clientBatch events: Int) {
        clientBatches += 1
        clientEvents += UInt64(events)
    }

    /// Records the delay of a tick. If ticks were left out, it was due one interval after the last.
    mutating func recordTick(at now: Instant, due: Instant, interval: Duration) {
        let expected = min(now, due, (lastTick ?? now) + interval)
        tickDelay.observe(Double(now.nanoseconds - expected.nanoseconds) / 1e9)
        lastTick = now
    }

    mutating func record(_ measurements: MemberMeasurements) {
        leasesExpired += UInt64(measurements.expiredLeases)
        if !measurements.applied.isEmpty { record(measurements.applied) }
        if !measurements.changes.isEmpty { record(measurements.changes) }
        if let (nanoseconds, events) = measurements.watchDelivery {
            let took = Double(nanoseconds) / 1e9
            watchDelivery.observe(took)
            watchDeliveryPerEvent.observe(took / Double(events), times: events)
        }
        if let slice = measurements.compaction { record(slice) }
    }

    private mutating func record(_ slice: CompactionSlice) {
        let took = Double(slice.nanoseconds) / 1e6
        compactionPause.observe(took)
        indexCompactionPause.observe(took)
        guard slice.isLast, let begun = compactionBegun else { return }
        compactionTotal.observe(Double(MemberHost.now().nanoseconds &- begun.nanoseconds) / 1e6)
        compactedAt = Date().timeIntervalSince1970.rounded(.down)
        compactionBegun = nil
    }

    mutating func record(_ commit: CommitTimes) {
        backendCommit.observe(commit.total)
        commitRebalance.observe(commit.rebalance)
        commitSpill.observe(commit.spill)
        commitWrite.observe(commit.write)
    }

    /// Records the entries that the member has applied.
    mutating func record(_ applied: [(request: AppliedRequest, nanoseconds: UInt64)]) {
        for one in applied where one.nanoseconds > slowApplyNanoseconds { slowApplies += 1 }
        // Neighbouring entries are mostly of the same kind, and are then recorded together.
        var start = 0
        while start < applied.count {
            let request = applied[start].request
            var end = start + 1
            while end < applied.count, applied[end].request == request { end += 1 }
            let times = UInt64(end - start)
            // Changes of the cluster's configuration are not timed.
            if request.kind != nil { apply.observe(request, applied[start..<end]) { Double($0.nanoseconds) / 1e9 } }
            start = end
            guard request.succeeded else { continue }
            switch request.kind {
            case .leaseGrant: leasesGranted += times
            case .leaseRevoke: leasesRevoked += times
            default: break
            }
        }
    }

    mutating func record(_ changes: [StoreRevision]) {
        for revision in changes {
            for change in revision.changes where !change.isDelete {
                puts += 1
                putBytes += UInt64(change.key.count) + UInt64(change.valueBytes)
            }
        }
    }

    /// Records how long the database was pinned for sending a snapshot.
    mutating func recordSnapshot(seconds: Double) { backendSnapshot.observe(seconds) }

    mutating func record(_ metrics: ServiceMetrics) {
        for request in metrics.finished {
            requests.observe(request.request, Double(request.tookNanoseconds) / 1e9, times: request.times)
        }
        rangesDone += UInt64(metrics.ranges.count)
        readOnlyTxns.add(metrics.readOnlyTxns)
        if !metrics.ranges.isEmpty { ranges.observe(true, metrics.ranges) { Double($0) / 1e9 } }
        if !metrics.failedRanges.isEmpty { ranges.observe(false, metrics.failedRanges) { Double($0) / 1e9 } }
        for took in metrics.watchControls { watchControl.observe(Double(took) / 1e9) }
        for took in metrics.watchProgress { watchProgress.observe(Double(took) / 1e9) }
        for took in metrics.snapshots { backendSnapshot.observe(Double(took) / 1e9) }
        for slow in metrics.slowReads where slow.nanoseconds > slowApplyNanoseconds { slowApplies += 1 }
        promotions += metrics.promotions
        proposalsFailed += metrics.failedProposals
        slowReadIndexes += UInt64(metrics.readIndexDelays.count)
        leasesRenewed += metrics.keepAlives
        failedReadIndexes += metrics.failedReadIndexes
        for reason in metrics.promotionFailures { promotionFailures[reason, default: 0] += 1 }
        for ttl in metrics.grantedTTLs { leaseTTL.observe(Double(ttl)) }
    }
}
