// recover: creates a new cluster from the surviving members of a cluster that has lost its majority for good.
//
// The new cluster keeps all entries of the newest log, as if the survivors had elected that log's member as leader. The command
// copies a sound database that this log continues, applies the entries that the database lacks to the copy, and then creates the new
// data directory as `snapshot restore` does. It does not change the survivors' files, but may set the member's own aside.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMembership
import EtcdReplica
import EtcdServerConfiguration

enum RecoverCommand {
    static let command: Command = {
        let own = [
            Flag(
                "survivors", nil, .stringList, "",
                "The data directories of the remaining members, separated by commas (default with --config-file: the member's own)"),
            Flag("dry-run", nil, .bool, "", "Only print which log is the newest, and what would be lost"),
        ]
        var command = Command(
            "recover",
            "{--config-file {file} | --survivors {data dir},... --data-dir {output dir}} [options]",
            "Makes a new cluster from members that have lost their majority",
            example: """
                  # What would be kept, and what may be lost.
                  etcdutl recover --config-file=/etc/default/etcd --dry-run

                  # This stopped member, or read replica, becomes a cluster of one. Its old data are set aside.
                  etcdutl recover --config-file=/etc/default/etcd --bump-revision=1000000000 --mark-compacted

                  # The same with the newest log of two survivors.
                  etcdutl recover --config-file=/etc/default/etcd --survivors=/var/lib/etcd,/mnt/m2.etcd
                """,
            flags: own + SnapshotCommands.newClusterFlags
        ) { given in
            try exactly(0, given)
            try run(RestoreSite(given))
        }
        return command
    }()

    private static func run(_ site: RestoreSite) throws {
        let call: Invocation = site.call
        if site.settings == nil { try require(["survivors"], call) }
        let (format, bump): (OutputFormat, UInt64) = (try OutputFormat(call), try SnapshotCommands.bump(call))
        let own: DataDirectory? = site.settings?.layout
        let directories: [DataDirectory] = (call.changed.contains("survivors") ? call.list("survivors") : [own?.path ?? ""]).map { path in
            own.flatMap { $0.path == path || isSameFile($0.path, path) ? $0 : nil } ?? DataDirectory(path)
        }
        let replaced: DataDirectory? = directories.first { $0 == own && isSameFile($0.path, call.string("data-dir")) }
        let survivors: [Survivor] = try exitOnError { try directories.map { try Survivor($0, call) } }
        let (plan, state): (RecoveryPlan, RecoveredState) = try choose(survivors)
        Terminal.out(try text(plan, format))
        if plan.mayLoseWrites, bump == 0 {
            ConsoleLog.warn(
                "revisions go back if the lost members had later writes, and clients that have seen those then miss changes; "
                    + "--bump-revision=\(RevisionBump.usual) --mark-compacted prevents that", ["revision": .number(plan.revision)])
        }
        if call.bool("dry-run") { return }
        if let replaced { try checkReplacing(replaced, site) }
        let newest: SurvivorSummary = survivors[plan.newest].summary
        var restore: SnapshotRestore = try SnapshotRestore(
            site, source: state.databasePath, skipsHashCheck: true, bump: bump,
            state: RestoredCluster.state(ofLogOf: newest.clusterID, endingAt: newest.end.index, term: newest.end.term))
        (restore.replacesMember, restore.learners) = (replaced != nil, plan.members.filter(\.isLearner))
        // The survivors' locks keep their members from starting meanwhile.
        try withExtendedLifetime(survivors) {
            try restore.run(history: history(after: newest)) { database in try state.replay(onto: database) }
        }
        if case .simple = format { Terminal.out(restore.nextSteps) } else { Terminal.error(restore.nextSteps) }
    }

    private static func checkReplacing(_ own: DataDirectory, _ site: RestoreSite) throws(CommandExit) {
        if site.restoresOthers {
            throw failure(
                "without --initial-cluster-state=auto, all members are recovered from the same survivors. Nothing was written. Move "
                    + "\(own.path) away, copy it to every machine, and name it with --survivors there")
        }
        if let fixed = [own.member, own.snapshots, own.defaultWAL].first(where: disk.isLinkOrMountPoint) {
            throw failure("\(fixed) is a link or a mount point, which cannot be replaced. Nothing was written. Give another --data-dir")
        }
    }

    /// Lets the backups of the new cluster continue those of the old one.
    private static func history(after survivor: SurvivorSummary) -> HistoryNote? {
        do {
            return HistoryNote(continuing: try HistoryNote.read(in: DataDirectory(survivor.path), disk), at: survivor.end.index)
        } catch {
            ConsoleLog.warn("the backups of the new cluster will not continue those of the old one", ["error": .text("\(error)")])
            return nil
        }
    }

    private static func choose(_ survivors: [Survivor]) throws(CommandExit) -> (RecoveryPlan, RecoveredState) {
        var plan = try RecoveryPlan(survivors.map(\.summary))
        plan.compare(try differences(survivors))
        if !plan.hasUnreadableLog {
            for (log, database) in plan.candidates {
                guard let state = survivors[log].continuing(survivors[database]) else { continue }
                (plan.newest, plan.database) = (log, database)
                (plan.revision, plan.members) = try state.replay()
                return (plan, state)
            }
        }
        throw failure(plan.refusal { try? survivors[$0].continuing(survivors[$0])?.replay().revision })
    }

    /// Compares each pair of the databases that seem sound.
    private static func differences(_ survivors: [Survivor]) throws(CommandExit) -> [DatabaseDifference] {
        let readers = survivors.map { $0.summary.isUsable ? $0.database?.file.database.beginRead() : nil }
        var found: [DatabaseDifference] = []
        for second in readers.indices {
            for first in 0..<second {
                guard let left = readers[first], let right = readers[second],
                    let row = try exitOnError({ try left.firstDifference(from: right) })
                else { continue }
                found.append(DatabaseDifference(survivors: [first, second], row: row))
            }
        }
        return found
    }

    private static func text(_ plan: RecoveryPlan, _ format: OutputFormat) throws(CommandExit) -> String {
        switch format {
        case .simple: plan.text
        case .json: String(decoding: plan.json.encoded, as: UTF8.self) + "\n"
        default: throw CommandExit(ExitCode.badFeature, "\(format) not supported as output format")
        }
    }
}
