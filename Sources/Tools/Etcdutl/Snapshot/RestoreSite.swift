// The member for which `snapshot restore` and `recover` write a directory: their flags, completed from the member's `--config-file`.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdRestore
import EtcdServerConfiguration

struct RestoreSite {
    private enum Kind {
        /// Flags alone have described the cluster.
        case explicit
        /// Each member of the list is restored.
        case listed
        /// A cluster of one, which these members join by themselves.
        case automatic(others: [String])
        /// A cluster of one, for which the settings have to change.
        case replica
    }

    static let flag: Flag = Flag(
        "config-file", nil, .string, "",
        "The member's configuration file, static pod manifest, or environment file such as \(SettingsFile.packageFile), "
            + "from which the command takes the settings that you do not give as flags")

    /// With the values from the file.
    private(set) var call: Invocation
    private(set) var settings: ServerConfiguration?
    /// The `AWS_` variables of an environment file.
    private(set) var bucketVariables: [String: String] = [:]
    /// The files without which the command cannot be repeated.
    private(set) var settingsPaths: [String] = []
    /// The highest revision in `--own-backup`.
    var revisionOfNamedBackup: Int64 = 0
    private var kind: Kind = .explicit

    init(_ given: Invocation) throws(CommandExit) {
        call = given
        guard given.changed.contains(Self.flag.name) else { return }
        let file = try exitOnError { try SettingsFile(given.string(Self.flag.name), given) }
        let settings = file.settings
        bucketVariables = file.bucketVariables
        settingsPaths = file.paths + [settings.backup.keyFile, settings.backup.access.proxyAuthFile].filter { !$0.isEmpty }
        self.settings = settings
        kind = .listed
        complete("name", settings.name)
        complete("data-dir", settings.dataDirectory)
        // Another data directory must not get the member's own log.
        let directory = call.string("data-dir")
        if DataDirectory(directory).member == settings.layout.member || call.disk.isSameFile(directory, settings.dataDirectory) {
            complete("wal-dir", settings.walDirectory)
        }
        complete("initial-advertise-peer-urls", settings.listen.advertisePeerURLs.map(\.description).joined(separator: ","))
        complete("backup-key-file", settings.backup.keyFile)
        if settings.backup.access.usesInstanceRole { complete(BackupCommands.roleFlag.name, "true") }
        if !given.changed.contains("backup-proxy") {
            for (name, text) in settings.backup.access.values(of: BucketAccess.readingFlags) { complete(name, text) }
        }
        if given.arguments.isEmpty { complete("from", settings.backup.directory) }
        if !given.changed.contains("initial-cluster") { try chooseCluster(settings) }
        // Clients and Go members tell clusters apart only by their IDs. But members that are restored one by one need the same token.
        let fresh = "restored-" + hexadecimal(UInt64.random(in: 0...UInt64.max))
        complete("initial-cluster-token", restoresOthers ? settings.cluster.initialClusterToken : fresh)
    }

    private mutating func chooseCluster(_ settings: ServerConfiguration) throws(CommandExit) {
        guard settings.cluster.looksAfterMembers || settings.cluster.isReadReplica else {
            if settings.cluster.initialCluster.isEmpty {
                throw failure("the member uses discovery: name all members with --initial-cluster")
            }
            return complete("initial-cluster", settings.cluster.initialCluster)
        }
        let others: [String] = try exitOnError { try settings.listedMembers() }.map(\.name).filter { $0 != name && $0 != settings.name }
        kind = settings.cluster.isReadReplica ? .replica : .automatic(others: others)
        complete("initial-cluster", ownEntries.joined(separator: ","))
    }

    private var name: String { call.string("name") }
    private var ownEntries: [String] { call.list("initial-advertise-peer-urls").map { "\(name)=\($0)" } }

    private mutating func complete(_ name: String, _ value: String) {
        guard !value.isEmpty, !call.changed.contains(name), let flag = call.command.flags.first(where: { $0.name == name }) else { return }
        call = call.setting(flag, to: value) ?? call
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

    /// In a cluster that has grown by `member add`, each member's list ends with that member.
    private func warning(of formerMembers: [ClusterMember], in directory: DataDirectory) -> String {
        guard var settings else { return "" }
        if case .listed = kind { settings.cluster.initialCluster = call.string("initial-cluster") }
        guard !settings.cluster.initialCluster.isEmpty, let listed = try? settings.listedMembers() else { return "" }
        let urls = Set(listed.flatMap(\.peerURLs).map(\.description))
        let missing = formerMembers.filter { former in
            !former.isLearner && !listed.contains { $0.name == former.name } && urls.isDisjoint(with: former.peerURLs)
        }
        if missing.isEmpty { return "" }
        let names = missing.map { ($0.isStarted ? $0.name : hexadecimal($0.id)).quoted }.sorted().joined(separator: ", ")
        let remedy =
            switch kind {
            case .listed where call.command.name == "recover": "add them later with `etcdctl member add`"
            case .listed: "move \(directory.path) and any --wal-dir away, and restore every machine with the complete --initial-cluster"
            default: "add them to --initial-cluster on all machines"
            }
        return "WARNING: the data had voters that --initial-cluster lacks: \(names). If the new cluster needs them, \(remedy).\n"
    }

    func nextSteps(in directory: DataDirectory, formerMembers: [ClusterMember]) -> String {
        let start: String = warning(of: formerMembers, in: directory) + "wrote \(directory.path) for \(name). "
        let joining: String =
            "  On every other machine, read replicas too: stop the member, move its data directory and any --wal-dir away, and start it.\n"
            + "  Do not run this command there.\n"
        switch kind {
        case .explicit: return ""
        case .listed where !restoresOthers: return start + "Start it.\n"
        case .listed:
            return start + "Run this command on every other listed machine, from the same data, with its own settings and "
                + "--initial-cluster=\(call.string("initial-cluster").shellWord). Then start all.\n"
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
                .flatMap { learner in learner.peerURLs.map { "\(learner.name)=\($0)".quotedIfUnprintable } }
            return start + "It is the only voter now. Next:\n"
                + "  On all machines of the new cluster, remove --read-replica, and use these settings, with a list of these machines:\n"
                + "    --initial-cluster-state=auto\n    --initial-cluster=\((ownEntries + others).joined(separator: ","))\n"
                + (settings?.trustsPeers == true ? "" : "    --allow-unverified-join, if authentication is enabled\n")
                + "  Start \(name). It serves clients at once, so keep the old voters stopped.\n" + joining
        }
    }
}
