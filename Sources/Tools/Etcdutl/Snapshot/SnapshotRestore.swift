// snapshot restore: creates a data directory for one member of a new cluster that starts with a snapshot's keys.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdDataDirectory
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdMessages
import EtcdRestore
import EtcdServerConfiguration

struct SnapshotRestore {
    /// The default size of the database's memory mapping, as in etcd. It is larger than any database, but only reserves addresses
    /// and no memory.
    static let mapBytesDefault: UInt64 = 10 << 30
    /// The largest permitted mapping. A larger one could fail, because the address space is limited.
    private static let mapBytesMax: UInt64 = 1 << 44

    private let source: String
    private let dataDirectory: DataDirectory
    private let mapBytes: UInt64
    private let cluster: NewCluster
    private let site: RestoreSite

    /// Parses and checks the flags.
    /// - Parameters:
    ///   - source: the path of a snapshot, or of a member's database.
    ///   - state: names the restored state. Members that are restored to different states get different identifiers, and so refuse
    ///     each other.
    init(_ site: RestoreSite, source: String, state: String = "") throws(CommandExit) {
        // The URL is not repeated, because it can have a password.
        if BucketURL.isURL(source), Self.object(source) == nil {
            throw badArguments("a URL needs --from, and must be a member's --backup-to. Download any other snapshot first")
        }
        let call: Invocation = site.call
        // A wrong combination of flags is reported before any backup is read.
        _ = try RevisionFlags.amount(call)
        self.site = site
        self.source = source
        let name = call.string("name")
        let wanted = call.unsigned("initial-memory-map-size")
        mapBytes = wanted == 0 ? Self.mapBytesDefault : min(wanted, Self.mapBytesMax)
        let directory = call.string("data-dir")
        dataDirectory = DataDirectory(directory.isEmpty ? name + ".etcd" : directory, wal: call.string("wal-dir"))
        let members = try Self.members(call).map { ($0.name, $0.peerURLs.map(\.description)) }
        cluster = try exitOnError { try NewCluster(members, token: call.string("initial-cluster-token") + state, localName: name) }
    }

    private static func members(_ call: Invocation) throws(CommandExit) -> [InitialMember] {
        var configuration = ServerConfiguration()
        configuration.name = call.string("name")
        configuration.cluster.initialCluster = call.string("initial-cluster")
        configuration.cluster.initialClusterToken = call.string("initial-cluster-token")
        do throws(EndpointURLError) {
            configuration.listen.advertisePeerURLs = try EndpointURL.list(call.string("initial-advertise-peer-urls"))
        } catch {
            throw failure(error.description)
        }
        do throws(ConfigurationError) {
            return try configuration.checkedBootstrapMembers()
        } catch {
            // etcdutl prints this error without the server's prefix.
            let prefix = "error setting up initial cluster: "
            throw failure(
                error.description.hasPrefix(prefix)
                    ? String(error.description.dropFirst(prefix.count)) : error.description
            )
        }
    }

    /// Why the data directory cannot take the restore; nil if it can.
    var obstacle: String? {
        do { try Installation(.intoVacancy, in: files, keeping: keptNames).requireVacancy() } catch { return "\(error)" }
        return nil
    }

    private var files: MemberDirectory { MemberDirectory(dataDirectory, site.call.disk) }

    /// The entries of the data directory that this command and the member need, as with RKE2.
    private var keptNames: [String] {
        let disk: any FileSystem = site.call.disk
        let names: [String] = site.settingsPaths.compactMap { disk.names(from: dataDirectory.path, to: $0)?.first }
        // RKE2 and k3s keep the member's name beside its settings, and would choose another one without that file.
        let hasName: Bool = !names.isEmpty && (try? disk.exists(join(dataDirectory.path, "name"))) == true
        return Set(names + (hasName ? ["name"] : [])).subtracting([DataDirectory.memberName]).sorted()
    }

    /// Restores the file, or the object in a bucket.
    func run() throws -> Outcome {
        let own = OwnBackup(site)
        let outcome = try restoreFile(RevisionBump(site, own))
        own.warnOfOmissions(by: nil)
        return outcome
    }

    private func restoreFile(_ bump: RevisionBump) throws -> Outcome {
        let call: Invocation = site.call
        if let (location, name) = Self.object(source) {
            return try BackupCommands.withBackup(location, call, variables: site.bucketVariables) { backup in
                guard let file = try backup.files().first(where: { $0.name == name }) else {
                    throw failure("\(backup.path) has no \(name)")
                }
                try SourceChecks.refuseCorruption(of: name, in: backup, call)
                return try run(.snapshot(file, in: backup), bump)
            }
        }
        if let name = Self.snapshotName(source) {
            let backup = BackupDirectory(parentDirectory(of: source), fileSystem: call.disk, key: try call.backupKey())
            try SourceChecks.refuseCorruption(of: name, in: backup, call)
        }
        guard let member = SourceChecks.directory(of: source, site) else { return try run(.file(source, check: check), bump) }
        guard let state = try SourceChecks.withLog(in: member, site) else { return try run(.file(source, check: { _ in }), bump) }
        ConsoleLog.info("the WAL beside the database has later writes, which are restored, too", ["path": .text(source)])
        return try run(.survivors(state), bump)
    }

    private func check(_ ending: SnapshotFile.Ending) throws(RestoreError) {
        guard site.call.bool("skip-hash-check") else { return try ending.requireHash() }
        guard case .nothing = ending else { return }
        ConsoleLog.warn(
            "the database of a running or crashed member may lack the last writes; if its log is sound, etcdutl recover restores them, too",
            ["path": .text(source)])
    }

    /// The revision of the data, and what the operator has to do now. The text is empty without `--config-file`.
    typealias Outcome = (revision: Int64, nextSteps: String)

    func run(_ data: RestoreSource, _ bump: RevisionBump, history: HistoryNote? = nil, _ kind: Installation.Kind = .intoVacancy) throws
        -> Outcome
    {
        let fields: KeyValuePairs<String, ConsoleLog.Value> = [
            "path": .text(source), "wal-dir": .text(dataDirectory.wal), "data-dir": .text(dataDirectory.path),
            "snap-dir": .text(dataDirectory.snapshots), "initial-memory-map-size": .number(Int64(mapBytes)),
        ]
        var restore = Restore(cluster, random: .random(in: 1...UInt64.max))
        restore.bump = bump
        restore.keptNames = keptNames
        restore.history = history
        restore.databaseOptions.reservedMapBytes = Int(mapBytes)
        let staged = try exitOnError {
            do {
                return try restore.stage(data, kind, in: dataDirectory, site.call) { ConsoleLog.info("restoring snapshot", fields) }
            } catch let error as UnopenedDatabase {
                throw panic(opening: error.path, error.description)
            } catch let error as DirectoryError
                where site.settings != nil && [.notEmpty(dataDirectory.path), .hasLog(dataDirectory.wal)].contains(error)
            {
                let kept: String = keptNames.map { join(dataDirectory.path, $0) }.joined(separator: ", ")
                throw failure(
                    "\(error)\nStop the member, and move the files of its data directory and any --wal-dir away. Keep them for now"
                        + (kept.isEmpty ? "" : "\nLeave the member's settings in place: \(kept)"))
            }
        }
        if let bar = site.barToJoining, staged.state.hasAuthentication {
            try staged.abandon()
            throw failure(bar)
        }
        log(staged)
        try staged.commit(gate: site.gate, hasForceFlag: site.settings?.cluster.forceNewCluster == true)
        if kind == .replacing, let copy = try files.newestCopyLayout() {
            ConsoleLog.info(
                "set the old data aside", ["path": .text(copy.member), "snap-dir": .text(copy.snapshots), "wal-dir": .text(copy.wal)])
        }
        ConsoleLog.info("restored snapshot", fields)
        return (staged.state.revision, site.nextSteps(in: dataDirectory, formerMembers: staged.state.members))
    }

    /// - Returns: nil unless `source` is the URL of a full snapshot in a bucket.
    static func object(_ source: String) -> (backup: String, name: BackupFileName)? {
        guard (try? BucketURL(parentDirectory(of: source))) != nil, let name = snapshotName(source) else { return nil }
        return (parentDirectory(of: source), name)
    }

    private static func snapshotName(_ source: String) -> BackupFileName? {
        source.split(separator: "/").last.flatMap { BackupFileName(String($0)) }.flatMap { $0.isSnapshot ? $0 : nil }
    }

    private func log(_ staged: StagedMember) {
        ConsoleLog.info("Trimming membership information from the backend...")
        for member in cluster.members {
            ConsoleLog.info(
                "added member",
                [
                    "cluster-id": .text(hexadecimal(cluster.identity.clusterID)), "local-member-id": .text("0"),
                    "added-peer-id": .text(hexadecimal(member.id)), "added-peer-peer-urls": .texts(member.peerURLs),
                    "added-peer-is-learner": .flag(false),
                ])
        }
        if staged.bump > 0 {
            let raised = ConsoleLog.Value.number(staged.raisedRevision)
            ConsoleLog.info(
                "bumping latest revision",
                ["latest-revision": .number(staged.state.revision), "bump-amount": .number(staged.bump), "new-latest-revision": raised])
            ConsoleLog.info("marking revision compacted", ["revision": raised])
        }
        switch staged.origin {
        case .success where cluster.members.count == 1: break
        case .success(let origin):
            ConsoleLog.info(
                "all members must be restored to this origin; to restore the same data again later, use a new --initial-cluster-token",
                ["origin": .text(origin.description)])
        case .failure(let error):
            ConsoleLog.warn("members cannot tell whether they were restored to the same data", ["error": .text("\(error)")])
        }
    }
}
