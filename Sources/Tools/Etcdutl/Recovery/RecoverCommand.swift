// recover: creates a new cluster from the surviving members of a cluster that has lost its majority for good.
//
// The new cluster keeps all entries of the newest log, as if the survivors had elected that log's member as leader. The command
// copies a sound database that this log continues, applies the entries that the database lacks to the copy, and then creates the new
// data directory as `snapshot restore` does. It does not change the survivors' files.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO

enum RecoverCommand {
    static let command: Command = {
        let own = [
            Flag("survivors", nil, .stringList, "", "Required. The data directories of the remaining members, separated by commas"),
            Flag("dry-run", nil, .bool, "", "Only print which log is the newest, and what would be lost"),
        ]
        var command = Command(
            "recover",
            "--survivors {data dir},... --data-dir {output dir} [options]",
            "Makes a new cluster from members that have lost their majority",
            flags: own + SnapshotCommands.newClusterFlags
        ) { call in
            try exactly(0, call)
            try require(["survivors"], call)
            let format = try OutputFormat(call)
            let bump = try SnapshotCommands.bump(call)
            let survivors = try exitOnError { try call.list("survivors").map { try Survivor($0, call) } }
            let (plan, state) = try choose(survivors)
            Terminal.out(try text(plan, format))
            if call.bool("dry-run") { return }
            let history = history(after: survivors[plan.newest].summary)
            // With the old IDs, a lost member that returns would overwrite the new cluster's log with its longer one.
            let newest = survivors[plan.newest].summary
            let restore = try SnapshotRestore(
                call, source: state.databasePath, skipsHashCheck: true, bump: bump,
                state: "/\(hexadecimal(newest.clusterID))/\(newest.end.term)/\(newest.end.index)")
            try restore.run(history: history) { database in try state.replay(onto: database) }
        }
        return command
    }()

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
