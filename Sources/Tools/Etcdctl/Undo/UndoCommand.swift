// The command undo: puts back what revisions have changed, in a running cluster.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

enum UndoCommand {
    static let command = Command(
        "undo",
        "[options] <revision>",
        "Puts back what a revision has changed",
        long: """
            Gives the keys that a revision has changed the values and leases that they had before it, and deletes those that it has
            created. "etcdctl history --prefix" finds the revision. If it is compacted, --from reads the old values from backups.

            A key is left as it is if it was changed or deleted later, or if its old lease has ended. Such keys are listed, and the
            exit code is then 1.

            The keys are written in many transactions, so clients can see a part of them. An interrupted command can be repeated.
            With --since, it first prints the last revision that it takes: give that to the repeated command as --until.
            """,
        example: """
              etcdctl undo --since 8 --prefix greeting --dry-run
              etcdctl undo --since 8 --prefix greeting
              etcdctl undo 8
              etcdctl undo 8 --from /backup
            """,
        flags: [
            Flag("prefix", nil, .string, "", "undo only the changes of keys with this prefix"),
            Flag("dry-run", nil, .bool, "", "show what would be done, and write nothing"),
            Flag("since", nil, .bool, "", "also undo all later revisions"),
            Flag("until", nil, .int, "0", "with --since: the last revision to undo (default: the latest)"),
            Flag("from", nil, .string, "", "the directory of a member's --backup-to, for revisions that are compacted"),
            Flag("history", nil, .string, "", "with --from: the history of this cluster, if the backups do not show it"),
            Flag("backup-key-file", nil, .string, "", "with --from: the key of encrypted backups"),
        ],
        group: "kv"
    ) { call in
        let (first, last) = try revisions(call)
        let printer = try Context.printer(call)
        guard [.simple, .json].contains(printer.format) else { throw printer.unsupported() }
        do {
            let cluster = try await ClusterHistory(call, KeyInterval(prefix: Data(word: call.string("prefix"))))
            guard last ?? first <= cluster.latest else {
                throw CommandExit(ExitCode.error, "revision \(last ?? first) is in the future: the cluster is at \(cluster.latest)")
            }
            let report = UndoReport(printer, revisions: first...(last ?? cluster.latest), isDryRun: call.bool("dry-run"))
            try await undo(cluster, report, isOpenEnded: last == nil, call)
        } catch let error as ClientError where error.matches(.permissionDenied) {
            throw failed(error).wrapped { "\($0). The user must be allowed to read all keys, or those of --prefix" }
        } catch {
            throw failed(error)
        }
    }

    /// - Returns: the revisions to undo; `last` is nil for all up to the latest.
    private static func revisions(_ call: Invocation) throws(CommandExit) -> (first: Int64, last: Int64?) {
        guard call.arguments.count == 1 else { throw badArguments("undo command needs one argument as revision") }
        guard let first = Int64(call.arguments[0]), first > 1 else {
            throw badArguments("\(call.arguments[0].quoted) is not the revision of a change: those are numbers from 2 on")
        }
        // An empty variable in a script must not widen the command to all keys.
        for name in ["prefix", "from", "history"] where call.changed.contains(name) && call.string(name).isEmpty {
            throw badArguments("empty string is passed to --\(name) option")
        }
        for name in ["history", "backup-key-file"] where call.changed.contains(name) && !call.changed.contains("from") {
            throw badArguments("--\(name) needs --from")
        }
        guard call.changed.contains("until") else { return (first, call.bool("since") ? nil : first) }
        let last = call.int("until")
        guard last >= first else { throw badArguments("--until \(last) is before revision \(first)") }
        guard call.bool("since") || last == first else {
            throw badArguments("--until needs --since, which undoes all revisions from \(first) to \(last)")
        }
        return (first, last)
    }

    private static func undo(_ cluster: ClusterHistory, _ report: UndoReport, isOpenEnded: Bool, _ call: Invocation) async throws {
        let revisions = report.revisions
        let (before, after) = try await states(around: revisions, cluster, call)
        var scope = UndoScope()
        var comparison = StateComparison(before, after, in: cluster.interval)
        while let difference = try await comparison.next(1).first { scope.add(difference) }
        if scope.interval == nil, !call.bool("since") {
            let keys = call.changed.contains("prefix") ? "key with the prefix \(Data(word: call.string("prefix")).quoted)" : "key"
            throw CommandExit(ExitCode.error, "revision \(revisions.lowerBound) has changed no \(keys)")
        }
        report.begin(scope, isOpenEnded: isOpenEnded)
        var run = UndoRun(cluster, before: before, after: after, report: report)
        let until = isOpenEnded ? ["--until=\(revisions.upperBound)"] : []
        let interruption = Interruption(exitCode: ExitCode.interrupted) { [isDryRun = report.isDryRun] in
            if !isDryRun { Terminal.error("\nError: interrupted. \(incomplete(adding: until))\n") }
        }
        defer { interruption.end() }
        do {
            if let interval = scope.interval { try await run.run(in: interval) }
        } catch {
            let exit = failed(error)
            run.report.end(written: run.written, error: exit.message)
            let isCompacted = (error as? ClientError)?.matches(.compacted) == true
            throw exit.wrapped { "\($0). \(incomplete(adding: until + (isCompacted ? ["--from"] : [])))" }
        }
        run.report.end(written: run.written, error: nil)
        if run.report.left > 0 {
            throw CommandExit(ExitCode.error, "\(run.report.left) of the keys \(report.isDryRun ? "would be" : "were") left as they are")
        }
    }

    private static func incomplete(adding flags: [String]) -> String {
        "The undo is incomplete: repeat the command" + (flags.isEmpty ? "" : " with " + flags.joined(separator: " and "))
    }

    /// The states before and after the revisions. Each comes from the cluster, unless it is compacted.
    private static func states(
        around revisions: ClosedRange<Int64>, _ cluster: ClusterHistory, _ call: Invocation
    ) async throws -> (before: StoreState, after: StoreState) {
        let (old, new, path) = (revisions.lowerBound - 1, revisions.upperBound, call.string("from"))
        guard try await cluster.isCompacted(old) else {
            if !path.isEmpty { Terminal.error("The cluster still has revision \(old), so the backups are not read.\n") }
            return (cluster.state(at: old), cluster.state(at: new))
        }
        guard !path.isEmpty else {
            throw CommandExit(
                ExitCode.error,
                "the state before revision \(revisions.lowerBound) is compacted. --from reads it from the directory of a member's --backup-to"
            )
        }
        let wanted = try await cluster.isCompacted(new) ? [new, old] : [old]
        let start = ContinuousClock.now
        let states = try await Progress.showing({ "reading the backups, \(Progress.seconds(since: start))" }) {
            let keyPath = call.string("backup-key-file")
            let backups = try await onThread { Result { try BackupStates(path: path, keyPath: keyPath) } }.get()
            return try await HistorySearch(backups: backups, cluster: cluster).states(at: wanted, name: call.string("history"))
        }
        return wanted.count == 2 ? (states[1], states[0]) : (states[0], cluster.state(at: new))
    }
}
