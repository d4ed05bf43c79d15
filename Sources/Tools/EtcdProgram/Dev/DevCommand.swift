// `etcd dev`: reads its flags, prepares ports, directory and certificates for a cluster on this machine, and says how to use it.

import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdServerConfiguration
import EtcdThreads
import EtcdTransportSecurity
import FoundationEssentials

struct DevCommand {
    static let name = "dev"
    /// How many clusters fit beside each other without `--port`.
    private static let clustersMax = 50
    /// Ten years, so that the certificates of a kept cluster need no renewal.
    private static let certificateDays: Int64 = 3650
    /// The user of the client's certificate, who may still do everything after `etcdctl auth enable`.
    private static let user = "root"

    private static let root: Command = {
        var command = Command(
            name, "[flags] [-- flags for all members]", "Starts a cluster on this machine, for development and tests. Ctrl-C ends it.",
            example: "  etcd dev --tls\n  etcd dev --members=5 --data-dir=my-cluster -- --auto-compaction-retention=1h",
            flags: [
                Flag("members", nil, .int, "3", "the number of members, from 1 to 9"),
                Flag("tls", nil, .bool, "", "make certificates, and require them from clients and members"),
                Flag("data-dir", nil, .string, "", "keep the cluster in this directory, or continue with it (default: a temporary one)"),
                Flag("port", nil, .int, "2379", "the first member's client port; without this flag, others are tried if it is in use"),
            ])
        command.mentionsFlags = false
        // The parser treats a command without a function as a group of commands.
        command.run = { _ in }
        return Command("etcd", "", "", commands: [command])
    }()

    /// Runs the command on the main thread, without tasks: see `DevMember.start`.
    /// - Parameter words: the arguments after the program's name.
    /// - Returns: the exit code.
    static func run(_ words: [String]) -> Int32 {
        switch Parser.parse(root, words) {
        case .help(let path):
            Terminal.out(Help.text(path))
            return Program.finish(CommandExit(0))
        case .failure(let message, let path):
            Terminal.error("Error: \(message)\n" + (path.map(Help.usage) ?? ""))
            return 1
        case .run(let call):
            do {
                try DevCommand(call).run()
                return Program.finish(CommandExit(0))
            } catch {
                return Program.finish(error as? CommandExit ?? CommandExit(1, "\(error)"))
            }
        }
    }

    private let call: Invocation
    private let wanted: DevLayout
    private let began = HostClock.now()

    private init(_ call: Invocation) throws {
        self.call = call
        wanted = DevLayout(memberCount: Int(call.int("members")), port: Int(call.int("port")), usesTLS: call.bool("tls"))
        guard DevLayout.memberCounts.contains(wanted.memberCount) else { throw Self.outside(DevLayout.memberCounts, flag: "members") }
        guard wanted.possiblePorts.contains(wanted.port) else { throw Self.outside(wanted.possiblePorts, flag: "port") }
        if call.changed.contains("data-dir"), call.string("data-dir").isEmpty { throw CommandExit(1, "--data-dir must not be empty") }
        try checkMemberFlags()
    }

    private static func outside(_ range: ClosedRange<Int>, flag: String) -> CommandExit {
        CommandExit(1, "--\(flag) must be between \(range.lowerBound) and \(range.upperBound)")
    }

    /// Refuses flags after `--` that a member would refuse, or with which the members would not form this cluster.
    private func checkMemberFlags() throws {
        guard let first = call.arguments.first else { return }
        guard first.hasPrefix("-") else { throw CommandExit(1, "unexpected argument \(first.quoted): see etcd dev --help") }
        let secure = DevLayout(memberCount: 1, port: wanted.port, usesTLS: true)
        let reserved =
            secure.flags(of: secure.members[0], in: "") + ["config-file", "wal-dir", "force-new-cluster", "help", "h", "version"]
        func name(_ flag: String) -> Substring { flag.drop { $0 == "-" }.prefix { $0 != "=" } }
        if let flag = call.arguments.first(where: { $0.hasPrefix("-") && reserved.map(name).contains(name($0)) }) {
            throw CommandExit(1, "--\(name(flag)) cannot be passed to the members of etcd dev: see etcd dev --help")
        }
        let outcome = ServerConfiguration.parse(
            arguments: ["etcd"] + wanted.flags(of: wanted.members[0], in: "") + call.arguments, environment: [:],
            readFile: { try POSIXFileSystem().read($0) })
        if case .failure(let failure) = outcome { throw CommandExit(1, "the flags after --: \(failure.message)") }
    }

    private func run() throws {
        let signals = DevSupervisor.blockSignals()
        let parent = ProcessEnvironment.variables["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        let directory = call.changed.contains("data-dir") ? try DevDirectory.kept(call.string("data-dir")) : try .temporary(in: parent)
        do {
            let stored = try directory.layout()
            let (layout, reservations) = try reservePorts(stored: stored, in: directory)
            if layout.usesTLS { try makeCertificates(layout, in: directory) }
            if stored == nil { try directory.store(layout) }
            let members = try makeMembers(layout, reservations, in: directory)
            defer { withExtendedLifetime(reservations) {} }
            try DevSupervisor(members, signals: signals).run(isNew: stored == nil) { try announce(members, layout, in: directory) }
        } catch {
            try? directory.close()
            throw error
        }
        try directory.close()
    }

    // MARK: Preparation

    /// - Returns: the layout with its final ports, and for each member the reservations, that of its client port first.
    private func reservePorts(stored: DevLayout?, in directory: DevDirectory) throws -> (DevLayout, [[PortReservation]]) {
        if let stored {
            let kept = [
                ("members", "\(stored.memberCount)", stored.memberCount == wanted.memberCount),
                ("port", "\(stored.port)", stored.port == wanted.port), ("tls", "\(stored.usesTLS)", stored.usesTLS == wanted.usesTLS),
            ]
            for (flag, value, isSame) in kept where !isSame && call.changed.contains(flag) {
                throw CommandExit(
                    1, "the cluster in \(directory.path) was made with --\(flag)=\(value): leave the flag out, or choose another --data-dir"
                )
            }
        }
        var layout = stored ?? wanted
        var firstInUse: Int?
        for _ in 0..<(stored != nil || call.changed.contains("port") ? 1 : Self.clustersMax) {
            do {
                let reservations = try layout.members.map { try $0.ports.map(PortReservation.init) }
                if let firstInUse {
                    Terminal.error(
                        "Port \(firstInUse) is in use, so this cluster begins at \(layout.port): etcdctl needs the lines below.\n")
                }
                return (layout, reservations)
            } catch let used as PortReservation.InUse {
                firstInUse = firstInUse ?? used.port
                layout.port += 10 * DevLayout.portStep
            }
        }
        let remedy = stored == nil ? "choose another --port" : "free it, because the cluster in \(directory.path) keeps its ports"
        throw CommandExit(1, "port \(firstInUse ?? layout.port) is in use: \(remedy)")
    }

    /// Makes the certificates that are missing. Those that exist stay, because programs of the user may have copies.
    private func makeCertificates(_ layout: DevLayout, in directory: DevDirectory) throws {
        let folder = CertificateFolder(DevLayout.certificates(in: directory.path), now: Int64(Date().timeIntervalSince1970))
        let (disk, days) = (POSIXFileSystem(), Self.certificateDays)
        let isNewAuthority = try folder.makeAuthorities(days: days).contains { $0.kind == .created }
        for name in layout.members.map(\.name) where try isNewAuthority || !disk.exists(folder.folder(of: name) + "/peer.crt") {
            let hosts = CertificateFolder.hosts(ofMember: name, adding: [])
            _ = try folder.issue(member: name, hosts: hosts, into: folder.folder(of: name), days: days, overwrites: true)
        }
        if try isNewAuthority || !disk.exists(folder.folder(of: Self.user) + "/client.crt") {
            _ = try folder.issue(user: Self.user, into: folder.folder(of: Self.user), days: days, overwrites: true)
        }
    }

    private func makeMembers(_ layout: DevLayout, _ reservations: [[PortReservation]], in directory: DevDirectory) throws -> [DevMember] {
        // The user's variables are meant for another member. They could send all members to its data, or into its cluster.
        let ignored = ProcessEnvironment.variables.keys.filter { $0.hasPrefix("ETCD_") }.sorted()
        if !ignored.isEmpty { Terminal.error("Ignoring \(ignored.joined(separator: ", ")). Flags for the members go after --.\n") }
        let environment = ProcessEnvironment.entries.filter { entry in
            !["ETCD_", "SWIFT_ETCD_DEFAULTS=", "NOTIFY_SOCKET="].contains(where: entry.hasPrefix)
        }
        let program = try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")
        // The members share one cgroup, and each would take its whole limit. The user's own flag comes later, and so wins.
        let share: [String] = ServerConfiguration.memoryFlags(sharedBy: layout.memberCount) { try POSIXFileSystem().read($0) }
        return zip(layout.members, reservations).map { place, reservations in
            DevMember(
                place, program: program, flags: layout.flags(of: place, in: directory.path) + share + call.arguments,
                environment: environment,
                directory: directory.path, reservation: reservations[0])
        }
    }

    // MARK: Output

    private func announce(_ members: [DevMember], _ layout: DevLayout, in directory: DevDirectory) throws {
        let running = members.filter { $0.process != nil }
        let files = CertificateFolder.clientVariables(folder: "\(DevLayout.certificates(in: directory.path))/\(Self.user)")
        let settings =
            [(name: "ETCDCTL_ENDPOINTS", path: running.map(\.place.clientURL).joined(separator: ","))] + (layout.usesTLS ? files : [])
        // The shell may still have the settings for another cluster, such as the last one with TLS.
        let stale = (layout.usesTLS ? [] : files.map(\.name)) + ["ETCDCTL_USER", "ETCDCTL_PASSWORD", "ETCDCTL_DISCOVERY_SRV"]
        let commands = ["unset " + stale.joined(separator: " ")] + settings.map { "export \($0.name)=\($0.path.shellWord)" }
        try directory.publish(environment: commands)
        let tenths = (HostClock.now() - began).wholeNanoseconds / 100_000_000
        let rows = running.map { "  \($0.place.name)  \($0.place.clientURL)  process \($0.process ?? 0)" }
        let fate = directory.isTemporary ? "They are deleted at the end; --data-dir keeps them." : "They stay for the next start."
        Terminal.out(
            """
            The cluster is ready after \(tenths / 10).\(tenths % 10) s:

            \(rows.joined(separator: "\n"))

            Status page: \(running.first?.place.pageURL ?? "")/status
            Data and logs are in \(directory.path). \(fate)
            For etcdctl, paste this into another terminal:

            \(commands.map { "  " + $0 }.joined(separator: "\n"))
              etcdctl endpoint status -w table

            Kill a member's process to try a failure. Ctrl-C ends the cluster.

            """)
    }
}
