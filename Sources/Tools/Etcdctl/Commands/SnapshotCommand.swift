// The command snapshot save: saves a member's database to a file. The file only appears under its name when it is complete.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum SnapshotCommand {
    static let command: Command = {
        var command = Command(
            "snapshot",
            "<subcommand>",
            "Saves a member's database",
            long: "Saves the database of a member to a file. etcdutl checks and restores such files.",
            example: "  etcdctl snapshot save backup.db",
            group: "cluster maintenance"
        )
        command.commands = [save] + removedCommands
        return command
    }()

    /// Commands that etcdctl had until 3.5, with their flags. They only print an error that names the new command.
    private static let removedCommands: [Command] = ["restore", "status"].map { name in
        let options = [
            "bump-revision", "data-dir", "initial-advertise-peer-urls", "initial-cluster", "initial-cluster-token",
            "initial-memory-map-size", "name", "wal-dir",
        ]
        .map { Flag($0, nil, .string, "", "", hidden: true) }
        let switches = ["mark-compacted", "skip-hash-check"].map { Flag($0, nil, .bool, "", "", hidden: true) }
        var command = Command(
            name,
            "<filename>",
            "Moved to etcdutl",
            example: "  etcdutl snapshot \(name) backup.db",
            flags: options + switches
        ) { _ in
            throw CommandExit(
                ExitCode.error,
                "etcdctl has no 'snapshot \(name)' since etcd 3.6. Use 'etcdutl snapshot \(name)' instead."
            )
        }
        command.isHidden = true
        return command
    }

    /// The size of a database is a multiple of `sectorSize` bytes.
    private static let sectorSize = 512
    /// The size of the SHA-256 digest that follows the database in the stream, in bytes.
    private static let digestSize = 32

    static let save = Command(
        "save",
        "<filename>",
        "Saves the database of one member to a file",
        long: """
            Saves the database of one member to <filename>. --endpoints must name only this member. Until the file is complete
            and on the disk, its name ends in .part. There is no time limit unless --command-timeout is set.

            A member that reports damage, or has the alarm CORRUPT, is refused. With --allow-damaged, its database is saved all the
            same, if the member sends it.
            """,
        example: """
              etcdctl snapshot save backup.db
              etcdctl snapshot save "backup-$(date +%Y%m%d-%H%M%S).db" --command-timeout 10m
            """,
        flags: [Flag("allow-damaged", nil, .bool, "", "save the database even if it is known to be damaged")]
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("snapshot save expects one argument <filename>") }
        let path = call.arguments[0]
        let context = try await connect(call, exit: ExitCode.interrupted)
        let targets = context.client.endpoints
        guard targets.count == 1 else {
            throw CommandExit(
                ExitCode.interrupted,
                "snapshot must be requested to one selected node, not multiple [\(targets.joined(separator: " "))]",
                cause: targets.first.map { choice(of: $0, call) }
            )
        }
        // A snapshot is needed most when the cluster is in trouble, so this asks no other member, and a failure stops nothing.
        let status = try? await withoutLog(context).call(.status, .withReport, at: targets[0])
        let damage = status.flatMap(KnownDamage.reason)
        if let damage, !call.bool("allow-damaged") {
            throw CommandExit(
                ExitCode.interrupted,
                "no snapshot is saved: \(damage). Save that of another member, or take the damaged data with --allow-damaged")
        }
        let part = path + ".part"
        do throws(CommandExit) {
            let version = try await fetch(context, from: targets[0], into: part, path: path)
            Terminal.out("Snapshot saved at \(path)\n")
            if !version.isEmpty { Terminal.out("Server version \(version)\n") }
        } catch {
            unlink(part)
            guard let damage else { throw error }
            throw error.wrapped { "\($0); \(damage). If it sends no damaged data, stop it and copy its directory" }
        }
        if let damage { Terminal.error("Warning: the snapshot may have wrong data: \(damage)\n") }
        if status?.hasUnreadableReport != false {
            Terminal.error("Warning: the member has sent no status that this etcdctl can read, so it may know of damage.\n")
        }
    }

    /// How to ask only this member. The flag is refused while its variable is set.
    private static func choice(of endpoint: String, _ call: Invocation) -> String {
        let flag = "--endpoints=\(endpoint.shellWord)"
        if Settings.isSet("discovery-srv", call) { return "use `\(flag)` instead of --discovery-srv" }
        if call.changed.contains("endpoints") { return "choose one, such as `\(flag)`" }
        return "to choose one, put `\(Settings.variable("endpoints"))=\(endpoint.shellWord)` before the command"
    }

    /// A client whose failed requests are not logged, for a request that Go's etcdctl does not send.
    private static func withoutLog(_ context: Context) throws -> Client {
        var configuration = context.client.configuration
        configuration.onFailedAttempt = { _ in }
        return try Client(configuration)
    }

    private static func log(_ message: String, _ fields: [(String, String)]) {
        Terminal.error(logLine("info", logger: nil, caller: "snapshot/v3_snapshot.go:65", message, fields))
    }

    /// Prints a log line that Go's client library prints during the download.
    private static func logClient(_ message: String) {
        Terminal.error(logLine("info", logger: "client", caller: "v3/maintenance.go:236", message, []))
    }

    private static func systemFailure(_ what: String) -> CommandExit {
        CommandExit(ExitCode.interrupted, "\(what): \(systemText(errno))")
    }

    /// - Returns: the member's version; empty if it does not send one.
    private static func fetch(_ context: Context, from target: String, into part: String, path: String)
        async throws(CommandExit) -> String
    {
        let descriptor = open(part, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        guard descriptor >= 0 else {
            throw CommandExit(
                ExitCode.interrupted,
                "could not open \(part) (open \(part): \(systemText(errno)))"
            )
        }
        defer { close(descriptor) }
        log("created temporary db file", [("path", jsonText(part))])
        let start = ContinuousClock.now
        let progress = Received()
        logClient("opened snapshot stream; downloading")
        log("fetching snapshot", [("endpoint", jsonText(target))])
        let call = context.invocation
        do {
            try await Progress.showing(
                {
                    let (bytes, remaining) = (progress.bytes, progress.remaining)
                    return "\(humanSize(bytes)) of \(humanSize(bytes + remaining)), \(Progress.seconds(since: start))"
                },
                during: {
                    try await within(
                        Settings.isSet("command-timeout", call) ? Settings.duration("command-timeout", call) : nil
                    ) {
                        try await context.client.stream(
                            .snapshot,
                            at: target,
                            send: { try await $0.write(.init()) },
                            receive: { response in
                                do { try write(response.blob, to: descriptor) } catch {
                                    // Keeps the reason for the failure, because the error that the stream throws does not contain
                                    // it.
                                    progress.fail((error as? CommandExit)?.message)
                                    throw error
                                }
                                progress.add(response)
                            }
                        )
                    }
                }
            )
        } catch {
            // As in Go's etcdctl, only this command prints the member's error with its gRPC code.
            let response = (error as? ClientError).flatMap { $0.stage == .responded ? $0.logDescription : nil }
            throw CommandExit(ExitCode.interrupted, progress.failure ?? response ?? failed(error).message)
        }
        logClient("completed snapshot read; closing")
        let size = progress.bytes
        guard size % Int64(sectorSize) == digestSize else {
            throw CommandExit(ExitCode.interrupted, "sha256 checksum not found [bytes: \(size)]")
        }
        guard fsync(descriptor) == 0 else { throw systemFailure("could not fsync snapshot") }
        log(
            "fetched snapshot",
            [
                ("endpoint", jsonText(target)), ("size", jsonText(humanSize(size))),
                ("took", jsonText(goText(.now - start))),
                ("etcd-version", jsonText(progress.version)),
            ]
        )
        guard rename(part, path) == 0 else {
            throw CommandExit(
                ExitCode.interrupted,
                "could not rename \(part) to \(path) (\(systemText(errno)))"
            )
        }
        do throws(FileError) {
            try POSIXFileSystem().syncName(of: path)
        } catch {
            throw CommandExit(ExitCode.interrupted, "could not fsync the directory of \(path) (\(error))")
        }
        log("saved", [("path", jsonText(path))])
        return progress.version
    }

    private static func write(_ blob: Data, to descriptor: Int32) throws(CommandExit) {
        var written = 0
        while written < blob.count {
            let count = blob.withUnsafeBytes {
                Glibc.write(descriptor, $0.baseAddress.map { $0 + written }, blob.count - written)
            }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw systemFailure("could not write snapshot") }
            written += count
        }
    }
}

/// The progress of the download.
private final class Received: Sendable {
    private let state = Mutex((bytes: Int64(0), remaining: Int64(0), version: "", failure: String?.none))

    func add(_ response: Etcdserverpb_SnapshotResponse) {
        state.withLock { state in
            state.bytes += Int64(response.blob.count)
            state.remaining = Int64(clamping: response.remainingBytes)
            if !response.version.isEmpty { state.version = response.version }
        }
    }

    func fail(_ message: String?) { state.withLock { $0.failure = message } }

    var bytes: Int64 { state.withLock { $0.bytes } }
    var remaining: Int64 { state.withLock { $0.remaining } }
    var version: String { state.withLock { $0.version } }
    var failure: String? { state.withLock { $0.failure } }
}
