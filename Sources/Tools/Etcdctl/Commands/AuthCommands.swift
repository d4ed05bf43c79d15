// The commands auth, user and role.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum AuthCommands {
    static let all: [Command] = [auth, user, role]

    private static func arguments(_ call: Invocation, _ counts: ClosedRange<Int>, _ message: String) throws(CommandExit) {
        guard counts.contains(call.arguments.count) else { throw badArguments(message) }
    }

    private static func send<Request, Response>(
        _ call: Invocation,
        _ method: RPCMethod<Request, Response>,
        _ request: Request
    ) async throws -> (Context, Response) {
        let context = try await connect(call)
        let response = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(method, request)
        }
        return (context, response)
    }

    private static func printWithHeader(
        _ context: Context,
        _ message: some SwiftProtobuf.Message,
        _ header: Etcdserverpb_ResponseHeader,
        _ text: String
    ) throws {
        context.emit(try context.printer.bytes(message, simple: text, fields: { context.printer.header(header) }))
    }

    // MARK: auth

    static let auth: Command = {
        var command = Command(
            "auth",
            "<enable or disable or status>",
            "Enables or disables authentication",
            long: """
                Enables or disables authentication. Before you enable it, add a user named root. The role root is created and
                granted to this user if necessary.
                """,
            group: "authentication"
        )
        command.commands = [
            Command(
                "enable",
                "",
                "Enables authentication",
                example: """
                      etcdctl user add root --new-user-password secret
                      etcdctl auth enable
                    """
            ) { call in
                try arguments(call, 0...0, "auth enable command does not accept any arguments")
                let context = try await connect(call)
                var response: Etcdserverpb_AuthEnableResponse?
                while response == nil {
                    do {
                        response = try await context.client.call(.authEnable, Etcdserverpb_AuthEnableRequest())
                    } catch  where (error as? ClientError)?.message == "etcdserver: root user does not have root role" {
                        try await Context.exitOnError { () async throws(ClientError) in
                            _ = try? await context.client.call(.roleAdd, .with { $0.name = "root" })
                            _ = try await context.client.call(
                                .userGrantRole,
                                .with {
                                    $0.user = "root"
                                    $0.role = "root"
                                }
                            )
                        }
                    } catch let error as ClientError { throw failed(error) }
                }
                Terminal.out("Authentication Enabled\n")
            },
            Command("disable", "", "Disables authentication", example: "  etcdctl --user root:secret auth disable") { call in
                try arguments(call, 0...0, "auth disable command does not accept any arguments")
                _ = try await send(call, .authDisable, Etcdserverpb_AuthDisableRequest())
                Terminal.out("Authentication Disabled\n")
            },
            Command("status", "", "Prints whether authentication is enabled", example: "  etcdctl auth status") { call in
                try arguments(call, 0...0, "auth status command does not accept any arguments")
                let (context, response) = try await send(call, .authStatus, Etcdserverpb_AuthStatusRequest())
                context.emit(
                    try context.printer.bytes(
                        response,
                        simple: "Authentication Status: \(response.enabled)\nAuthRevision: \(response.authRevision)\n"
                    )
                )
            },
        ]
        return command
    }()

    // MARK: user

    /// Reads a new password: from the terminal, where it must be typed twice, or from standard input.
    private static func newPassword(_ name: String, interactive: Bool) throws -> String {
        guard interactive else {
            // Go's etcdctl keeps only the first word, which makes a passphrase weak. White space around the password is dropped, as there.
            return (Terminal.readLine() ?? "").trimmingWhiteSpace
        }
        let first = Terminal.readSecret("Password of \(name): ")
        guard !first.isEmpty else { throw badArguments("empty password") }
        guard first == Terminal.readSecret("Type password of \(name) again for confirmation: ") else {
            throw badArguments("given passwords are different")
        }
        return first
    }

    static let user: Command = {
        var command = Command("user", "<subcommand>", "Adds, changes, lists and deletes users", group: "authentication")
        let interactive = Flag(
            "interactive",
            nil,
            .bool,
            "true",
            "ask for the password; if false, read it from standard input"
        )
        command.commands = [
            Command(
                "add",
                "<user name or user:password> [options]",
                "Adds a user",
                example: """
                      etcdctl user add alice --new-user-password secret
                      echo secret | etcdctl user add bob --interactive=false
                      etcdctl user add service --no-password
                    """,
                flags: [
                    interactive, Flag("new-user-password", nil, .string, "", "the password"),
                    Flag("no-password", nil, .bool, "", "a user without a password, who authenticates with a client certificate"),
                ]
            ) { call in
                try arguments(call, 1...1, "user add command requires user name as its argument")
                var request = Etcdserverpb_AuthUserAddRequest()
                request.name = call.arguments[0]
                if call.bool("no-password") {
                    request.options = .with { $0.noPassword = true }
                } else if !call.string("new-user-password").isEmpty {
                    request.password = call.string("new-user-password")
                } else if let colon = request.name.firstIndex(of: ":") {
                    request.password = String(request.name[request.name.index(after: colon)...])
                    request.name = String(request.name[..<colon])
                    if request.name.isEmpty { throw badArguments("empty user name is not allowed") }
                } else {
                    request.password = try newPassword(request.name, interactive: call.bool("interactive"))
                }
                let (context, response) = try await send(call, .userAdd, request)
                try printWithHeader(context, response, response.header, "User \(request.name) created\n")
            },
            Command("delete", "<user name>", "Deletes a user", example: "  etcdctl user delete alice") { call in
                try arguments(call, 1...1, "user delete command requires user name as its argument")
                let (context, response) = try await send(call, .userDelete, .with { $0.name = call.arguments[0] })
                try printWithHeader(context, response, response.header, "User \(call.arguments[0]) deleted\n")
            },
            Command(
                "get",
                "<user name> [options]",
                "Prints the roles of a user",
                example: "  etcdctl user get alice --detail",
                flags: [Flag("detail", nil, .bool, "", "also print the permissions of each role")]
            ) { call in
                try arguments(call, 1...1, "user get command requires user name as its argument")
                let name = call.arguments[0]
                let (context, response) = try await send(call, .userGet, .with { $0.name = name })
                if call.bool("detail") {
                    Terminal.out("User: \(name)\n")
                    for role in response.roles {
                        let detail = try await Context.exitOnError { () async throws(ClientError) in
                            try await context.client.call(.roleGet, .with { $0.role = role })
                        }
                        Terminal.out("\n")
                        context.emit(try formatRole(context.printer, role, detail))
                    }
                    return
                }
                context.emit(
                    try context.printer.bytes(
                        response,
                        simple: "User: \(name)\nRoles:" + response.roles.map { " \($0)" }.joined() + "\n"
                    )
                )
            },
            Command(
                "grant-role",
                "<user name> <role name>",
                "Grants a role to a user",
                example: "  etcdctl user grant-role alice reader"
            ) { call in
                try arguments(call, 2...2, "user grant command requires user name and role name as its argument")
                let (context, response) = try await send(
                    call,
                    .userGrantRole,
                    .with {
                        $0.user = call.arguments[0]
                        $0.role = call.arguments[1]
                    }
                )
                try printWithHeader(
                    context,
                    response,
                    response.header,
                    "Role \(call.arguments[1]) is granted to user \(call.arguments[0])\n"
                )
            },
            Command("list", "", "Lists the users", example: "  etcdctl user list") { call in
                try arguments(call, 0...0, "user list command requires no arguments")
                let (context, response) = try await send(call, .userList, Etcdserverpb_AuthUserListRequest())
                context.emit(try context.printer.bytes(response, simple: response.users.map { $0 + "\n" }.joined()))
            },
            Command(
                "passwd",
                "<user name> [options]",
                "Changes a user's password",
                example: "  echo better | etcdctl user passwd alice --interactive=false",
                flags: [interactive]
            ) { call in
                try arguments(call, 1...1, "user passwd command requires user name as its argument")
                let password = try newPassword(call.arguments[0], interactive: call.bool("interactive"))
                // A member would accept it, and nobody could log in afterwards.
                if password.isEmpty { throw badArguments("empty password") }
                let context = try await connect(call)
                let response = try await AccessChecks.setPassword(password, of: call.arguments[0], context)
                try printWithHeader(context, response, response.header, "Password updated\n")
            },
            Command(
                "revoke-role",
                "<user name> <role name>",
                "Revokes a role from a user",
                example: "  etcdctl user revoke-role alice reader"
            ) { call in
                try arguments(call, 2...2, "user revoke-role requires user name and role name as its argument")
                let (context, response) = try await send(
                    call,
                    .userRevokeRole,
                    .with {
                        $0.name = call.arguments[0]
                        $0.role = call.arguments[1]
                    }
                )
                try printWithHeader(
                    context,
                    response,
                    response.header,
                    "Role \(call.arguments[1]) is revoked from user \(call.arguments[0])\n"
                )
            },
        ]
        return command
    }()

    // MARK: role

    static func formatRole(_ printer: Printer, _ role: String, _ response: Etcdserverpb_AuthRoleGetResponse) throws
        -> [UInt8]
    {
        func entry(_ permission: Authpb_Permission) -> String {
            let key = String(rawBytes: permission.key), end = String(rawBytes: permission.rangeEnd)
            if end.isEmpty { return "\t\(key)\n" }
            let range = end == "\0" ? "\t[\(key), <open ended>" : "\t[\(key), \(end))"
            let isPrefix = !key.isEmpty && prefixEnd(Array(permission.key)) == Array(permission.rangeEnd)
            return range + (isPrefix ? " (prefix \(key))" : "") + "\n"
        }
        var text = "Role \(role)\nKV Read:\n"
        if role == "root", response.perm.isEmpty {
            text += "\t[, <open ended>\nKV Write:\n\t[, <open ended>\n"
        } else {
            text +=
                response.perm.filter { $0.permType != .write }.map(entry).joined() + "KV Write:\n"
                + response.perm.filter { $0.permType != .read }.map(entry).joined()
        }
        return try printer.bytes(
            response,
            simple: text,
            fields: {
                printer.header(response.header)
                    + response.perm.map {
                        "\"PermType\" :  \($0.permType == .read ? "READ" : $0.permType == .write ? "WRITE" : "READWRITE")\n"
                            + "\"Key\" : \($0.key.quoted)\n\"RangeEnd\" : \($0.rangeEnd.quoted)\n"
                    }.joined()
            }
        )
    }

    /// The role name and the keys, which may be given in hexadecimal.
    private static func decoded(_ words: [String], _ call: Invocation) throws(CommandExit) -> [String] {
        guard call.bool(AccessChecks.hexFlag) else { return words }
        return try words.map { (word: String) throws(CommandExit) -> String in
            guard let bytes = [UInt8](hexDigits: word) else {
                throw badArguments("--\(AccessChecks.hexFlag) needs two hexadecimal digits for each byte: \(word.quoted)")
            }
            return String(rawBytes: bytes)
        }
    }

    /// The key range that the arguments and the flags specify.
    static func range(_ words: ArraySlice<String>, _ call: Invocation) throws(CommandExit) -> (Data, Data) {
        var key = Data(word: words.first ?? ""), end = Data()
        if key.isEmpty {
            if call.bool("prefix"), call.bool("from-key") {
                throw badArguments("--from-key and --prefix flags are mutually exclusive")
            }
            return (KeyRequests.zeroByte, call.bool("prefix") || call.bool("from-key") ? KeyRequests.zeroByte : Data())
        }
        if words.count == 1, call.bool("prefix"), call.bool("from-key") {
            throw badArguments("--from-key and --prefix flags are mutually exclusive")
        }
        if words.count > 1 {
            if call.bool("prefix") || call.bool("from-key") {
                throw badArguments(
                    "unexpected endkey argument with --\(call.bool("prefix") ? "prefix" : "from-key") flag"
                )
            }
            end = Data(word: words[words.startIndex + 1])
        }
        if call.bool("prefix") { KeyRequests.setPrefix(&key, &end) }
        if call.bool("from-key") { KeyRequests.setFromKey(&key, &end) }
        return (key, end)
    }

    static let role: Command = {
        var command = Command("role", "<subcommand>", "Adds, changes, lists and deletes roles", group: "authentication")
        let rangeFlags = { (verb: String) in
            [
                Flag("prefix", nil, .bool, "", "\(verb) all keys that begin with <key>"),
                Flag("from-key", nil, .bool, "", "\(verb) all keys greater than or equal to <key>"),
                Flag(AccessChecks.hexFlag, nil, .bool, "", "the role name and the keys are in hexadecimal, so they can have any bytes"),
            ]
        }
        command.commands = [
            Command("add", "<role name>", "Adds a role", example: "  etcdctl role add reader") { call in
                try arguments(call, 1...1, "role add command requires role name as its argument")
                let (context, response) = try await send(call, .roleAdd, .with { $0.name = call.arguments[0] })
                try printWithHeader(context, response, response.header, "Role \(call.arguments[0]) created\n")
            },
            Command("delete", "<role name>", "Deletes a role", example: "  etcdctl role delete reader") { call in
                try arguments(call, 1...1, "role delete command requires role name as its argument")
                let (context, response) = try await send(call, .roleDelete, .with { $0.role = call.arguments[0] })
                try printWithHeader(context, response, response.header, "Role \(call.arguments[0]) deleted\n")
            },
            Command("get", "<role name>", "Prints the permissions of a role", example: "  etcdctl role get reader") { call in
                try arguments(call, 1...1, "role get command requires role name as its argument")
                let (context, response) = try await send(call, .roleGet, .with { $0.role = call.arguments[0] })
                context.emit(try formatRole(context.printer, call.arguments[0], response))
            },
            Command(
                "grant-permission",
                "[options] <role name> <permission type> <key> [endkey]",
                "Grants a role the permission to read or write keys",
                long: "The permission type is read, write or readwrite.",
                example: """
                      etcdctl role grant-permission reader read --prefix /config/
                      etcdctl role grant-permission writer readwrite a c
                    """,
                flags: rangeFlags("grant")
            ) { call in
                try arguments(
                    call,
                    3...Int.max,
                    "role grant command requires role name, permission type, and key [endkey] as its argument"
                )
                var permission = Authpb_Permission()
                switch call.arguments[1].lowercased() {
                case "read": permission.permType = .read
                case "write": permission.permType = .write
                case "readwrite": permission.permType = .readwrite
                default: throw badArguments("invalid permission type: \(call.arguments[1])")
                }
                let words: [String] = try decoded([call.arguments[0]] + call.arguments[2...], call)
                (permission.key, permission.rangeEnd) = try range(words[1...], call)
                let context = try await connect(call)
                let response = try await AccessChecks.grant(permission, to: words[0], context)
                try printWithHeader(context, response, response.header, "Role \(words[0]) updated\n")
            },
            Command("list", "", "Lists the roles", example: "  etcdctl role list") { call in
                try arguments(call, 0...0, "role list command requires no arguments")
                let (context, response) = try await send(call, .roleList, Etcdserverpb_AuthRoleListRequest())
                context.emit(
                    try context.printer.bytes(
                        response,
                        simple: response.roles.map { $0 + "\n" }.joined(),
                        fields: {
                            context.printer.header(response.header) + "\"Roles\" :"
                                + response.roles.map { " \($0.quoted)" }.joined() + "\n"
                        }
                    )
                )
            },
            Command(
                "revoke-permission",
                "<role name> <key> [endkey]",
                "Revokes a permission from a role",
                example: "  etcdctl role revoke-permission reader --prefix /config/",
                flags: rangeFlags("revoke")
            ) { call in
                try arguments(
                    call,
                    2...Int.max,
                    "role revoke-permission command requires role name and key [endkey] as its argument"
                )
                let words: [String] = try decoded(call.arguments, call)
                let (key, end) = try range(words[1...], call)
                let (context, response) = try await send(
                    call,
                    .roleRevokePermission,
                    .with {
                        $0.role = words[0]
                        $0.key = key
                        $0.rangeEnd = end
                    }
                )
                let shown = words[1], last = String(rawBytes: end)
                let what =
                    last.isEmpty
                    ? "key \(shown)" : last == "\0" ? "range [\(shown), <open ended>" : "range [\(shown), \(last))"
                try printWithHeader(
                    context,
                    response,
                    response.header,
                    "Permission of \(what) is revoked from role \(words[0])\n"
                )
            },
        ]
        return command
    }()
}
