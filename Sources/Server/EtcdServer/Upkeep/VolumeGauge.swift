// Measures the member's volumes several times a second, and purges the WAL while they are nearly full. It has a thread of its own,
// because a file system may hang.

import EtcdAdmission
import EtcdBBolt
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import EtcdWAL
import NIOCore
import Synchronization

final class VolumeGauge: Sendable {
    static let interval: TimeAmount = .milliseconds(250)

    /// Gets the room, and whether the WAL has more segments than it keeps on a nearly full volume.
    typealias Receiver = @Sendable (VolumeRoom?, _ hasOldSegments: Bool) -> Void

    private let configuration: ServerConfiguration
    private let logger: ServerLogger
    private let meter: DiskMeter
    private let measured: Receiver
    private let isAtWork: Flag = Flag()
    private let late: Mutex<(database: LateFreeSpace, log: LateFreeSpace)> = Mutex((LateFreeSpace(), LateFreeSpace()))
    private let thread: WorkerThreads<@Sendable () -> Void> = WorkerThreads(name: "etcd-volume", count: 1, isUrgent: true) { $0() }

    init(_ configuration: ServerConfiguration, _ logger: ServerLogger, _ meter: DiskMeter, measured: @escaping Receiver) {
        (self.configuration, self.logger, self.meter, self.measured) = (configuration, logger, meter, measured)
    }

    deinit { thread.stop() }

    /// Never blocks.
    func step(databaseBytes: UInt64) {
        guard isAtWork.take() else { return }
        thread.post { [self] in
            measure(databaseBytes: databaseBytes)
            isAtWork.clear()
        }
    }

    private func measure(databaseBytes: UInt64) {
        let (files, layout): (POSIXFileSystem, DataDirectory) = (POSIXFileSystem(), configuration.layout)
        let segmentBytes: Int = Int(WriteAheadLog.Options().segmentSizeBytes)
        let segments: [String] = ((try? files.list(layout.wal)) ?? []).filter { $0.hasSuffix(".wal") }
        // On a nearly full volume, the last segment grows with its writes.
        let lastBytes: UInt64 = segments.max().flatMap { try? files.status("\(layout.wal)/\($0)") }?.sizeBytes ?? 0
        let wholeSegments: Int = segments.dropLast().count + (WALDirectory.hasPreparedSegment(files, layout.wal) ? 1 : 0)
        // Measured after the WAL, so that a segment that is allocated in between does not count as free.
        let memoryBytes: Int = meter.memoryBytes.load(ordering: .relaxed)
        guard let disk = DiskSpace(layout.snapshots, of: layout, memoryBytes: memoryBytes) else { return measured(nil, false) }
        // A backup may still be reading the segment before the last one.
        let kept: Int = configuration.backup.isEnabled && configuration.raft.maxWALs != 1 ? 2 : 1
        let isShared: Bool = DiskSpace.isShared(layout.snapshots, layout.wal)
        let logDisk: DiskSpace? = isShared ? nil : DiskSpace(layout.wal, of: layout, memoryBytes: memoryBytes)
        // Listed again, because `LateFreeSpace` needs the sizes after the measurement.
        let (databaseFiles, logFiles): (Int, Int) = (DiskSpace.bytes(in: [layout.snapshots]), DiskSpace.bytes(in: [layout.wal]))
        let (freeBytes, logFreeBytes): (Int, Int) = late.withLock { late in
            (
                late.database.freeBytes(reported: Int(clamping: disk.usable), ownBytes: databaseFiles + (isShared ? logFiles : 0)),
                logDisk.map { late.log.freeBytes(reported: Int(clamping: $0.usable), ownBytes: logFiles) } ?? .max
            )
        }
        let room: VolumeRoom = VolumeRoom(
            freeBytes: freeBytes, totalBytes: Int(clamping: disk.total), logFreeBytes: isShared ? nil : logFreeBytes,
            databaseBytes: Int(clamping: databaseBytes),
            logBytes: wholeSegments * segmentBytes + min(segmentBytes, Int(clamping: lastBytes)),
            segmentBytes: segmentBytes, keptSegments: kept, needsSegment: meter.needsSegment.load(ordering: .relaxed),
            quotaBytes: Int(clamping: configuration.storage.effectiveQuotaBytes ?? 0),
            memoryBytes: memoryBytes < .max ? DiskSpace.bytesInMemory(layout) : 0)
        // With `--max-wals=0`, the operator wants all segments.
        let hasOldSegments: Bool = configuration.raft.maxWALs > 0 && segments.count > kept
        measured(room, hasOldSegments)
        guard room.isFilling, hasOldSegments else { return }
        // The housekeeper reports errors.
        let purged: [String]? = Housekeeper.purging.withLock { _ in
            try? MemberDirectory(layout, files).purge(.segments, kept: (0, kept), applied: 0)
        }
        for name in purged ?? [] { logger.info("purged", [.string("path", "\(layout.wal)/\(name)")]) }
    }
}

extension MemberHost {
    func startVolumeGauge() {
        let host: NIOLoopBound<MemberHost> = NIOLoopBound(self, eventLoop: eventLoop)
        let gauge = VolumeGauge(configuration, logger, threads.diskMeter) { [eventLoop] room, hasOldSegments in
            eventLoop.execute { host.value.post(.volumeMeasured(room, hasOldSegments: hasOldSegments)) }
        }
        gauge.step(databaseBytes: statistics.sizeBytes)
        schedule.every(VolumeGauge.interval) { [self] in
            threads.diskMeter.memoryBytes.store(state.memory.budget.fileBytesMax(storeBytes: state.storeBytes), ordering: .relaxed)
            gauge.step(databaseBytes: statistics.sizeBytes)
        }
        schedule.every(.seconds(2)) { [self] in
            guard let room = state.volume.own, room.isFilling, !statistics.isShrinking, !schedule.isScheduled(.shrinkingPause) else {
                return
            }
            threads.post([CommitRequest.shrinkForRoom(isFull: room.isFull)])
        }
    }
}
