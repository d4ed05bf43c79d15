// Periodic cleaning: deletes old WAL segments and snapshots, returns free memory to the system, and counts open files. It has a
// thread of its own, because deleting a segment of 64 MB takes a file system ten milliseconds or more, and the first step after a
// high load deletes many.

import EtcdBase
import EtcdFileIO
import EtcdListener
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import EtcdWAL
import NIOCore

/// Confined to the member's event loop, except for the thread that it starts.
final class Housekeeper {
    /// Databases received from a leader are not among these files, because several may wait to be installed, for example during a
    /// defragmentation. `removeUnusedDatabases` deletes those that can no longer be installed.
    let purges: [FilePurge]
    private let snapshots: SnapshotFiles
    private let logger: ServerLogger
    private let isAtWork = Flag()
    private var steps: (count: Int, requests: UInt64) = (0, 0)

    init(_ configuration: ServerConfiguration, _ logger: ServerLogger) {
        let raft = configuration.raft
        let snapshots = configuration.snapshotDirectory
        purges = [
            (snapshots, ".snap", raft.maxSnapshots, false), (configuration.effectiveWALDirectory, ".wal", raft.maxWALs, true),
        ].filter { $0.2 > 0 }.map { directory, suffix, keep, locks in
            FilePurge(directory: directory, suffix: suffix, keep: Int(clamping: keep), respectsLocks: locks)
        }
        self.snapshots = SnapshotFiles(POSIXFileSystem(), directory: snapshots)
        self.logger = logger
    }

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
        startThread(named: "etcd-keeper") { [purges, snapshots, logger, isAtWork] in
            if purgesFiles {
                for purge in purges { Self.run(purge, logger) }
                Self.removeUnusedDatabases(snapshots, applied: applied, logger)
            }
            if countsFiles, let used = OpenFiles.count, let limit = DescriptorBudget.processLimit {
                OpenFiles.warnIfNearLimit(used: used, limit: limit, logger)
            }
            FreeMemory.giveBack(isIdle: isIdle)
            isAtWork.clear()
        }
    }

    /// Removes databases that were received from a leader and never installed, because the member had all their entries by then.
    static func removeUnusedDatabases(_ snapshots: SnapshotFiles, applied: LogIndex, _ logger: ServerLogger) {
        do throws(FileError) {
            for name in try snapshots.removeDatabases(before: applied) {
                logger.info("found orphaned .snap.db file; deleting", [.string("path", name)])
            }
        } catch {
            logger.warn("failed to purge files", [.string("dir", snapshots.directory), .error(error.description)])
        }
    }

    private static func run(_ purge: FilePurge, _ logger: ServerLogger) {
        do throws(FileError) {
            for name in try purge.step(POSIXFileSystem()).removed {
                logger.info("purged", [.string("path", "\(purge.directory)/\(name)")])
            }
        } catch {
            logger.warn("failed to purge files", [.string("dir", purge.directory), .error(error.description)])
        }
    }
}
