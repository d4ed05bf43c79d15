// The commands lock and elect. They hold the lock or the leadership until a signal arrives, the program that lock runs ends, or the
// ownership is lost.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdThreads
import FoundationEssentials
import SwiftProtobuf

enum ConcurrencyCommands {
    static let all: [Command] = [lock, elect]

    /// The pause before the key of a lock or a leadership is watched again after an error.
    private static let watchPause = Duration.seconds(1)

    /// Waits until `work` obtains a lock or the leadership. Throws if a signal arrives or the session expires first.
    private static func obtain(
        _ signals: Signals,
        _ session: Session,
        expired: String,
        _ work: @escaping @Sendable () async throws -> Ownership
    ) async throws(CommandExit) -> Ownership {
        switch await signals.race(or: { await session.waitUntilExpired() }, work) {
        case .value(let ownership): return ownership
        case .failure(let error): throw failed(error)
        case .signal:
            try? await session.close()
            throw CommandExit(ExitCode.error, "context canceled")
        case .other: throw CommandExit(ExitCode.error, expired)
        }
    }

    /// Holds the lock or the leadership until a signal arrives. Throws if it is lost, or if its key could not be printed.
    private static func hold(_ ownership: Ownership, _ signals: Signals, _ session: Session, expired: String) async throws(CommandExit) {
        do throws(CommandExit) { try Terminal.checkOutput() } catch {
            try? await session.close()
            throw error
        }
        let end = await signals.race(or: { await session.waitUntilExpired() }) {
            // While the cluster does not respond, the session decides how long the ownership lasts.
            while (try? await ownership.waitUntilDeleted()) == nil { try await Task.sleep(for: watchPause) }
        }
        switch end {
        case .other: throw CommandExit(ExitCode.error, expired)
        case .value:
            try? await session.close()
            throw CommandExit(ExitCode.error, expired, cause: "the key \(ownership.key) is gone")
        case .signal, .failure: return
        }
    }

    /// Ends the ownership and the session.
    /// - Returns: the failure if the ownership was lost before, or if the cluster has not responded.
    private static func release(_ ownership: Ownership, _ session: Session, lost: String) async -> CommandExit? {
        do throws(ClientError) {
            let wasHeld = try await ownership.confirm() != nil
            // The key is deleted with the lease.
            try await session.close()
            return wasHeld ? nil : CommandExit(ExitCode.error, lost, cause: "the key \(ownership.key) is gone")
        } catch {
            if !session.isExpired { try? await session.close() }
            return failed(error)
        }
    }

    /// The time to live of the lock's session in seconds. If `--ttl` is not positive, it is a minute, as in Go's etcdctl. Members
    /// would end such a session after two seconds without a renewal.
    static func timeToLive(_ call: Invocation) -> Int64 {
        let seconds = call.int("ttl")
        return seconds > 0 ? seconds : 60
    }

    static let lock = Command(
        "lock",
        "<lockname> [exec-command arg1 arg2 ...]",
        "Acquires a lock",
        long: """
            Waits for the lock, prints its key, and holds the lock until the process gets a signal. If a command is given, the
            lock is held while the command runs, and etcdctl returns its exit code. The environment of the command has
            ETCD_LOCK_KEY and ETCD_LOCK_REV. If the lock is lost meanwhile, the command runs to its end, and etcdctl fails.

            Put -- before a command whose arguments begin with a dash.
            """,
        example: """
              etcdctl lock deployment -- sh -c 'echo "holding $ETCD_LOCK_KEY"'
            """,
        flags: [Flag("ttl", nil, .int, "10", "seconds after which the lock is released if this process has stopped responding")],
        group: "concurrency"
    ) { call in
        guard let name = call.arguments.first else {
            throw badArguments("lock takes a lock name argument and an optional command to execute")
        }
        let context = try await connect(call)
        let signals = Signals()
        let session = try await Context.exitOnError { () async throws(ClientError) in
            try await Session.start(on: context.client, timeToLive: timeToLive(call))
        }
        let lock = DistributedLock(session: session, name: name)
        let ownership = try await obtain(signals, session, expired: "session expired") { try await lock.lock() }
        if call.arguments.count > 1 {
            let result: Result<ChildProcess.ExitStatus, ChildProcessError>
            do throws(ChildProcessError) {
                result = .success(
                    try await runProgram(
                        Array(call.arguments.dropFirst()),
                        [("ETCD_LOCK_KEY", ownership.key), ("ETCD_LOCK_REV", "\(ownership.header.revision)")]
                    )
                )
            } catch {
                result = .failure(error)
            }
            let released = await release(ownership, session, lost: "the lock was lost while the command ran")
            switch result {
            case .failure(let error): throw CommandExit(ExitCode.error, error.description)
            case .success(let exitStatus) where exitStatus != .exited(0):
                throw CommandExit(exitStatus.code, exitStatus.description, cause: released?.message)
            case .success: if let released { throw released }
            }
            return
        }
        let response = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.range, .with { $0.key = Data(word: ownership.key) })
        }
        guard !response.kvs.isEmpty else { throw CommandExit(ExitCode.error, "lock lost on init") }
        context.emit(try context.printer.get(response))
        try await hold(ownership, signals, session, expired: "session expired")
        if let failure = await release(ownership, session, lost: "session expired") { throw failure }
    }

    static let elect = Command(
        "elect",
        "<election-name> [proposal]",
        "Campaigns in an election, or observes it",
        long: """
            Campaigns with a proposal, prints the key when elected, and leads until the process gets a signal. With --listen it
            only prints each new leader.
            """,
        example: """
              etcdctl elect --listen chair
              etcdctl elect chair "$(hostname)"
            """,
        flags: [Flag("listen", "l", .bool, "", "only print the leaders")],
        group: "concurrency"
    ) { call in
        guard call.arguments.count == 1 || call.arguments.count == 2 else {
            throw badArguments("elect takes one election name argument and an optional proposal argument")
        }
        let name = call.arguments[0]
        let context = try await connect(call)
        let signals = Signals()
        if call.arguments.count == 1 {
            guard call.bool("listen") else { throw badArguments("no proposal argument but -l not set") }
            switch await signals.race({ try await observe(name, context) }) {
            case .failure(let error):
                try Terminal.checkOutput()
                throw failed(error)
            case .value, .other: throw CommandExit(ExitCode.error, "elect: observer lost")
            case .signal: return
            }
        }
        if call.bool("listen") { throw badArguments("proposal given but -l is set") }
        let session = try await Context.exitOnError { () async throws(ClientError) in try await Session.start(on: context.client)
        }
        let election = Election(session: session, name: name)
        let proposal = call.arguments[1]
        let ownership = try await obtain(signals, session, expired: "elect: session expired") {
            try await election.campaign(proposal)
        }
        let response = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.range, .with { $0.key = Data(word: ownership.key) })
        }
        context.emit(try context.printer.get(response))
        try await hold(ownership, signals, session, expired: "elect: session expired")
        if let failure = await release(ownership, session, lost: "elect: session expired") { throw failure }
    }

    /// Prints each new leader.
    private static func observe(_ name: String, _ context: Context) async throws {
        let prefix = (name + "/").rawBytes
        let last = SharedValue<Int64>()
        @Sendable func show() async throws -> Int64 {
            var response = try await context.client.call(
                .range,
                .with {
                    $0.key = .init(prefix)
                    $0.rangeEnd = .init(prefixEnd(prefix))
                    $0.sortTarget = .create
                    $0.sortOrder = .ascend
                    $0.limit = 1
                }
            )
            if let leader = response.kvs.first, leader.modRevision != last.value {
                last.value = leader.modRevision
                // Go's etcdctl does not print the number of candidates.
                response.count = 0
                response.more = false
                context.emit(try context.printer.get(response))
                try Terminal.checkOutput()
            }
            return response.header.revision
        }
        let revision = try await show()
        try await context.client.watch(
            .with {
                $0.key = .init(prefix)
                $0.rangeEnd = .init(prefixEnd(prefix))
                $0.startRevision = revision + 1
            }
        ) { _ in _ = try await show() }
    }
}
