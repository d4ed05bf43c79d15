// Log lines about the reading of a data directory, with etcd's texts where etcd has them.

import EtcdBase
import EtcdReplica
import EtcdServerLog

extension ServerLogger {
    func writeBootstrapped() { info("bootstrap successfully") }

    /// - Parameter elapsed: the time since the bootstrap began.
    func write(_ event: BootstrapEvent, elapsed: Duration) {
        switch event {
        case .openedBackend(let path):
            info("opened backend db", [.string("path", path), .duration("took", elapsed)])
        case .restoredConsistentIndex(let index):
            info("restore consistentIndex", [.uint("index", index)])
            for part in ["cluster", "storage", "raft"] { info("bootstrapping \(part)") }
        case .distrustedDatabase(let path):
            warn(
                "the database is ahead of the log, and has no checksum; set it aside, to take the voters' data",
                [.string("old-database", path)])
        case .keptDatabase(let path): write(keptDatabase: path)
        case .rebuildingDatabase(let path):
            warn("the database is missing, and is built again from the log", [.string("path", path)])
        case .startingLocalMember(let member, let cluster):
            info(
                "starting local member",
                [.string("local-member-id", hexadecimal(member)), .string("cluster-id", hexadecimal(cluster))])
        case .restartingLocalMember(let member, let cluster, let commit):
            info(
                "restarting local member",
                [
                    .string("cluster-id", hexadecimal(cluster)), .string("local-member-id", hexadecimal(member)),
                    .uint("commit-index", commit),
                ])
        case .forcingRestart(let member, let cluster, let walCommit, let commit):
            info(
                "forcing restart member",
                [
                    .string("cluster-id", hexadecimal(cluster)), .string("local-member-id", hexadecimal(member)),
                    .uint("wal-commit-index", walCommit), .uint("commit-index", commit),
                ])
        case .forcedUncommitted(let kept, let dropped):
            warn(
                "the log ends with entries that may not have been committed; those that are kept may include writes that had timed out",
                [.int("kept-entries", kept), .int("dropped-entries", dropped)])
        case .recovered(let lost, let commit):
            warn(
                "removed the lost voter without a quorum, and kept the whole log",
                [.strings("removed-member-ids", lost.sorted().map { hexadecimal($0) }), .uint("commit-index", commit)])
        case .notRecovered(let lost):
            warn(
                "--recover-without has no effect, because it names no other voter, or leaves a majority; if that is lost, too, use "
                    + "etcdutl recover",
                [.strings("member-ids", lost.sorted().map { hexadecimal($0) })])
        case .databaseAheadOfLog(let applied, _, let logEnd):
            warn(
                "the WAL lacks entries that the database has applied: the disk lost them, or the directory was copied from a "
                    + "running member; going on from the database, as from a snapshot",
                [.uint("applied-index", applied), .uint("wal-last-index", logEnd)])
        case .membershipCorrected(let correction): write(correction)
        case .logInDoubt(let cause):
            warn("the log may lack entries that this member has acknowledged; starting without them", [.error(cause)])
        case .repairedLog(let reason): info("repaired WAL", [.error(reason)])
        case .logNotCopied: warn("cut off the end of the WAL without a copy, because the disk is full")
        case .restoredKeyIndex(let path, let isComplete):
            let source = isComplete ? "without reading the database" : "and read only newer rows of the database"
            info("restored the key index \(source)", [.string("path", path)])
        case .ignoredKeyIndex(let path):
            warn("the stored key index is damaged or incomplete, so the whole database is read", [.string("path", path)])
        case .storeRestored(let revision):
            info("kvstore restored", [.int("current-rev", revision)])
        case .keptStaging(let path):
            warn(
                "the folder of restores has other files; move it away, or a start after a loss of the data will wait for a restore",
                [.string("path", path)])
        case .removedTemporary(let name): warn("removed a file of an interrupted write", [.string("path", name)])
        }
    }
}
