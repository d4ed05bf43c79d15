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
        "[options] {<revision> | --since <revision> | --since <time>}",
        "Puts back what a revision has changed",
        long: """
            Gives the keys that a revision has changed the values and leases that they had before it, and deletes those that it has
            created. "etcdctl history --prefix" finds the revision. If it is compacted, --from reads the old values from backups.

            --since and --until also take a time, such as '10m ago' or 2026-12-17T14:05:00Z. The cluster keeps no times, so this needs
            --from. The backups know them to the second.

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
              etcdctl undo --since '10m ago' --prefix /app/ --from /backup --dry-run
            """,
        flags: [
            Flag("prefix", nil, .string, "", "undo only the changes of keys with this prefix"),
            Flag("dry-run", nil, .bool, "", "show what would be done, and write nothing"),
            Flag("since", nil, .bool, "", "also undo all later revisions", takesArgument: true),
            Flag("until", nil, .string, "", "with --since: the last revision to undo, or a time (default: the latest)"),
            Flag("from", nil, .string, "", "a member's --backup-to, for times, and for revisions that are compacted"),
            Flag("history", nil, .string, "", "with --from: the history of this cluster, if the backups do not show it"),
            Flag("backup-key-file", nil, .string, "", "with --from: the key of encrypted backups"),
        ] + BackupStates.bucketFlags,
        group: "kv"
    ) { call in
        let (since, until) = try moments(call)
        let printer = try Context.printer(call)
        guard [.simple, .json].contains(printer.format) else { throw printer.unsupported() }
        do {
            let cluster = try await ClusterHistory(call, KeyInterval(prefix: Data(word: call.string("prefix"))))
            let (first, last): (Int64, Int64?) = try await revisions(since, until, cluster, call)
            guard last ?? first <= cluster.latest else {
                throw CommandExit(ExitCode.error, "revision \(last ?? first) is in the future: the cluster is at \(cluster.latest)")
            }
            let report = UndoReport(printer, revisions: first...(last ?? cluster.latest), isDryRun: call.bool("dry-run"))
            try await undo(cluster, report, isOpenEnded: last == nil, hasTime: since.isTime || until?.isTime == true, call)
        } catch let error as ClientError where error.matches(.permissionDenied) {
            throw failed(error).wrapped { "\($0). The user must be allowed to read all keys, or those of --prefix" }
        } catch {
            throw failed(error)
        }
    }

    /// - Returns: what to undo; `until` is nil for all up to the latest.
    private static func moments(_ call: Invocation) throws(CommandExit) -> (since: Moment, until: Moment?) {
        guard call.arguments.count == 1 else {
            throw badArguments("undo command needs one argument as revision, or --since with a time in quotes")
        }
        let since: Moment = try Moment(call.arguments[0], flag: "--since")
        if case .revision(...1) = since {
            throw badArguments("\(call.arguments[0].quoted) is not the revision of a change: those are numbers from 2 on")
        }
        // An empty variable in a script must not widen the command to all keys.
        if call.changed.contains("prefix"), call.string("prefix").isEmpty {
            throw badArguments("empty string is passed to --prefix option")
        }
        try BackupStates.checkFlags(call)
        let until: Moment? = call.changed.contains("until") ? try Moment(call.string("until"), flag: "--until") : nil
        if case .revision(let first) = since, case .revision(let last) = until, last < first {
            throw badArguments("--until \(last) is before revision \(first)")
        }
        if !call.bool("since") {
            if since.isTime { throw badArguments("a time needs --since, which undoes the changes of all clients from then on") }
            guard until ?? since == since else {
                throw badArguments("--until needs --since, which undoes all revisions from \(call.arguments[0]) to \(call.string("until"))")
            }
            return (since, since)
        }
        if since.isTime || until?.isTime == true, !call.changed.contains("from") {
            throw badArguments("a time needs --from with the directory of a member's --backup-to, because the cluster keeps no times")
        }
        return (since, until)
    }

    /// - Returns: the revisions to undo; `last` is nil for all up to the latest.
    private static func revisions(
        _ since: Moment, _ until: Moment?, _ cluster: ClusterHistory, _ call: Invocation
    ) async throws -> (first: Int64, last: Int64?) {
        func revision(_ moment: Moment, adding step: Int64) async throws -> Int64 {
            switch moment {
            case .revision(let revision): return revision
            case .time(let time, let text):
                let revision: Int64 = try await searching(cluster, call) {
                    try await $0.revision(at: time, text, name: call.string("history"))
                }
                Terminal.error("At \(timeText(time)), the cluster was at revision \(revision).\n")
                return revision + step
            }
        }
        let first: Int64 = try await revision(since, adding: 1)
        var last: Int64?
        if let until { last = try await revision(until, adding: 0) }
        if since.isTime || until?.isTime == true, first > last ?? cluster.latest {
            throw CommandExit(ExitCode.error, "no revision was written \(last == nil ? "since then" : "between --since and --until")")
        }
        return (first, last)
    }

    private static func searching<Value>(
        _ cluster: ClusterHistory, _ call: Invocation, _ body: (HistorySearch) async throws -> Value
    ) async throws -> Value {
        let start = ContinuousClock.now
        return try await Progress.showing({ "reading the backups, \(Progress.seconds(since: start))" }) {
            try await body(HistorySearch(backups: try await BackupStates.read(call), cluster: cluster))
        }
    }

    private static func undo(
        _ cluster: ClusterHistory, _ report: UndoReport, isOpenEnded: Bool, hasTime: Bool, _ call: Invocation
    ) async throws {
        let revisions = report.revisions
        let (before, after) = try await states(around: revisions, cluster, hasTime: hasTime, call)
        var scope = UndoScope()
        var comparison = StateComparison(before, after, in: cluster.interval)
        while let difference = try await comparison.next(1).first { scope.add(difference) }
        if scope.interval == nil, !call.bool("since") {
            let keys = call.changed.contains("prefix") ? "key with the prefix \(Data(word: call.string("prefix")).quoted)" : "key"
            throw CommandExit(ExitCode.error, "revision \(revisions.lowerBound) has changed no \(keys)")
        }
        report.begin(scope, isOpenEnded: isOpenEnded, hasTime: hasTime)
        var run = UndoRun(cluster, before: before, after: after, report: report)
        // A time such as '10m ago' would mean other revisions the next time.
        let until: [String] =
            hasTime
            ? ["--since=\(revisions.lowerBound) --until=\(revisions.upperBound) in place of its times"]
            : isOpenEnded ? ["--until=\(revisions.upperBound)"] : []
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
            throw exit.wrapped { "\($0). \(incomplete(adding: until + (isCompacted && !hasTime ? ["--from"] : [])))" }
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
        around revisions: ClosedRange<Int64>, _ cluster: ClusterHistory, hasTime: Bool, _ call: Invocation
    ) async throws -> (before: StoreState, after: StoreState) {
        let (old, new, path) = (revisions.lowerBound - 1, revisions.upperBound, call.string("from"))
        guard try await cluster.isCompacted(old) else {
            if !path.isEmpty, !hasTime { Terminal.error("The cluster still has revision \(old), so the backups are not read.\n") }
            return (cluster.state(at: old), cluster.state(at: new))
        }
        guard !path.isEmpty else {
            throw CommandExit(
                ExitCode.error,
                "the state before revision \(revisions.lowerBound) is compacted. --from reads it from the directory of a member's --backup-to"
            )
        }
        let wanted = try await cluster.isCompacted(new) ? [new, old] : [old]
        let states = try await searching(cluster, call) { try await $0.states(at: wanted, name: call.string("history")) }
        return wanted.count == 2 ? (states[1], states[0]) : (states[0], cluster.state(at: new))
    }
}
