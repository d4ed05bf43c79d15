// The commands get, put, del, txn and compaction.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum KeyCommands {
    static let all: [Command] = [get, put, delete, txn, compaction]

    static let get = Command(
        "get",
        "[options] <key> [range_end]",
        "Reads a key or a range of keys",
        long: """
            Reads a key, the keys from <key> up to but not including [range_end], or all keys with a prefix. The simple format
            has one line for each key and one for its value. A missing key is not an error: nothing is printed.

            --from reads a file or a directory, and needs no cluster. With --match or --kubernetes-namespace, <key> can be left out.
            """,
        example: """
              etcdctl get greeting
              etcdctl get --prefix /config/ --keys-only
              etcdctl get a c --sort-by MODIFY --order DESCEND --limit 5
              etcdctl get --prefix '' --count-only --write-out=fields
              etcdctl get --match '/registry/configmaps/*' --decode --from /backup
            """,
        flags: KeyRequests.getFlags + GetCommand.flags,
        group: "kv"
    ) { call in
        if GetCommand.flags.contains(where: { call.changed.contains($0.name) }) { return try await GetCommand.run(call) }
        let request = try KeyRequests.get(call)
        let context = try await connect(call)
        let response: Etcdserverpb_RangeResponse
        if call.bool("stream") {
            response = try await stream(request, context)
        } else {
            response = try await Context.exitOnError { () async throws(ClientError) in
                try await context.client.call(.range, request)
            }
        }
        // Checks the format only after the request, so that an unreachable cluster is reported first, as in Go's etcdctl.
        if call.bool("count-only"), context.printer.format != .fields {
            throw badArguments("--count-only is only for `--write-out=fields`")
        }
        var printer = context.printer
        if call.bool("print-value-only") {
            guard printer.format == .simple else {
                throw badArguments("print-value-only is only for `--write-out=simple`")
            }
            printer.valueOnly = true
        }
        guard printer.format == .simple else { return context.emit(try printer.get(response)) }
        // The whole output at once would need as much fresh memory again as the response.
        var lines: [UInt8] = []
        for pair in response.kvs {
            lines += printer.pair(pair)
            guard lines.count >= outputBytesMin else { continue }
            context.emit(lines)
            lines.removeAll(keepingCapacity: true)
        }
        context.emit(lines)
    }

    /// The size of a pipe's buffer.
    private static let outputBytesMin: Int = 64 << 10

    /// Combines the parts of a streamed response.
    private static func stream(_ request: Etcdserverpb_RangeRequest, _ context: Context) async throws
        -> Etcdserverpb_RangeResponse
    {
        let whole = SharedValue<Etcdserverpb_RangeResponse>()
        do {
            try await within(context.client.configuration.requestTimeout) {
                try await context.client.stream(
                    .rangeStream,
                    discard: { whole.value = nil },
                    send: { try await $0.write(request) },
                    receive: { part in
                        var sum = whole.value ?? Etcdserverpb_RangeResponse()
                        if part.rangeResponse.hasHeader { sum.header = part.rangeResponse.header }
                        sum.kvs += part.rangeResponse.kvs
                        sum.more = part.rangeResponse.more
                        sum.count = max(sum.count, part.rangeResponse.count)
                        whole.value = sum
                    }
                )
            }
        } catch { throw failed(error) }
        return whole.value ?? Etcdserverpb_RangeResponse()
    }

    static let put = Command(
        "put",
        "[options] <key> <value> (<value> can also be given from stdin)",
        "Stores a value under a key",
        long: """
            Stores <value> under <key>. If there is no <value>, it is read from standard input.

            Put -- before a value that begins with a dash.
            """,
        example: """
              etcdctl put greeting "hello, world"
              etcdctl put greeting --prev-kv -- -42
              printf 'from a file' | etcdctl put greeting
            """,
        flags: KeyRequests.putFlags,
        group: "kv"
    ) { call in
        let request = try KeyRequests.put(call, readsInput: true)
        let context = try await connect(call)
        let response = try await Context.exitOnError { () async throws(ClientError) in try await context.client.call(.put, request)
        }
        context.emit(try context.printer.put(response))
    }

    static let delete = Command(
        "del",
        "[options] <key> [range_end]",
        "Deletes a key or the keys of a range",
        long: """
            Deletes a key, the keys from <key> up to but not including [range_end], or all keys with a prefix, and prints the
            number of deleted keys. Before it deletes the keys up to [range_end], it waits for two seconds, in which you can
            interrupt it. With --range it does not wait.
            """,
        example: """
              etcdctl del greeting --prev-kv
              etcdctl del --prefix /config/
              etcdctl del --range a c
            """,
        flags: KeyRequests.deleteFlags,
        group: "kv"
    ) { call in
        let request = try KeyRequests.delete(call)
        if call.arguments.count == 2, !call.bool("range") {
            Terminal.error(
                "Warning: Keys between \(call.arguments[0].quoted) and \(call.arguments[1].quoted) will be deleted. Please interrupt the command within next 2 seconds to cancel. You can provide `--range` flag to avoid the delay.\n"
            )
            try await Task.sleep(for: .seconds(2))
        }
        let context = try await connect(call)
        let response = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.deleteRange, request)
        }
        context.emit(try context.printer.delete(response))
    }

    static let txn = Command(
        "txn",
        "[options]",
        "Runs a transaction",
        long: """
            Reads three blocks from standard input, each ended by an empty line: comparisons, the requests to run if all
            comparisons are true, and the requests to run otherwise. The requests take effect together, in one revision.

            A comparison is TARGET("key") OP "value". Targets are create, mod, version, value and lease (c, m, ver and val for
            short), and OP is =, !=, < or >. Leases are hexadecimal, and "0" is none. Requests are written like the commands get,
            put and del.
            """,
        example: """
              printf 'version("greeting") > "0"\\n\\nput greeting changed\\n\\nput greeting new\\n\\n' | etcdctl txn
            """,
        flags: [Flag("interactive", "i", .bool, "", "print a prompt for each block")],
        group: "kv"
    ) { call in
        guard call.arguments.isEmpty else { throw badArguments("txn command does not accept argument") }
        let context = try await connect(call)
        func prompt(_ text: String) { if call.bool("interactive") { Terminal.out(text + "\n") } }
        func block() throws(CommandExit) -> [String] {
            var lines: [String] = []
            while true {
                // A last line without a newline counts as the end of the input, because it may be truncated.
                guard let line = Terminal.readLine(unfinished: false) else {
                    throw CommandExit(ExitCode.invalidInput, "EOF")
                }
                let trimmed = line.trimmingWhiteSpace
                if trimmed.isEmpty { return lines }
                lines.append(trimmed)
            }
        }
        var request = Etcdserverpb_TxnRequest()
        prompt("compares:")
        request.compare = try block().map { try TxnText.compare($0) }
        prompt("success requests (get, put, del):")
        request.success = try block().map { try TxnText.request($0) }
        prompt("failure requests (get, put, del):")
        request.failure = try block().map { try TxnText.request($0) }
        let whole = request
        let response = try await Context.exitOnError { () async throws(ClientError) in try await context.client.call(.txn, whole) }
        context.emit(try context.printer.txn(response))
    }

    static let compaction = Command(
        "compaction",
        "[options] <revision>",
        "Compacts the history before a revision",
        long: """
            Makes all revisions before <revision> unreadable, so that the members can free their space. The keys as they were at
            <revision> stay readable.
            """,
        example: """
              etcdctl compaction 2
              etcdctl compaction --physical 3
            """,
        flags: [Flag("physical", nil, .bool, "", "wait until the old revisions are removed from the database file")],
        group: "kv"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("compaction command needs 1 argument") }
        let revision: Int64
        do { revision = try GoNumber.int(call.arguments[0]) } catch { throw CommandExit(ExitCode.error, "\(error)") }
        let context = try await connect(call)
        let physical = call.bool("physical")
        _ = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(
                .compact,
                .with {
                    $0.revision = revision
                    $0.physical = physical
                },
                timeout: physical ? context.timeoutOfDatabaseWork() : nil
            )
        }
        Terminal.out("compacted revision \(revision)\n")
    }
}
