// Periodic cleaning: deletes old WAL segments and snapshots, returns free memory to the system, counts open files, and reads the
// limits of memory and processors again. It has a thread of its own, because deleting a segment of 64 MB takes a file system ten
// milliseconds or more, and the first step after a high load deletes many.

import EtcdAdmission
import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdListener
import EtcdProfiling
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import Glibc
import NIOCore
import Synchronization

/// Confined to the member's event loop, except for its thread.
final class Housekeeper {
    private let files: MemberDirectory
    private let kept: (snapshots: Int, segments: Int)
    private let logger: ServerLogger
    private let readLimits: @Sendable () -> MemoryBudget
    private let isAtWork = Flag()
    private let isWatchingMemory: Flag = Flag()
    private let measured: MeasuredMemory = MeasuredMemory()
    private var watchedIndex: LogIndex = 0
    /// It stays, because a full limit of tasks would allow no new one.
    private let thread: WorkerThreads<@Sendable () -> Void> = WorkerThreads(name: "etcd-keeper", count: 1, isUrgent: true) { $0() }
    private var steps: (count: Int, requests: UInt64) = (0, 0)

    /// - Parameter foundLimits: called on the housekeeper's thread after each step.
    init(
        _ configuration: ServerConfiguration, _ logger: ServerLogger,
        foundLimits: @escaping @Sendable (MemoryBudget, _ processors: Int) -> Void
    ) {
        readLimits = {
            var hasFailed = false
            func read(_ path: String) throws -> [UInt8] {
                do throws(FileError) {
                    return try POSIXFileSystem().read(path)
                } catch {
                    if [EMFILE, ENFILE, ENOMEM].contains(error.number) { hasFailed = true }
                    throw error
                }
            }
            let budget: MemoryBudget = configuration.memoryBudget(read)
            let processors: Int = Processors.count(read)
            // A process without free descriptors still has its limits.
            if !hasFailed { foundLimits(budget, processors) }
            return budget
        }
        files = MemberDirectory(configuration.layout, POSIXFileSystem())
        kept = (Int(clamping: configuration.raft.maxSnapshots), Int(clamping: configuration.raft.maxWALs))
        self.logger = logger
    }

    deinit { thread.stop() }

    /// `VolumeGauge` purges, too, and a file that it has just deleted would cause a warning here.
    static let purging: Mutex<Void> = Mutex(())
    /// The time between two cleaning steps.
    static let interval = TimeAmount.seconds(5)
    /// Files are purged in every sixth cleaning step, that is every half minute, as in etcd.
    private static let stepsBetweenPurges = 6
    /// Open files are counted at the first cleaning step and then every ten minutes, as in etcd.
    private static let stepsBetweenCounts = 120
    /// The member counts as idle if it had fewer requests than this since the last cleaning step.
    private static let idleRequestsMax: UInt64 = 50

    /// Begins a cleaning step, unless one is running. Never blocks. Called on the member's event loop.
    /// - Parameters:
    ///   - requests: the number of requests since the start.
    ///   - applied: the last applied index.
    func step(requests: UInt64, applied: LogIndex) {
        steps.count += 1
        let isIdle = requests &- steps.requests < Self.idleRequestsMax
        steps.requests = requests
        let purgesFiles = steps.count % Self.stepsBetweenPurges == 0
        let countsFiles = steps.count % Self.stepsBetweenCounts == 1
        guard isAtWork.take() else { return }
        thread.post { [files, kept, logger, isAtWork, readLimits, measured] in
            if purgesFiles { Self.purging.withLock { _ in Self.purge(files, kept: kept, applied: applied, logger) } }
            if countsFiles, let used = OpenFiles.count, let limit = DescriptorBudget.processLimit {
                OpenFiles.warnIfNearLimit(used: used, limit: limit, logger)
            }
            let budget: MemoryBudget = readLimits()
            FreeMemory.giveBack(isIdle: isIdle, memoryBytes: budget.sizingBytes)
            if budget.isLimited { measured.update() }
            isAtWork.clear()
        }
    }

    /// Never blocks. Called on the member's event loop, with each tick.
    /// - Parameter applied: the last applied index. Without writes and a compaction, the next cleaning step is early enough.
    func watchMemory(_ budget: MemoryBudget, applied: LogIndex, isCompacting: Bool) {
        guard let limit = budget.limitBytes, exchange(&watchedIndex, with: applied) != applied || isCompacting, isWatchingMemory.take()
        else { return }
        thread.post { [isWatchingMemory, measured] in
            if FreeMemory.isShort(ownBytes: measured.update(), limitBytes: limit) {
                FreeMemory.giveBack(isIdle: false, memoryBytes: min(limit, FreeMemory.shortBytes))
                measured.update()
            }
            isWatchingMemory.clear()
        }
    }

    /// The process's anonymous memory at the last measurement; 0 before the first.
    var ownBytes: Int { measured.bytes.load(ordering: .relaxed) }

    static func purge(_ files: MemberDirectory, kept: (snapshots: Int, segments: Int), applied: LogIndex, _ logger: ServerLogger) {
        for surplus in MemberDirectory.Surplus.allCases {
            let directory = surplus == .segments ? files.layout.wal : files.layout.snapshots
            let (message, prefix) = surplus == .databases ? ("found orphaned .snap.db file; deleting", "") : ("purged", directory + "/")
            do throws(FileError) {
                for name in try files.purge(surplus, kept: kept, applied: applied) {
                    logger.info(message, [.string("path", prefix + name)])
                }
            } catch {
                logger.warn("failed to purge files", [.string("dir", directory), .error(error.description)])
            }
        }
    }
}

private final class MeasuredMemory: Sendable {
    let bytes: Atomic<Int> = Atomic(0)

    @discardableResult
    func update() -> Int {
        let own: Int = Int(clamping: ProcessMemory.own() ?? 0)
        bytes.store(own, ordering: .relaxed)
        return own
    }
}
