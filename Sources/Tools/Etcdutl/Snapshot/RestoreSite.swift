// The member for which `snapshot restore` and `recover` write a directory: their flags, completed from the member's `--config-file`.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdMembership
import EtcdServerConfiguration
import EtcdServerLog

struct RestoreSite {
    private enum Kind {
        /// Flags alone have described the cluster, or have named its members.
        case explicit
        /// Each member of the file's list is restored.
        case listed
        /// A cluster of one, which these members join by themselves.
        case automatic(others: [String])
        /// A cluster of one, for which the settings have to change.
        case replica
    }

    static let flag: Flag = Flag(
        "config-file", nil, .string, "",
        "The member's configuration file, or its environment file such as \(packageFile), in place of the flags that are not given")
    private static let packageFile: String = "/etc/default/etcd"
    /// As in the systemd unit that reads `packageFile`.
    private static let packageDirectory: String = "/var/lib/etcd"

    /// With the values from the file.
    private(set) var call: Invocation
    private(set) var settings: ServerConfiguration?
    /// The `AWS_` variables of an environment file.
    private(set) var bucketVariables: [String: String] = [:]
    private var kind: Kind = .explicit

    init(_ given: Invocation) throws(CommandExit) {
        call = given
        guard given.changed.contains(Self.flag.name) else { return }
        let settings: ServerConfiguration
        (settings, bucketVariables) = try Self.read(given.string(Self.flag.name), hasDirectory: given.changed.contains("data-dir"))
        self.settings = settings
        complete("name", settings.name)
        complete("data-dir", settings.dataDirectory)
        // Another data directory must not get the member's own log.
        if !given.changed.contains("data-dir") || POSIXFileSystem().isSameFile(given.string("data-dir"), settings.dataDirectory) {
            complete("wal-dir", settings.walDirectory)
        }
        complete("initial-advertise-peer-urls", settings.listen.advertisePeerURLs.map(\.description).joined(separator: ","))
        complete("backup-key-file", settings.backup.keyFile)
        if settings.backup.usesInstanceRole { complete(BackupCommands.roleFlag.name, "true") }
        if given.arguments.isEmpty { complete("from", settings.backup.directory) }
        if !given.changed.contains("initial-cluster") { try chooseCluster(settings) }
        complete("initial-cluster-token", settings.cluster.initialClusterToken)
    }

    private mutating func chooseCluster(_ settings: ServerConfiguration) throws(CommandExit) {
        guard settings.cluster.looksAfterMembers || settings.cluster.isReadReplica else {
            if settings.cluster.initialCluster.isEmpty {
                throw failure("the member uses discovery: name all members with --initial-cluster")
            }
            kind = .listed
            return complete("initial-cluster", settings.cluster.initialCluster)
        }
        let others: [String] = try exitOnError { try settings.listedMembers() }.map(\.name).filter { $0 != name && $0 != settings.name }
        kind = settings.cluster.isReadReplica ? .replica : .automatic(others: others)
        complete("initial-cluster", ownEntries.joined(separator: ","))
        // Go etcd and earlier releases tell clusters apart only by their IDs. Those who join never compare this token.
        complete("initial-cluster-token", "restored-" + hexadecimal(UInt64.random(in: 0...UInt64.max)))
    }

    private var name: String { call.string("name") }
    private var ownEntries: [String] { call.list("initial-advertise-peer-urls").map { "\(name)=\($0)" } }

    private mutating func complete(_ name: String, _ value: String) {
        guard !value.isEmpty, !call.changed.contains(name), let flag = call.command.flags.first(where: { $0.name == name }) else { return }
        call = call.setting(flag, to: value) ?? call
    }

    private static func read(_ path: String, hasDirectory: Bool) throws(CommandExit) -> (ServerConfiguration, [String: String]) {
        let content: [UInt8] = try exitOnError { try POSIXFileSystem().read(path) }
        let file: EnvironmentFile?
        do throws(ConfigurationError) { file = try EnvironmentFile(content) } catch { throw failure("\(path): \(error)") }
        var variables: [String: String]? = file?.variables
        if let given = variables, ["ETCD_DATA_DIR", "ETCD_CONFIG_FILE"].allSatisfy({ given[$0, default: ""].isEmpty }), !hasDirectory {
            guard POSIXFileSystem().isSameFile(path, packageFile) else {
                throw failure("\(path) has no ETCD_DATA_DIR: give --data-dir, which is \(packageDirectory) with the package and the image")
            }
            variables?["ETCD_DATA_DIR"] = packageDirectory
        }
        let outcome: ConfigurationOutcome = ServerConfiguration.parse(
            arguments: ["etcd"], environment: variables ?? ["ETCD_CONFIG_FILE": path],
            readFile: { $0 == path ? content : try POSIXFileSystem().read($0) }, defaultHost: DefaultHost.detect)
        switch outcome {
        case .run(let settings, let lines):
            for line in lines where line.level == .warn { warn(line, path) }
            for name in file?.unknownBucketVariables ?? [] where settings.backup.bucket != nil {
                ConsoleLog.warn("only a shell knows this value, so it has to be exported", ["path": .text(path), "setting": .text(name)])
            }
            return (settings, file?.bucketVariables ?? [:])
        case .failure(let problem): throw failure("a member cannot start with \(path): \(problem.message)")
        case .printHelp, .printVersion: throw failure("a member does not start with \(path)")
        }
    }

    /// A mistyped setting may be the one that says where the data belong. Its value may be a secret.
    private static func warn(_ line: ConfigurationLogLine, _ path: String) {
        for field in line.fields where ["key", "environment-variable", "data-dir"].contains(field.key) {
            guard case .string(let text) = field.value else { continue }
            ConsoleLog.warn(line.message, ["path": .text(path), "setting": .text(String(text.prefix { $0 != "=" }))])
        }
    }

    // MARK: The new cluster

    /// Whether the other machines have to run the command, too.
    var restoresOthers: Bool { Set(call.list("initial-cluster").map { $0.prefix { $0 != "=" } }).count > 1 }

    var gate: Gate? { if case .automatic(let others) = kind, !others.isEmpty { Gate(restoredWith: others.count + 1) } else { nil } }

    /// Why nobody could join if the data have authentication enabled; nil if they could, or need not.
    var barToJoining: String? {
        guard case .automatic = kind, let settings, settings.listsOthers, !settings.trustsPeers else { return nil }
        return "these data have authentication enabled, and the member's peer port verifies no certificates, so no other member could "
            + "join. Nothing was written. Give all members https peer URLs with --peer-trusted-ca-file, or --allow-unverified-join, and "
            + "repeat this command"
    }

    func nextSteps(in directory: DataDirectory, formerMembers: [ClusterMember]) -> String {
        let start: String = "wrote \(directory.path) for \(name). "
        let joining: String =
            "  On every other machine, read replicas too: stop the member, move its data directory and any --wal-dir away, and start it.\n"
            + "  Do not run this command there.\n"
        switch kind {
        case .explicit: return ""
        case .listed where !restoresOthers: return start + "Start it.\n"
        case .listed:
            return start + "Run this command on every other listed machine, from the same data and with its own settings. Then start all.\n"
        case .automatic where settings?.listsOthers == false:
            return start + "Start it. Read replicas join again when you have moved their data directories away.\n"
        case .automatic(let others):
            let opening: String? = gate.map {
                "The cluster serves clients when it has \($0.voters) voters, so "
                    + "\($0.voters - 1) of \(others.joined(separator: ", ")) must join.\n"
            }
            return start + "If a majority of the old cluster still serves, stop here. Otherwise:\n"
                + "  Start \(name) with its usual settings.\n" + joining + (opening ?? "")
        case .replica:
            let others: [String] = formerMembers.filter { $0.isLearner && $0.isStarted && $0.name != name }.sorted { $0.name < $1.name }
                .flatMap { learner in learner.peerURLs.map { "\(learner.name)=\($0)" } }
            return start + "It is the only voter now. Next:\n"
                + "  On all machines of the new cluster, remove --read-replica, and use these settings, with a list of these machines:\n"
                + "    --initial-cluster-state=auto\n    --initial-cluster=\((ownEntries + others).joined(separator: ","))\n"
                + (settings?.trustsPeers == true ? "" : "    --allow-unverified-join, if authentication is enabled\n")
                + "  Start \(name). It serves clients at once, so keep the old voters stopped.\n" + joining
        }
    }
}
