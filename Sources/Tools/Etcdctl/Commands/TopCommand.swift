// The command top: shows which clients and which keys keep the members busy. In a terminal it continues until it is interrupted.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum TopCommand {
    static let command: Command = {
        var command = Command(
            "top",
            "<subcommand>",
            "Shows which clients and keys keep the members busy",
            long: """
                Asks all members. Members count requests only while this command runs, and for a minute after it. In a terminal the
                table is updated until you press Ctrl-C. Otherwise, it is printed once. With authentication on, only root may use this
                command.
                """,
            group: "cluster maintenance"
        )
        command.persistentFlags = [
            Flag("interval", nil, .duration, "2s", "the time between two updates, for which rates are computed"),
            Flag("once", nil, .bool, "", "print the table once, also in a terminal"),
            Flag("limit", nil, .uint, "0", "the number of rows (0 means all, or as many as the terminal has)"),
        ]
        command.commands = [clients, prefixes, queues]
        return command
    }()

    /// An order of the rows by the number that the function returns, largest first.
    private typealias Order<Row> = (name: String, value: @Sendable (Row) -> Double)

    private static let clientOrders: [Order<ClientRates>] = [
        ("requests", { $0.requests }), ("bytes", { $0.receivedBytes + $0.sentBytes }), ("cpu", { $0.processorSeconds }),
        ("watches", { Double($0.watchers) }), ("mean", { $0.meanSeconds ?? 0 }), ("slowest", { $0.slowestSeconds }),
    ]

    private static let prefixOrders: [Order<PrefixRates>] = [
        ("size", { Double($0.storedBytes ?? 0) }), ("keys", { Double($0.keys ?? 0) }), ("puts", { $0.puts }),
        ("deletes", { $0.deletes }), ("reads", { $0.reads }), ("watches", { Double($0.watchers) }),
        ("history", { Double($0.historyBytes ?? 0) }),
    ]

    private static let queueOrders: [Order<QueueRates>] = [
        ("refused", { $0.refusals }), ("waited", { $0.waitedSeconds }), ("waiting", { Double($0.waiting) }),
    ]

    private static func sortFlag<Row>(_ orders: [Order<Row>]) -> Flag {
        let names = orders.map(\.name)
        return Flag("sort", nil, .string, names[0], "the column to sort by: " + names.joined(separator: ", "), choices: names)
    }

    private static let clients = Command(
        "clients",
        "",
        "Shows the requests, bytes, processor time and watches of each client",
        long: """
            Shows for each client: requests, received and sent bytes per second, the estimated processor time in percent of a core,
            open watches, the mean duration of its calls, its slowest call since the members began to count, its user or the name in
            its certificate, and its address.
            """,
        example: "  etcdctl top clients",
        flags: [sortFlag(clientOrders)]
    ) { call in
        try await run(call, clientOrders, .clientUsage, .init(), ClientRates.all, UsageTable.clients, name: "clients", json: \.json)
    }

    private static let prefixes = Command(
        "prefixes",
        "",
        "Shows the size and the use of each key prefix",
        long: """
            Shows for each prefix: the number of keys, the size of keys and values, puts, deletes and reads per second, open
            watches, and the size of the earlier revisions that are not compacted. Each part of a prefix ends with a slash. In a large
            store, sizes are estimates, and a dash instead of a number means that the prefix is not among the largest ones.
            """,
        example: "  etcdctl top prefixes --depth 2",
        flags: [Flag("depth", nil, .uint, "2", "the number of parts in a prefix"), sortFlag(prefixOrders)]
    ) { call in
        let request = Swiftetcd_PrefixUsageRequest.with { $0.depth = UInt32(clamping: call.unsigned("depth")) }
        try await run(call, prefixOrders, .prefixUsage, request, PrefixRates.all, UsageTable.prefixes, name: "prefixes", json: \.json)
    }

    private static let queues = Command(
        "queues",
        "",
        "Shows where calls wait, and which limits refuse them",
        long: """
            Shows for each queue: how many calls wait now, how long calls have waited, how many calls were refused, and the client that
            was refused last. The waiting time and the refusals are shown per second, and as totals since the members started. --sort
            uses the values per second.
            """,
        example: "  etcdctl top queues --sort waited",
        flags: [sortFlag(queueOrders)]
    ) { call in
        try await run(call, queueOrders, .queueUsage, .init(), QueueRates.all, UsageTable.queues, name: "queues", json: \.json)
    }

    /// The responses of the members by their hexadecimal IDs, and for each other member the reason why it has none.
    private struct Sample<Response: Sendable>: Sendable {
        var responses: [String: Response] = [:]
        var failures: TopText.Failures = []
        /// The members without a response.
        var missing: Set<UInt64> = []

        /// Throws if no member has responded.
        func check() throws(CommandExit) {
            if responses.isEmpty {
                let lines = failures.map { "\(UsageTable.printable($0.member)): \(UsageTable.printable($0.reason))" }
                throw CommandExit(ExitCode.error, lines.joined(separator: "\n"))
            }
        }
    }

    /// The size of a terminal that does not report its size.
    private static let defaultSize = (rows: 24, columns: 80)
    /// Counts of different members must not be compared, and those of one member must not be added twice.
    private static let otherMember = CommandExit(ExitCode.error, "its address leads to a proxy or to another member")
    /// How long each further table waits for a member that has not answered the last time.
    private static let missingMemberTimeout = Duration.milliseconds(500)

    // MARK: Running

    private static func run<Request: SwiftProtobuf.Message, Response: UsageResponse, Row>(
        _ call: Invocation, _ orders: [Order<Row>], _ method: RPCMethod<Request, Response>, _ request: Request,
        _ rates: ([String: Response], [String: Response]) -> [Row], _ table: ([Row]) -> UsageTable, name: String, json: (Row) -> String
    ) async throws {
        if !call.arguments.isEmpty { throw badArguments("top \(name) command accepts no arguments") }
        guard let order = orders.first(where: { $0.name == call.string("sort") }) else {
            throw badArguments("--sort must be one of \(orders.map(\.name).joined(separator: ", "))")
        }
        let interval = call.duration("interval")
        // A member answers with the same counts for half a second.
        if interval < .milliseconds(500) { throw badArguments("--interval must be at least 500ms") }
        // The table names the members that do not answer. Warnings about them would be printed into it.
        let context = try await connect(call, logger: nil)
        let format = context.printer.format
        guard [.simple, .table, .json].contains(format) else { throw context.printer.unsupported() }
        let members = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.memberList, .with { $0.linearizable = false }).members
        }
        let isLive = Terminal.isOutputTerminal && format == .simple && !call.bool("once")
        var before = await ask(members, context, method, request)
        try before.check()
        if isLive { Terminal.out(TopText.screen(["The members count for \(goText(interval)) …"])) }
        repeat {
            try await sleep(for: interval) { _ = await ask(members, context, method, request, after: before) }
            let after = await ask(members, context, method, request, after: before)
            try after.check()
            var rows = rates(before.responses, after.responses).sorted { order.value($0) > order.value($1) }
            let limit = Int(clamping: call.unsigned("limit"))
            if limit > 0 { rows = Array(rows.prefix(limit)) }
            if format == .json {
                Terminal.out(TopText.json(name, rows.map(json), after.failures) + "\n")
            } else {
                let size = isLive ? Terminal.size ?? defaultSize : nil
                let lines = TopText.lines(table(rows), isFramed: format == .table, after.failures, responses: after.responses.count, size)
                Terminal.out(isLive ? TopText.screen(lines) : lines.map { $0 + "\n" }.joined())
            }
            before = after
            try Terminal.checkOutput()
        } while isLive
    }

    /// Sleeps until the next table. Members stop counting a minute after the last question, so others interrupt a long sleep.
    /// - Parameter longest: the longest time without a question.
    static func sleep(for interval: Duration, longest: Duration = .seconds(30), _ ask: () async -> Void) async throws {
        var left = interval
        while left > longest {
            try await Task.sleep(for: longest)
            await ask()
            left -= longest
        }
        try await Task.sleep(for: left)
    }

    /// - Parameter last: the previous sample; nil for the first one.
    private static func ask<Request: SwiftProtobuf.Message, Response: UsageResponse>(
        _ members: [Etcdserverpb_Member], _ context: Context, _ method: RPCMethod<Request, Response>, _ request: Request,
        after last: Sample<Response>? = nil
    ) async -> Sample<Response> {
        await withTaskGroup(of: (Int, Result<Response, CommandExit>).self) { group in
            for (position, member) in members.enumerated() {
                let timeout = last?.missing.contains(member.id) == true ? missingMemberTimeout : nil
                group.addTask {
                    var failure = CommandExit(ExitCode.error, "it has not started yet")
                    for endpoint in member.clientUrls {
                        do throws(ClientError) {
                            let response = try await context.client.call(method, request, at: endpoint, timeout: timeout)
                            if response.header.memberID == member.id { return (position, .success(response)) }
                            failure = otherMember
                        } catch {
                            failure = error.code == .unimplemented ? CommandExit(ExitCode.error, Response.unsupported) : failed(error)
                        }
                    }
                    return (position, .failure(failure))
                }
            }
            var sample = Sample<Response>()
            var failures: [(Int, String)] = []
            for await (position, outcome) in group {
                switch outcome {
                case .success(let response): sample.responses[hex(members[position].id)] = response
                case .failure(let error):
                    failures.append((position, error.message ?? ""))
                    sample.missing.insert(members[position].id)
                }
            }
            sample.failures = failures.sorted { $0.0 < $1.0 }.map { position, reason in
                (members[position].name.isEmpty ? hex(members[position].id) : members[position].name, reason)
            }
            return sample
        }
    }
}

/// A response of the usage service.
private protocol UsageResponse: SwiftProtobuf.Message {
    var header: Etcdserverpb_ResponseHeader { get }
    /// Why a member does not have the method.
    static var unsupported: String { get }
}

extension UsageResponse {
    fileprivate static var unsupported: String { "it does not count requests, like other implementations of etcd" }
}

extension Swiftetcd_QueueUsageResponse: UsageResponse {
    fileprivate static var unsupported: String { "this member does not report its queues: it is older, or another implementation" }
}

extension Swiftetcd_ClientUsageResponse: UsageResponse {}
extension Swiftetcd_PrefixUsageResponse: UsageResponse {}

/// The output of `etcdctl top`.
package enum TopText {
    package typealias Failures = [(member: String, reason: String)]

    /// - Parameter size: the size of the terminal; nil if the output is not shown in one.
    package static func lines(
        _ table: UsageTable, isFramed: Bool, _ failures: Failures, responses: Int, _ size: (rows: Int, columns: Int)?
    ) -> [String] {
        var notes = failures.map { "Not included: \(UsageTable.printable($0.member)) (\(UsageTable.printable($0.reason)))" }
        if size != nil { notes.insert("\(responses) of \(responses + failures.count) members, \(table.rows.count) rows", at: 0) }
        if isFramed {
            return TextTable.drawing(table.header, table.rows).split(separator: "\n").map(String.init) + notes
        }
        guard let size else { return table.lines() + notes }
        notes = notes.map { String($0.prefix(size.columns)) }
        // The cursor needs the last row.
        return notes + table.lines(width: size.columns).prefix(max(2, size.rows - notes.count - 1))
    }

    /// Text that replaces what the terminal shows by these lines.
    package static func screen(_ lines: [String]) -> String {
        "\u{1B}[H" + lines.map { $0 + "\u{1B}[K\n" }.joined() + "\u{1B}[J"
    }

    package static func json(_ name: String, _ rows: [String], _ failures: Failures) -> String {
        let missing = failures.map { "{\"member\":\(jsonText($0.member)),\"reason\":\(jsonText($0.reason))}" }
        return "{\"\(name)\":[\(rows.joined(separator: ","))],\"not_included\":[\(missing.joined(separator: ","))]}"
    }
}
