// The command watch: prints events as they arrive. It can read several watches from standard input, and run a program for each
// event.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdThreads
import FoundationEssentials
import SwiftProtobuf

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum WatchCommand {
    /// Environment variables for the key and the end of the range, for use instead of arguments.
    static let keyVariable = "ETCDCTL_WATCH_KEY", endVariable = "ETCDCTL_WATCH_RANGE_END"

    static let flags: [Flag] = [
        Flag("interactive", "i", .bool, "", "read watches from standard input"),
        Flag("prefix", nil, .bool, "", "all keys that begin with <key>"),
        Flag("rev", nil, .int, "0", "first revision to report, which may be in the past"),
        Flag("prev-kv", nil, .bool, "", "also print the previous value"),
        Flag("progress-notify", nil, .bool, "", "request regular progress notifications"),
    ]

    static let command = Command(
        "watch",
        "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
        "Prints changes of keys as they happen",
        long: """
            Prints every change of a key, a range or a prefix until it is interrupted. If the connection breaks, it
            connects again.

            A command after -- runs for each event. Its environment has ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
            ETCD_WATCH_KEY and ETCD_WATCH_VALUE. The variables \(keyVariable) and \(endVariable) can replace the arguments <key>
            and [range_end].

            With --interactive, each line of input is "watch [options] <key> [range_end]", or "progress" to request a progress
            notification.
            """,
        example: """
              etcdctl watch greeting
              etcdctl watch --prefix /config/ --rev 1
              etcdctl watch greeting -- sh -c 'echo "$ETCD_WATCH_EVENT_TYPE at $ETCD_WATCH_REVISION"'
            """,
        flags: flags,
        group: "kv",
        run: run
    )

    private static let run: @Sendable (Invocation) async throws -> Void = { call in
        let environment = ProcessEnvironment.variables
        let key = environment[keyVariable] ?? "", end = environment[endVariable] ?? ""
        if key.isEmpty, !end.isEmpty {
            throw badArguments("\(keyVariable) is empty but got \(endVariable)=\(end.quoted)")
        }
        if call.bool("interactive") {
            try await interactive(call, key: key, end: end)
            return
        }
        let (words, program) = try split(call, key: key, end: end)
        let context = try await connect(call)
        let request = try create(words, call)
        try await watch(request, program, context, nil)
        throw CommandExit(ExitCode.interrupted, "watch is canceled by the server")
    }

    /// Separates the watched keys from the program after `--`. If there is a program but no key, `create` refuses the watch. In an
    /// interactive session, the next line can then correct it.
    static func split(_ call: Invocation, key: String, end: String) throws(CommandExit) -> ([String], [String]) {
        var words = call.arguments
        var program: [String] = []
        if let separator = call.raw.firstIndex(of: "--") {
            program = Array(call.raw[(separator + 1)...])
            if program.isEmpty { throw badArguments("bad number of arguments (found separator --, but no commands)") }
            words = Array(words.dropLast(program.count))
        }
        if !key.isEmpty {
            guard words.isEmpty else {
                throw badArguments("bad number of arguments (found conflicting environment key)")
            }
            words = end.isEmpty ? [key] : [key, end]
        }
        if words.isEmpty, program.isEmpty { throw badArguments("bad number of arguments") }
        return (words, program)
    }

    static func create(_ words: [String], _ call: Invocation) throws(CommandExit) -> Etcdserverpb_WatchCreateRequest {
        guard let key = words.first else { throw badArguments("bad number of arguments") }
        var request = Etcdserverpb_WatchCreateRequest()
        request.key = Data(word: key)
        if words.count == 2 {
            if call.bool("prefix") { throw badArguments("`range_end` and `--prefix` are mutually exclusive") }
            request.rangeEnd = Data(word: words[1])
        }
        if call.bool("prefix") { KeyRequests.setPrefix(&request.key, &request.rangeEnd) }
        request.startRevision = call.int("rev")
        request.prevKv = call.bool("prev-kv")
        request.progressNotify = call.bool("progress-notify")
        return request
    }

    private static func watch(
        _ request: Etcdserverpb_WatchCreateRequest,
        _ program: [String],
        _ context: Context,
        _ requests: AsyncStream<Etcdserverpb_WatchRequest>?
    ) async throws {
        let last = SharedValue<Etcdserverpb_WatchResponse>()
        let programFailure = SharedValue<CommandExit>()
        do {
            try await context.client.watch(request, requests: requests) { response in
                if response.canceled {
                    last.value = response
                    return
                }
                if response.events.isEmpty { Terminal.out("progress notify: \(response.header.revision)\n") }
                do {
                    context.emit(try context.printer.watch(response))
                    try Terminal.checkOutput()
                    for event in program.isEmpty ? [] : response.events {
                        try await execute(program, event, revision: response.header.revision)
                    }
                } catch {
                    // Keeps the error of the program that runs for each event, because this error must end the command. Errors of
                    // the watch stream are only printed.
                    programFailure.value = error as? CommandExit
                    throw error
                }
            }
        } catch {
            if let failure = programFailure.value { throw failure }
            Terminal.error("watch was canceled (\(error.message))\n")
            if let last = last.value { context.emit(try context.printer.watch(last)) }
        }
    }

    private static func execute(_ program: [String], _ event: Mvccpb_Event, revision: Int64) async throws(CommandExit) {
        let variables = [
            ("ETCD_WATCH_REVISION", "\(revision)"),
            ("ETCD_WATCH_EVENT_TYPE", (event.type == .delete ? "DELETE" : "PUT").quoted),
            ("ETCD_WATCH_KEY", event.kv.key.quoted), ("ETCD_WATCH_VALUE", event.kv.value.quoted),
        ]
        let problem: String
        do throws(ChildProcessError) {
            let status = try await runProgram(program, variables)
            if status == .exited(0) { return }
            problem = status.description
        } catch {
            problem = error.description
        }
        Terminal.error("command [\(program.map(\.quoted).joined(separator: " "))] error (\(problem))\n")
        throw CommandExit(ExitCode.error)
    }

    private static func interactive(_ call: Invocation, key: String, end: String) async throws {
        let context = try await connect(call)
        let root = Command("etcdctl", "", "", commands: [Command("watch", "", "", flags: flags) { _ in }])
        var continuations: [AsyncStream<Etcdserverpb_WatchRequest>.Continuation] = []
        while true {
            guard let line = await onThread({ Terminal.readLine(unfinished: false) }) else {
                throw CommandExit(ExitCode.invalidInput, "error reading watch request line: EOF")
            }
            let words: [String]
            do { words = try QuotedText.words(line) } catch { throw CommandExit(ExitCode.invalidInput, "\(error)") }
            switch words.first {
            case nil: Terminal.error("Invalid command: \(line) (watch and progress supported)\n")
            case "watch"?:
                if words.count < 2, key.isEmpty {
                    Terminal.error("Invalid command \(line) (command type or key is not provided)\n")
                    continue
                }
                switch Parser.parse(root, words) {
                case .run(let inner):
                    let (watched, program) = try split(inner, key: key, end: end)
                    let request: Etcdserverpb_WatchCreateRequest
                    do { request = try create(watched, inner) } catch {
                        Terminal.error("Invalid command \(line) (\(failed(error).message ?? ""))\n")
                        continue
                    }
                    let (stream, continuation) = AsyncStream<Etcdserverpb_WatchRequest>.makeStream()
                    continuations.append(continuation)
                    Task {
                        do { try await watch(request, program, context, stream) } catch let error as CommandExit {
                            // If the program that runs for each event fails, etcdctl ends, as it does with a single watch.
                            exit(Program.finish(error))
                        }
                    }
                case .failure(let message, _): throw badArguments(message)
                case .help: throw badArguments("pflag: help requested")
                }
            case "progress"?:
                for continuation in continuations { continuation.yield(.with { $0.progressRequest = .init() }) }
            default: Terminal.error("Invalid command \(line) (only support watch)\n")
            }
        }
    }
}
