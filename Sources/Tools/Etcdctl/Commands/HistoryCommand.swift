// The command history: who changed a key, and when.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdServerLog
import FoundationEssentials
import SwiftProtobuf

enum HistoryCommand {
    static let command = Command(
        "history",
        "[options] <key>",
        "Shows who changed a key, and when",
        long: """
            Shows the changes of a key that the cluster still has: the last one before the last compaction, and all since then.

            The cluster does not know who made them. That is in the access log of the member that got the request. --access-log
            names the logs of all members, or copies of them. Rotated files in the same folder are read, too, also compressed ones.
            The logs can have older changes than the cluster. A deletion without a caller may be the end of the key's lease. Other
            changes without a caller may belong to clients that have not waited for the response: their calls are shown separately.

            With --prefix, it shows a line for each revision that has changed keys with this prefix. "etcdctl undo" takes one back.

            --from reads the changes from continuous backups, also compacted ones, with the time at which each was backed up. That
            needs no cluster, and room for the database in TMPDIR.
            """,
        example: """
              etcdctl history greeting
              etcdctl history greeting --values --write-out=json
              etcdctl history --prefix /config/
              etcdctl history --prefix /config/ --from /backup --since '2h ago'
              etcdctl history /config/a --access-log m1/access.log,m2/access.log,m3/access.log
            """,
        flags: [
            Flag("access-log", nil, .stringList, "", "access logs of the members, separated by commas"),
            Flag("prefix", nil, .bool, "", "show the revisions that have changed keys with this prefix", takesArgument: true),
            Flag("from", nil, .string, "", "read the changes from a member's --backup-to"),
            Flag("since", nil, .string, "", "with --from: the first revision to show, or a time such as '2h ago'"),
            Flag("history", nil, .string, "", "with --from: the history to read, if there are several"),
            Flag("backup-key-file", nil, .string, "", "with --from: the key of encrypted backups"),
            Flag("values", nil, .bool, "", "print the values, and not only their sizes"),
        ] + BackupStates.bucketFlags,
        group: "kv"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("history command needs one argument as key") }
        let key = Data(word: call.arguments[0])
        let printer = try Context.printer(call)
        guard [.simple, .table, .json].contains(printer.format) else { throw printer.unsupported() }
        let backups: BackedUpChanges? = try await BackedUpChanges(call)
        if call.bool("prefix") {
            try await PrefixHistory.show(key, from: backups, call)
        } else {
            try await show(key, from: backups, printer, call)
        }
        try backups?.requireAllRevisions()
    }

    private static func show(_ key: Data, from backups: BackedUpChanges?, _ printer: Printer, _ call: Invocation) async throws {
        let logs = call.list("access-log")
        // Reads the logs first, because this may take longer than the timeout of requests.
        let calls = try await read(logs, key)
        var history: KeyHistory = try await changes(of: key, from: backups, call)
        history.add(calls)
        let values = call.bool("values")
        if printer.format == .json { return Terminal.out(history.json(values: values)) }
        let draw = printer.format == .table ? { TextTable.drawing($0, $1) } : KeyHistory.text
        let (header, rows) = history.table(callers: !logs.isEmpty, values: values)
        Terminal.out(draw(header, rows))
        let isCompacted: Bool = history.start > 1 && backups == nil
        if isCompacted {
            Terminal.error(
                "The revisions before \(history.start) are compacted, which hides their changes. --from reads them from backups.\n")
        }
        if rows.isEmpty {
            let period: String = isCompacted ? "since that compaction" : "is known"
            Terminal.error("No change of this key \(period). With --prefix, it is taken as the beginning of keys.\n")
        }
        if history.unconfirmed.isEmpty { return }
        Terminal.out("\nCalls that may have made the changes without a caller:\n")
        let unconfirmed = history.unconfirmedTable
        Terminal.out(draw(unconfirmed.header, unconfirmed.rows))
    }

    private static func changes(of key: Data, from backups: BackedUpChanges?, _ call: Invocation) async throws -> KeyHistory {
        if let backups {
            let found = try await backups.reduce(in: KeyInterval(only: Bytes(key)), into: [(Mvccpb_Event, Int64?)]()) {
                $0.append(($1, $2))
            }
            var history: KeyHistory = KeyHistory(key: key, start: found.start, latest: found.latest, lastChange: nil)
            for (event, time) in found.value { history.add([event], backupTime: time) }
            return history
        }
        let context = try await connect(call)
        do {
            return try await within(context.client.configuration.requestTimeout) { try await collect(key, context.client) }
        } catch {
            throw failed(error)
        }
    }

    private static func read(_ logs: [String], _ key: Data) async throws(CommandExit) -> [AccessLogLine] {
        let search = AccessLogSearch(key: Bytes(key))
        let result = await onThread { () -> Result<[AccessLogLine], LogSetupError> in
            do throws(LogSetupError) {
                var calls: [AccessLogLine] = []
                for log in logs { calls += try search.lines(in: log) }
                return .success(calls)
            } catch {
                return .failure(error)
            }
        }
        do { return try result.get() } catch { throw CommandExit(ExitCode.io, error.description) }
    }

    // MARK: The cluster

    /// The pause between two requests for a progress report. A member of Go etcd ignores them until it has sent all events.
    static let progressInterval = Duration.milliseconds(20)

    /// Ends the watch when all changes have arrived.
    private struct Completion: Error {}

    /// Reads the changes that the cluster has.
    private static func collect(_ key: Data, _ client: Client) async throws -> KeyHistory {
        let present = try await client.call(
            .range,
            .with {
                $0.key = key
                $0.keysOnly = true
            })
        var start: Int64 = 1
        while true {
            let history = KeyHistory(
                key: key, start: start, latest: present.header.revision, lastChange: present.kvs.first?.modRevision)
            do {
                return try await follow(history, client)
            } catch let error as ClientError where error.code == .outOfRange {
                // The history was compacted. The error of a watch says at which revision; that of a read does not.
                start = error.compactRevision ?? 1
            }
        }
    }

    private static func follow(_ empty: KeyHistory, _ client: Client) async throws -> KeyHistory {
        let key = empty.key, start = empty.start
        var history = empty
        if start > 1 {
            let before = try await client.call(
                .range,
                .with {
                    $0.key = key
                    $0.revision = start
                })
            if let pair = before.kvs.first { history.add(pair) }
        }
        if history.isComplete { return history }
        let collected = SharedValue<KeyHistory>()
        collected.value = history
        let isComplete = SharedValue<Bool>()
        let progress = AsyncStream(unfolding: { () async -> Etcdserverpb_WatchRequest? in
            try? await Task.sleep(for: progressInterval)
            return Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }
        })
        do {
            try await client.watch(
                .with {
                    $0.key = key
                    $0.startRevision = start
                }, requests: progress
            ) { response in
                guard !response.canceled, var history = collected.value else { return }
                if response.events.isEmpty {
                    history.add(progress: response.header.revision)
                } else {
                    history.add(response.events)
                }
                collected.value = history
                guard history.isComplete else { return }
                isComplete.value = true
                throw Completion()
            }
        } catch {
            // A watch always ends with an error.
            if isComplete.value != true { throw error }
        }
        return collected.value ?? history
    }
}
