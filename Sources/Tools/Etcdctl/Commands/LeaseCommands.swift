// The commands lease grant, revoke, timetolive, list and keep-alive.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import SwiftProtobuf

enum LeaseCommands {
    static let command: Command = {
        var command = Command(
            "lease",
            "<subcommand>",
            "Grants, renews, lists and revokes leases",
            long: """
                A lease ends if it is not renewed within its time to live. The keys that are attached to it (put --lease) are
                then deleted. The IDs of leases are hexadecimal.
                """,
            group: "kv"
        )
        command.commands = [grant, keepAlive, list, revoke, timeToLive]
        return command
    }()

    static func id(_ text: String) throws(CommandExit) -> Int64 {
        do { return try GoNumber.int(text, base: 16) } catch {
            throw badArguments("bad lease ID arg (\(error)), expecting ID in Hex")
        }
    }

    static let grant = Command(
        "grant",
        "<ttl>",
        "Grants a lease with this time to live, in seconds",
        example: "  etcdctl lease grant 60"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("lease grant command needs TTL argument") }
        let ttl: Int64
        do { ttl = try GoNumber.int(call.arguments[0]) } catch { throw badArguments("bad TTL (\(error))") }
        let context = try await connect(call)
        do {
            context.emit(try context.printer.grant(try await context.client.call(.leaseGrant, .with { $0.ttl = ttl })))
        } catch let error as ClientError {
            throw failed(error).wrapped { "failed to grant lease (\($0))" }
        }
    }

    static let revoke = Command(
        "revoke",
        "<leaseID>",
        "Revokes a lease, and deletes the keys that are attached to it",
        example: "  etcdctl lease revoke 694d5765fc71500b"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("lease revoke command needs 1 argument") }
        let id = try id(call.arguments[0])
        let context = try await connect(call)
        do {
            let response = try await context.client.call(.leaseRevoke, .with { $0.id = id })
            context.emit(
                try context.printer.bytes(
                    response,
                    simple: "lease \(leaseText(id)) revoked\n",
                    fields: { context.printer.header(response.header) }
                )
            )
        } catch let error as ClientError {
            throw failed(error).wrapped { "failed to revoke lease (\($0))" }
        }
    }

    static let timeToLive = Command(
        "timetolive",
        "<leaseID> [options]",
        "Prints the remaining time of a lease",
        example: "  etcdctl lease timetolive 694d5765fc71500b --keys",
        flags: [Flag("keys", nil, .bool, "", "also print the attached keys")]
    ) { call in
        guard call.arguments.count == 1 else {
            throw badArguments("lease timetolive command needs lease ID as argument")
        }
        let id = try id(call.arguments[0])
        let keys = call.bool("keys")
        let context = try await connect(call)
        let response = try await Context.exitOnError(exit: ExitCode.badConnection) { () async throws(ClientError) in
            try await context.client.call(
                .leaseTimeToLive,
                .with {
                    $0.id = id
                    $0.keys = keys
                }
            )
        }
        context.emit(try context.printer.timeToLive(response, keys: keys))
    }

    static let list = Command("list", "", "Lists all leases", example: "  etcdctl lease list") { call in
        let context = try await connect(call)
        let response = try await Context.exitOnError(exit: ExitCode.badConnection) { () async throws(ClientError) in
            try await context.client.call(.leaseLeases, Etcdserverpb_LeaseLeasesRequest())
        }
        context.emit(try context.printer.leases(response))
    }

    static let keepAlive = Command(
        "keep-alive",
        "[options] <leaseID>",
        "Renews a lease until it is revoked or the process gets a signal",
        example: "  etcdctl lease keep-alive --once 694d5765fc71500b",
        flags: [Flag("once", nil, .bool, "", "renew it once")]
    ) { call in
        guard call.arguments.count == 1 else {
            throw badArguments("lease keep-alive command needs lease ID as argument")
        }
        let id = try id(call.arguments[0])
        let context = try await connect(call)
        if call.bool("once") {
            let response = try await Context.exitOnError(exit: ExitCode.badConnection) { () async throws(ClientError) in
                try await context.client.keepAliveOnce(lease: id)
            }
            context.emit(try context.printer.keepAlive(response))
            return
        }
        let failure: ClientError?
        do throws(ClientError) {
            failure = try await context.client.keepAlive(lease: id) { response in
                context.emit(try context.printer.keepAlive(response))
                try Terminal.checkOutput()
            }
        } catch {
            try Terminal.checkOutput()
            throw failed(error, ExitCode.badConnection)
        }
        if context.printer.format == .simple { Terminal.out("lease \(leaseText(id)) expired or revoked.\n") }
        throw CommandExit(ExitCode.error, "lease \(leaseText(id)) expired or revoked", cause: failure?.cause)
    }
}
