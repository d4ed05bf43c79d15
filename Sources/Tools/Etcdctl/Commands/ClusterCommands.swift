// The commands member, endpoint, move-leader, defrag, alarm and downgrade.

import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdServerConfiguration
import FoundationEssentials
import SwiftProtobuf

enum ClusterCommands {
    static let all: [Command] = [member, endpoint, moveLeader, defragment, alarm, downgrade]

    // MARK: member

    private static func memberID(_ text: String) throws(CommandExit) -> UInt64 {
        do { return try GoNumber.unsigned(text, base: 16) } catch {
            throw badArguments("bad member ID arg (\(error)), expecting ID in Hex")
        }
    }

    /// The value of `--peer-urls`. Throws if members would refuse one of the addresses.
    static func peerURLs(_ call: Invocation) throws(CommandExit) -> [String] {
        let texts = call.list("peer-urls")
        do { _ = try EndpointURL.list(texts) } catch { throw CommandExit(ExitCode.error, error.description) }
        return texts
    }

    private static func paddedHex(_ id: UInt64) -> String { hex(id, width: 16, pad: " ") }

    static let member: Command = {
        var command = Command(
            "member",
            "<subcommand>",
            "Lists, adds, changes, replaces and removes members of the cluster",
            long: """
                Lists, adds, changes, replaces and removes members of the cluster. "member list" prints the IDs of the members,
                which are hexadecimal.
                """,
            group: "cluster maintenance"
        )
        let urls = Flag("peer-urls", nil, .string, "", "peer URLs of the member, separated by commas")
        command.commands = [
            Command(
                "add",
                "<memberName> [options]",
                "Adds a member to the cluster",
                long: """
                    Adds a member to the cluster, and prints the settings with which to start it. A learner has no vote until it
                    is promoted.
                    """,
                example: """
                      etcdctl member add m4 --peer-urls=http://10.0.0.14:2380
                      etcdctl member add m5 --peer-urls=http://10.0.0.15:2380 --learner
                    """,
                flags: [urls, Flag("learner", nil, .bool, "", "add the member as a learner, which has no vote")]
            ) { call in
                guard let name = call.arguments.first else { throw badArguments("member name not provided") }
                if call.arguments.count > 1 {
                    var message = "too many arguments"
                    for word in call.arguments where word.lowercased().hasPrefix("http") {
                        message += ", did you mean --peer-urls=\(word)"
                    }
                    throw badArguments(message)
                }
                guard !call.list("peer-urls").isEmpty else { throw badArguments("member peer urls not provided") }
                let context = try await connect(call)
                let peers = try peerURLs(call), learner = call.bool("learner")
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(
                        .memberAdd,
                        .with {
                            $0.peerUrls = peers
                            $0.isLearner = learner
                        }
                    )
                }
                let new = response.member
                context.emit(
                    try context.printer.memberChange(
                        response,
                        simple:
                            "Member \(paddedHex(new.id)) added\(new.isLearner ? " as learner " : " ")to cluster \(paddedHex(response.header.clusterID))\n",
                        header: response.header,
                        member: new,
                        members: response.members
                    )
                )
                guard context.printer.format == .simple else { return }
                var cluster: [String] = []
                for member in response.members {
                    for url in member.peerUrls { cluster.append("\(member.id == new.id ? name : member.name)=\(url)") }
                }
                Terminal.out(
                    "\nETCD_NAME=\(name.quoted)\nETCD_INITIAL_CLUSTER=\(cluster.joined(separator: ",").quoted)\n"
                        + "ETCD_INITIAL_ADVERTISE_PEER_URLS=\(call.string("peer-urls").quoted)\n"
                        + "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
                )
            },
            Command(
                "list",
                "",
                "Lists the cluster's members",
                long:
                    "The columns are: ID, status, name, peer URLs, client URLs, and whether the member is a learner.",
                example: "  etcdctl member list --write-out=table",
                flags: [
                    Flag(
                        "consistency",
                        nil,
                        .string,
                        "l",
                        "l for linearizable, s for serializable",
                        choices: ["l", "s"]
                    )
                ]
            ) { call in
                let consistency = call.string("consistency"), linearizable = consistency != "s"
                guard ["l", "s"].contains(consistency) else {
                    throw CommandExit(ExitCode.badFeature, "unknown consistency flag \(consistency.quoted)")
                }
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(.memberList, .with { $0.linearizable = linearizable })
                }
                context.emit(try context.printer.members(response))
            },
            Command(
                "promote",
                "<memberID>",
                "Promotes a learner to a voting member",
                example: "  etcdctl member promote 8e9e05c52164694d"
            ) { call in
                guard call.arguments.count == 1 else { throw badArguments("member ID is not provided") }
                let id = try memberID(call.arguments[0])
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(.memberPromote, .with { $0.id = id })
                }
                context.emit(
                    try context.printer.memberChange(
                        response,
                        simple: "Member \(paddedHex(id)) promoted in cluster \(paddedHex(response.header.clusterID))\n",
                        header: response.header,
                        members: response.members
                    )
                )
            },
            Command(
                "remove",
                "<memberID>",
                "Removes a member from the cluster",
                example: "  etcdctl member remove 8e9e05c52164694d"
            ) { call in
                guard call.arguments.count == 1 else { throw badArguments("member ID is not provided") }
                let id = try memberID(call.arguments[0])
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(.memberRemove, .with { $0.id = id })
                }
                context.emit(
                    try context.printer.memberChange(
                        response,
                        simple: "Member \(paddedHex(id)) removed from cluster \(paddedHex(response.header.clusterID))\n",
                        header: response.header,
                        members: response.members
                    )
                )
            },
            ReplaceCommand.command(urls),
            Command(
                "update",
                "<memberID> [options]",
                "Changes the peer URLs of a member",
                example: "  etcdctl member update 8e9e05c52164694d --peer-urls=http://10.0.0.11:2380",
                flags: [urls]
            ) { call in
                guard call.arguments.count == 1 else { throw badArguments("member ID is not provided") }
                let id = try memberID(call.arguments[0])
                guard !call.list("peer-urls").isEmpty else { throw badArguments("member peer urls not provided") }
                let context = try await connect(call)
                let peers = try peerURLs(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(
                        .memberUpdate,
                        .with {
                            $0.id = id
                            $0.peerUrls = peers
                        }
                    )
                }
                context.emit(
                    try context.printer.memberChange(
                        response,
                        simple: "Member \(paddedHex(id)) updated in cluster \(paddedHex(response.header.clusterID))\n",
                        header: response.header,
                        members: response.members
                    )
                )
            },
        ]
        command.additions = ["replace"]
        return command
    }()

    // MARK: endpoints

    private static let clusterFlag = Flag("cluster", nil, .bool, "", "all members of the cluster, not only --endpoints")

    /// The endpoints from the flags; with `--cluster`, the endpoints of all members.
    static func targets(_ call: Invocation, _ context: Context) async throws -> [String] {
        guard Settings.isOn("cluster", call) else { return context.client.configuration.endpoints }
        do throws(ClientError) {
            return try await listMembers(context.client).flatMap(\.clientUrls)
        } catch {
            throw failed(error).wrapped { "failed to fetch endpoints from etcd cluster member list: \($0)" }
        }
    }

    /// How long a member may take to return the list that it has itself.
    private static let ownListTimeout = Duration.seconds(2)

    /// The members of the cluster, confirmed by a quorum. Without a quorum, those that any member knows, because operators then need
    /// the status of all members most.
    private static func listMembers(_ client: Client) async throws(ClientError) -> [Etcdserverpb_Member] {
        do throws(ClientError) {
            return try await client.call(.memberList, .with { $0.linearizable = true }).members
        } catch {
            guard error.code == .unavailable || error.code == .deadlineExceeded,
                let response = try? await client.call(.memberList, .init(), timeout: ownListTimeout)
            else { throw error }
            return response.members
        }
    }

    /// Whether the list of endpoints is empty. Commands that send one request to each endpoint then succeed without any request.
    private static func hasNoEndpoints(_ call: Invocation) throws(CommandExit) -> Bool {
        guard !Settings.isOn("cluster", call) else { return false }
        return try Settings.endpoints(call).isEmpty
    }

    static let endpoint: Command = {
        var command = Command(
            "endpoint",
            "<subcommand>",
            "Checks members one by one",
            group: "cluster maintenance"
        )
        command.persistentFlags = [clusterFlag]
        command.commands = [
            Command(
                "hashkv",
                "",
                "Prints a hash of each member's keys and their history",
                long: "Members have different data if their hashes at the same revision differ.",
                example: "  etcdctl endpoint hashkv --cluster --write-out=table",
                flags: [Flag("rev", nil, .int, "0", "last revision that the hash includes (0: the latest)")]
            ) { call in
                if try hasNoEndpoints(call) { return Terminal.out(try Context.printer(call).hashKV([])) }
                let context = try await connect(call)
                let revision = call.int("rev")
                var rows: [(endpoint: String, response: Etcdserverpb_HashKVResponse)] = []
                var failure: CommandExit?
                for endpoint in try await targets(call, context) {
                    do {
                        let timeout = try await context.timeoutOfDatabaseWork(at: endpoint)
                        let response = try await context.client.call(
                            .hashKV, .with { $0.revision = revision }, at: endpoint, timeout: timeout)
                        rows.append((endpoint, response))
                    } catch {
                        failure = failed(error)
                        Terminal.error("Failed to get the hash of endpoint \(endpoint) \(failed(error).parenthesized)\n")
                    }
                }
                Terminal.out(try context.printer.hashKV(rows))
                if let failure { throw failure }
            },
            Command(
                "health",
                "",
                "Checks whether each member is healthy",
                long: """
                    A member is healthy if it responds to a linearizable read and no alarm is raised. The exit code is 1 if a
                    member is unhealthy.
                    """,
                example: "  etcdctl endpoint health --cluster"
            ) { call in
                if try hasNoEndpoints(call) { return Terminal.out(try Context.printer(call).health([]).out) }
                let context = try await connect(call, authenticates: false, logger: "client")
                let targets = try await targets(call, context)
                let probes = await withTaskGroup(of: (Int, Probe).self) { group in
                    for (index, target) in targets.enumerated() {
                        group.addTask { (index, await probe(target, context)) }
                    }
                    var found: [(Int, Probe)] = []
                    for await one in group { found.append(one) }
                    return found.sorted { $0.0 < $1.0 }.map(\.1)
                }
                let list = probes.map(\.health)
                let text = try context.printer.health(list)
                Terminal.error(text.error)
                Terminal.out(text.out)
                if list.contains(where: { !$0.error.isEmpty }) {
                    throw CommandExit(ExitCode.error, "unhealthy cluster", cause: probes.compactMap(\.cause).first)
                }
            },
            Command(
                "status",
                "",
                "Prints each member's version, sizes, leader and progress",
                long: """
                    The columns are: endpoint, ID, version, storage version, database size, size in use, percentage not in use,
                    quota, whether the member is the leader, whether it is a learner, Raft term, Raft index, applied index,
                    errors, and the target version of a downgrade and whether it is enabled. The errors include a backup that fails
                    or has no full snapshot. Machine-readable formats print this problem as a warning on standard error instead.
                    """,
                example: "  etcdctl endpoint status --cluster --write-out=table"
            ) { call in
                if try hasNoEndpoints(call) { return Terminal.out(try Context.printer(call).status([])) }
                let context = try await connect(call)
                var rows: [(endpoint: String, response: Etcdserverpb_StatusResponse)] = []
                var failure = false
                for endpoint in try await targets(call, context) {
                    do {
                        rows.append((endpoint, try await context.client.call(.status, .init(), at: endpoint)))
                    } catch {
                        Terminal.error("Failed to get the status of endpoint \(endpoint) \(failed(error).parenthesized)\n")
                        failure = true
                    }
                }
                // A member does not put these among its errors, because clients would then take it for unhealthy. For the same reason,
                // they stay out of the formats that programs read.
                let problems = await inParallel(rows.map(\.endpoint)) { endpoint in
                    let security = context.client.configuration.security
                    return try? await MetricsPage.fetch(at: endpoint, security: security, timeout: MemberQueries.statusTimeout)
                        .backupProblem
                }
                for case (let index, let problem?) in problems.enumerated() {
                    if context.printer.format == .simple || context.printer.format == .table {
                        rows[index].response.errors.append(problem)
                    } else {
                        Terminal.error("Warning: at endpoint \(rows[index].endpoint), \(problem)\n")
                    }
                }
                Terminal.out(try context.printer.status(rows))
                if failure { throw CommandExit(ExitCode.error) }
            },
        ]
        return command
    }()

    /// A member's health, and why it has not responded.
    private typealias Probe = (health: EndpointHealth, cause: String?)

    private static func probe(_ endpoint: String, _ context: Context) async -> Probe {
        let start = ContinuousClock.now
        var health = EndpointHealth(endpoint: endpoint, isHealthy: false, took: "", error: "")
        do {
            do {
                _ = try await context.client.call(.range, .with { $0.key = .init("health".utf8) }, at: endpoint)
            } catch let error where error.message == "etcdserver: permission denied" {
                // A member that refuses permission is healthy: it does so only after it has reached consensus with the cluster.
            }
            health.isHealthy = true
            health.took = goText(.now - start)
            do {
                let alarms = try await context.client.call(.alarm, .with { $0.action = .get }, at: endpoint).alarms
                if !alarms.isEmpty {
                    health.isHealthy = false
                    health.error =
                        "Active Alarm(s): "
                        + alarms.map {
                            $0.alarm == .nospace ? "NOSPACE " : $0.alarm == .corrupt ? "CORRUPT " : "UNKNOWN "
                        }.joined()
                }
            } catch {
                health.isHealthy = false
                health.error = "Unable to fetch the alarm list"
            }
        } catch {
            health.error = failed(error).message ?? ""
            health.took = goText(.now - start)
            return (health, failed(error).cause)
        }
        return (health, nil)
    }

    /// The endpoint of the leader, and its identifier. All endpoints are asked at once, so that a bad one delays nothing.
    private static func findLeader(_ client: Client) async throws -> (endpoint: String, id: UInt64) {
        let all = client.endpoints
        return try await withThrowingTaskGroup(of: (String, Etcdserverpb_StatusResponse).self) { group in
            for endpoint in all { group.addTask { (endpoint, try await client.call(.status, .init(), at: endpoint)) } }
            defer { group.cancelAll() }
            var failure: CommandExit?
            while let result = await group.nextResult() {
                switch result {
                case .success(let (endpoint, status)): if status.leader == status.header.memberID { return (endpoint, status.leader) }
                case .failure(let error): failure = failure ?? failed(error)
                }
            }
            throw failure ?? badArguments("no leader endpoint given at [\(all.joined(separator: " "))]")
        }
    }

    static let moveLeader = Command(
        "move-leader",
        "<transferee-member-id>",
        "Transfers leadership to another member",
        long:
            "Transfers leadership to the member with this hexadecimal ID. The leader must be one of --endpoints.",
        example: "  etcdctl --endpoints=127.0.0.1:2379 move-leader 8e9e05c52164694d",
        group: "cluster maintenance"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("move-leader command needs 1 argument") }
        let target: UInt64
        do { target = try GoNumber.unsigned(call.arguments[0], base: 16) } catch { throw badArguments("\(error)") }
        let context = try await connect(call)
        let leader = try await findLeader(context.client)
        let response = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.moveLeader, .with { $0.targetID = target }, at: leader.endpoint)
        }
        context.emit(try context.printer.bytes(response, simple: "Leadership transferred from \(hex(leader.id)) to \(hex(target))\n"))
    }

    static let defragment = Command(
        "defrag",
        "",
        "Returns free space in the members' database files to the disk",
        long: "Defragments the members at --endpoints one after another. Meanwhile, a member may respond slowly.",
        example: "  etcdctl defrag --cluster",
        flags: [clusterFlag],
        group: "cluster maintenance"
    ) { call in
        let context = try await connect(call)
        var failures = 0
        for endpoint in try await targets(call, context) {
            let start = ContinuousClock.now
            do {
                try await Progress.showing({ "defragmenting \(endpoint), \(Progress.seconds(since: start))" }) {
                    let timeout = try await context.timeoutOfDatabaseWork(at: endpoint)
                    _ = try await context.client.call(.defragment, .init(), at: endpoint, timeout: timeout)
                }
                Terminal.out("Finished defragmenting etcd member[\(endpoint)]. took \(goText(.now - start))\n")
            } catch {
                Terminal.error(
                    "Failed to defragment etcd member[\(endpoint)]. took \(goText(.now - start)). \(failed(error).parenthesized)\n"
                )
                failures += 1
            }
        }
        if failures > 0 { throw CommandExit(ExitCode.error) }
    }

    static let alarm: Command = {
        var command = Command(
            "alarm",
            "<subcommand>",
            "Lists and disarms alarms",
            long:
                "A member raises an alarm if its database is full (NOSPACE) or differs from the others' (CORRUPT).",
            group: "cluster maintenance"
        )
        command.commands = [
            Command("disarm", "", "Disarms all alarms", example: "  etcdctl alarm disarm") { call in
                guard call.arguments.isEmpty else { throw badArguments("alarm disarm command accepts no arguments") }
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    let raised = try await context.listAlarms()
                    // The combined response has no header, as in Go's etcdctl.
                    var disarmed = Etcdserverpb_AlarmResponse()
                    for alarm in raised.alarms {
                        let response = try await context.client.call(
                            .alarm,
                            .with {
                                $0.action = .deactivate
                                $0.memberID = alarm.memberID
                                $0.alarm = alarm.alarm
                            }
                        )
                        disarmed.alarms += response.alarms
                    }
                    return disarmed
                }
                context.emit(try context.printer.alarms(response))
            },
            Command("list", "", "Lists all raised alarms", example: "  etcdctl alarm list") { call in
                guard call.arguments.isEmpty else { throw badArguments("alarm list command accepts no arguments") }
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.listAlarms()
                }
                context.emit(try context.printer.alarms(response))
            },
        ]
        return command
    }()

    static let downgrade: Command = {
        var command = Command(
            "downgrade",
            "<TARGET_VERSION>",
            "Prepares the cluster for members of the previous minor version",
            long: """
                Prepares the cluster for members of the previous minor version. After "downgrade enable", replace the members
                one by one. Versions have the form MAJOR.MINOR.
                """,
            group: "cluster maintenance"
        )
        func subcommand(_ verb: String, _ short: String, _ action: Etcdserverpb_DowngradeRequest.DowngradeAction) -> Command {
            Command(
                verb,
                verb == "cancel" ? "" : "<TARGET_VERSION>",
                short,
                example: "  etcdctl downgrade \(verb)\(verb == "cancel" ? "" : " 3.6")"
            ) { call in
                var version = ""
                if verb != "cancel" {
                    guard let first = call.arguments.first else { throw badArguments("TARGET_VERSION not provided") }
                    guard call.arguments.count == 1 else { throw badArguments("too many arguments") }
                    version = first
                    if version.isEmpty { throw badArguments("target version not provided") }
                }
                let target = version
                let context = try await connect(call)
                let response = try await Context.exitOnError { () async throws(ClientError) in
                    try await context.client.call(
                        .downgrade,
                        .with {
                            $0.action = action
                            $0.version = target
                        }
                    )
                }
                context.emit(
                    try context.printer.bytes(
                        response,
                        simple: "Downgrade \(verb) success, cluster version \(response.version)\n"
                    )
                )
            }
        }
        command.commands = [
            subcommand("cancel", "Cancels a downgrade", .cancel),
            subcommand("enable", "Begins a downgrade to the previous minor version", .enable),
            subcommand("validate", "Checks whether a downgrade is possible", .validate),
        ]
        return command
    }()
}
