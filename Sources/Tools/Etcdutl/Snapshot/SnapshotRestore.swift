// snapshot restore: creates a data directory for one member of a new cluster that starts with a snapshot's keys.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdStateMachine

struct SnapshotRestore {
    /// The default size of the database's memory mapping, as in etcd. It is larger than any database, but only reserves addresses
    /// and no memory.
    static let mapBytesDefault: UInt64 = 10 << 30
    /// The largest permitted mapping. A larger one could fail, because the address space is limited.
    private static let mapBytesMax: UInt64 = 1 << 44

    private let source: String
    private let name: String
    private let dataDirectory: DataDirectory
    private let skipsHashCheck: Bool
    private let mapBytes: UInt64
    private let bump: UInt64
    private let cluster: RestoredCluster
    private let site: RestoreSite
    /// Whether the data directory has the member's old data, which are set aside when the new ones are ready.
    var replacesMember: Bool = false
    /// Those of the old cluster, if they are known.
    var learners: [ClusterMember] = []

    /// Parses and checks the flags.
    /// - Parameters:
    ///   - source: the path of a snapshot, or of a member's database.
    ///   - bump: the number by which to raise the revision.
    ///   - state: names the restored state. Members that are restored to different states get different identifiers, and so refuse
    ///     each other.
    init(_ site: RestoreSite, source: String, skipsHashCheck: Bool, bump: UInt64, state: String = "") throws(CommandExit) {
        // The URL is not repeated, because it can have a password.
        if BucketURL.isURL(source), Self.object(source) == nil {
            throw badArguments("a URL needs --from, and must be a member's --backup-to. Download any other snapshot first")
        }
        let call: Invocation = site.call
        self.site = site
        self.bump = bump
        self.source = source
        self.skipsHashCheck = skipsHashCheck
        name = call.string("name")
        let wanted = call.unsigned("initial-memory-map-size")
        mapBytes = wanted == 0 ? Self.mapBytesDefault : min(wanted, Self.mapBytesMax)
        let directory = call.string("data-dir")
        dataDirectory = DataDirectory(directory.isEmpty ? name + ".etcd" : directory, wal: call.string("wal-dir"))
        cluster = RestoredCluster(
            try Self.members(call).map { ($0.name, $0.peerURLs.map(\.description)) }, token: call.string("initial-cluster-token") + state)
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
    var obstacle: String? { NewDataDirectory.obstacle(dataDirectory) }

    /// - Parameters:
    ///   - snapshot: reads a snapshot of a backup; nil to copy the file `source`.
    ///   - history: names the history that the new cluster continues; nil if that is unknown.
    ///   - complete: called with the path of the copied database before the members in it are replaced; may change the copy.
    func run(from snapshot: BackupSnapshotReader? = nil, history: HistoryNote? = nil, complete: (String) throws -> Void = { _ in }) throws {
        let fields: KeyValuePairs<String, ConsoleLog.Value> = [
            "path": .text(source), "wal-dir": .text(dataDirectory.wal), "data-dir": .text(dataDirectory.path),
            "snap-dir": .text(dataDirectory.snapshots), "initial-memory-map-size": .number(Int64(mapBytes)),
        ]
        if site.settings != nil, !replacesMember, let obstacle {
            throw failure(
                "\(obstacle)\nStop the member, and move its data directory and any --wal-dir away. Keep them until the restore is checked")
        }
        try exitOnError {
            try NewDataDirectory.build(dataDirectory, replacesMember: replacesMember) { new in
                ConsoleLog.info("restoring snapshot", fields)
                try disk.createDirectory(new.staged.snapshots, mode: 0o700)
                try copyDatabase(snapshot, to: new.staged.database)
                try complete(new.staged.database)
                try changeDatabase(new.staged.database)
                try history?.write(in: new.staged, disk)
                try MemberFiles(new.staged, disk).write(gate: site.gate)
                // A flag that is left from an earlier recovery would open the gate.
                try MemberFiles(new.staged, disk).markForced(site.settings?.cluster.forceNewCluster == true)
                let origin: ClusterOrigin? = origin(of: new.staged.database)
                guard let local = cluster.members.first(where: { $0.name == name }) else {
                    throw failure("couldn't find local name \(name.quoted) in the initial cluster configuration")
                }
                if replacesMember { ConsoleLog.info("set the old data aside", ["path": .text(try dataDirectory.setAside(disk))]) }
                try cluster.writeLog(of: local.id, origin: origin, in: new.staged, disk, create: new.createLog(metadata:))
            }
        }
        ConsoleLog.info("restored snapshot", fields)
    }

    /// What the operator has to do after `run`; empty without `--config-file`.
    var nextSteps: String { site.nextSteps(in: dataDirectory, learners: learners) }

    // MARK: The database

    /// - Returns: nil unless `source` is the URL of a full snapshot in a bucket.
    static func object(_ source: String) -> (backup: String, name: BackupFileName)? {
        guard (try? BucketURL(parentDirectory(of: source))) != nil, let last = source.split(separator: "/").last,
            let name = BackupFileName(String(last)),
            name.isSnapshot
        else { return nil }
        return (parentDirectory(of: source), name)
    }

    private func copyDatabase(_ snapshot: BackupSnapshotReader?, to path: String) throws {
        if snapshot == nil, let (location, name) = Self.object(source) {
            return try BackupCommands.withBackup(location, site.call, variables: site.bucketVariables) { backup in
                guard let file = try backup.files().first(where: { $0.name == name }) else {
                    throw failure("\(backup.path) has no \(name)")
                }
                try copyDatabase(backup.snapshot(file), to: path)
            }
        }
        let output = try disk.open(path, .createNew)
        defer { output.close() }
        try Progress.show("copying the database", total: (try? disk.status(source))?.sizeBytes ?? 0) { progress in
            if let snapshot {
                try snapshot.copy(to: output, didCopy: progress.advance)
            } else {
                let ending: SnapshotFile.Ending = try SnapshotFile(source, site.call).copy(to: output, progress)
                if !skipsHashCheck { try ending.requireHash() }
            }
            try output.synchronizeData()
        }
        try disk.syncDirectory(parentDirectory(of: path))
    }

    private func changeDatabase(_ path: String) throws {
        var options = DatabaseOptions()
        options.reservedMapBytes = Int(mapBytes)
        let database = try openBackend(path, site.call) { () throws(BBoltError) in
            try Database.open(path, fileSystem: disk, options: options)
        }
        defer { database.close() }
        if let bar = site.barToJoining, try database.beginRead().hasAuthentication() { throw failure(bar) }
        let transaction = try database.beginWrite()
        ConsoleLog.info("Trimming membership information from the backend...")
        try cluster.replaceMembers(in: transaction)
        for member in cluster.members {
            ConsoleLog.info(
                "added member",
                [
                    "cluster-id": .text(hexadecimal(cluster.id)), "local-member-id": .text("0"),
                    "added-peer-id": .text(hexadecimal(member.id)), "added-peer-peer-urls": .texts(member.peerURLs),
                    "added-peer-is-learner": .flag(false),
                ]
            )
        }
        if bump > 0 { try raiseRevision(transaction, from: try database.beginRead().latestRevision()) }
        try transaction.commit()
    }

    private func raiseRevision(_ transaction: WriteTransaction, from latest: Int64) throws {
        let revision: Int64 = try transaction.raiseRevision(from: latest, by: bump)
        ConsoleLog.info(
            "bumping latest revision",
            [
                "latest-revision": .number(latest), "bump-amount": .number(Int64(bump)),
                "new-latest-revision": .number(revision),
            ]
        )
        ConsoleLog.info("marking revision compacted", ["revision": .number(revision)])
    }

    private func origin(of path: String) -> ClusterOrigin? {
        do {
            var options: DatabaseOptions = DatabaseOptions()
            (options.readOnly, options.reservedMapBytes) = (true, Int(mapBytes))
            let database: Database = try Database.open(path, fileSystem: disk, options: options)
            defer { database.close() }
            let origin: ClusterOrigin = try cluster.origin(of: database.beginRead(), random: .random(in: 1...UInt64.max))
            guard cluster.members.count > 1 else { return origin }
            ConsoleLog.info(
                "all members must be restored to this origin; to restore the same data again later, use a new --initial-cluster-token",
                ["origin": .text(origin.description)])
            return origin
        } catch {
            ConsoleLog.warn("members cannot tell whether they were restored to the same data", ["error": .text("\(error)")])
            return nil
        }
    }
}
