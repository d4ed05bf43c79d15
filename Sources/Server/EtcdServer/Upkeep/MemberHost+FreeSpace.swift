// When the host asks for compactions, and for a smaller database file.

import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdGoCompatibility
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdStateMachine
import NIOCore

extension MemberHost {
    /// How long the database keeps its free space after it could not return it. Usually the disk is full.
    static let shrinkingPause: Duration = .seconds(600)

    func compactOnSchedule(_ now: Instant) {
        let leads = state.lessor.isPrimary
        guard let name = compactor?.name,
            let revision = compactor?.revisionToCompact(now: now, current: view.latestRevision, leads: leads)
        else { return }
        log.writeAutoCompaction(name, revision: revision)
        propose(.compaction(CompactionRequest(revision: revision))) { [weak self] outcome in
            guard let self else { return }
            switch outcome {
            // `compacted` means that another request has already compacted this revision.
            case .success, .failure(.compacted):
                compactor?.compacted(revision, now: Self.now())
                log.writeAutoCompaction(name, revision: revision, took: Self.now() - now)
            case .failure(let error): log.writeAutoCompaction(name, revision: revision, failure: error)
            }
        }
    }

    /// Schedules the next slice of a running compaction. Without a compaction there is no timer that wakes the event loop.
    func scheduleCompactionSlice() {
        guard state.replica.isCompacting, condition.allows(.compact), !lifecycle.isStopping else { return }
        // The event loop handles other events between two slices.
        schedule.add(.compactionSlice, .after(TimeAmount(configuration.storage.compactionSleepInterval))) { self.compactionSlice() }
    }

    private func compactionSlice() {
        guard state.replica.isCompacting, !lifecycle.isStopping else { return }
        if metrics.compactionBegun == nil { metrics.compactionBegun = Self.now() }
        iterate(.compactionSlice)
    }

    /// Returns free space of the database to the file system, unless that has failed a short time ago.
    func shrinkDatabase() {
        if !schedule.isScheduled(.shrinkingPause) { threads.post([CommitRequest.shrink]) }
    }

    func pauseShrinking() { schedule.add(.shrinkingPause, .after(TimeAmount(Self.shrinkingPause))) {} }

    /// Defragments the database if at least `--bootstrap-defrag-threshold-megabytes` of it are free. The member serves clients
    /// meanwhile.
    func defragmentAtStart() {
        let (threshold, overflow) = configuration.storage.bootstrapDefragThresholdMegabytes
            .multipliedReportingOverflow(by: 1 << 20)
        guard threshold > 0 else { return }
        let free = statistics.sizeBytes - min(statistics.sizeBytes, statistics.sizeInUseBytes)
        if overflow || free < threshold {
            return log.writeDefragmentationSkipped(thresholdBytes: overflow ? .max : threshold)
        }
        iterate(.defragment)
    }
}
