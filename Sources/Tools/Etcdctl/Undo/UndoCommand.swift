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
            Reverts the changes of a revision. Changed and deleted keys get their previous values and leases back, and created keys are
            deleted. "etcdctl history --prefix" finds the revision. If the revision is compacted, --from reads the old values from
            backups, or from a snapshot file that contains the previous revision. If the compaction hides which revision has
            changed a key, nothing is written, and the error names the --since and --until that undo the whole period.

            --since and --until also take a time, such as '10m ago' or 2026-12-17T14:05:00Z. The cluster keeps no times, so this needs
            --from. The backups know them to the second.

            A key is left as it is if it was changed or deleted later, or if its old lease has ended. Such keys are listed, and the
            exit code is then 1.

            The keys are written in the order of their creation and in many transactions, so clients can see a part of them.
            An interrupted command can be repeated. With --since, it first prints the last revision that it takes: give that
            to the repeated command as --until.
            """,
        example: """
              etcdctl undo --since 8 --prefix greeting --dry-run
              etcdctl undo --since 8 --prefix greeting
              etcdctl undo 8
              etcdctl undo 8 --from /backup
              etcdctl undo --since '10m ago' --prefix /app/ --from /backup --dry-run
            """,
        flags: KeySelection.flags + [
            Flag("dry-run", nil, .bool, "", "show what would be done, and write nothing"),
            Flag("since", nil, .bool, "", "also undo all later revisions", takesArgument: true),
            Flag("until", nil, .string, "", "with --since: the last revision to undo, or a time (default: the latest)"),
            Flag(
                "from", nil, .string, "",
                "for compacted revisions: a snapshot file, a data directory, or a --backup-to (needed for times)"),
            KeySource.walFlag,
            Flag("history", nil, .string, "", "with --from: the history of this cluster, if the backups do not show it"),
            Flag("backup-key-file", nil, .string, "", "with --from: the key of encrypted backups"),
        ] + BackupStates.bucketFlags,
        group: "kv"
    ) { call in
        let (since, until) = try moments(call)
        let printer = try Context.printer(call)
        guard [.simple, .json].contains(printer.format) else { throw printer.unsupported() }
        do {
            let cluster = try await ClusterHistory(call, try KeySelection(call))
            let (first, last): (Int64, Int64?) = try await revisions(since, until, cluster, call)
            guard last ?? first <= cluster.latest else {
                throw CommandExit(ExitCode.error, "revision \(last ?? first) is in the future: the cluster is at \(cluster.latest)")
            }
            let writer = KeyWriter(cluster, WriteReport(printer, call))
            try await undo(
                first...(last ?? cluster.latest), writer, isOpenEnded: last == nil, hasTime: since.isTime || until?.isTime == true, call)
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
                let revision: Int64 = try await HistorySearch.run(cluster, call) {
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

    /// - Parameters:
    ///   - isOpenEnded: whether the same command would take more revisions the next time.
    ///   - hasTime: whether the revisions were given as times.
    private static func undo(
        _ revisions: ClosedRange<Int64>, _ writer: consuming KeyWriter, isOpenEnded: Bool, hasTime: Bool, _ call: Invocation
    ) async throws {
        let (first, last, selection) = (revisions.lowerBound, revisions.upperBound, writer.cluster.selection)
        let states = try await UndoStates(around: revisions, writer.cluster, hasTime: hasTime, call)
        for warning in try await UnselectedObjects(selection, in: states.before).warnings { writer.report.warn(warning) }
        try await writer.checkNamespaces(
            advice: "Use --since with the revision that has begun the deletion: \"etcdctl history\" of the Namespace's key shows it"
        ) { try await states.before.pairs([$0])[0].map { Bytes($0.value) } }
        let differences = try await states.differences(in: selection)
        if differences.isEmpty, !call.bool("since") {
            throw CommandExit(ExitCode.error, "revision \(first) has changed no key" + (selection.isEverything ? "" : " that is selected"))
        }
        let compacted = try await CompactedDeletions(among: differences, states, writer.cluster)
        // A time such as '10m ago' would mean other revisions the next time.
        let until: [String] = hasTime ? ["--since=\(first) --until=\(last) in place of its times"] : isOpenEnded ? ["--until=\(last)"] : []
        let lead = hasTime ? "To repeat this command, use" : "The last revision to undo is \(last). To repeat this command, add"
        let text = summary(of: differences, first...states.after.revision) + until.map { "\(lead) \($0)\n" }.joined()
        writer.report.begin(text, fields: "\"since\":\(first),\"until\":\(last),")
        @Sendable func advice(after error: (any Error)?) -> String {
            let isCompacted = (error as? ClientError)?.matches(.compacted) == true
            let flags = until + (isCompacted && !hasTime ? ["--from"] : [])
            return "The undo is incomplete: repeat the command" + (flags.isEmpty ? "" : " with " + flags.joined(separator: " and "))
        }
        var run = UndoRun(states, differences, compacted)
        try await writer.run(keys: differences.count, advice: advice) { try await run.run(&$0) }
    }

    private static func summary(of differences: [KeyDifference], _ revisions: ClosedRange<Int64>) -> String {
        let (first, last) = (revisions.lowerBound, revisions.upperBound)
        let subject = first == last ? "Revision \(first)" : "Revisions \(first) to \(last)"
        let deleted = differences.count { $0.after == 0 }
        let created = differences.count { $0.before == 0 }
        return "\(subject) deleted \(deleted), updated \(differences.count - deleted - created) and created \(created) keys.\n"
    }
}
