// snapshot status, snapshot restore.

import EtcdBBolt
import EtcdBackup
import EtcdCommandLineKit
import EtcdRestore

enum SnapshotCommands {
    static let command: Command = {
        var command = Command("snapshot", "<subcommand>", "Manages etcd node snapshots")
        command.commands = [restore, status]
        return command
    }()

    private static let status: Command = {
        var command = Command("status", "<filename>", "Gets backend snapshot status of a given file") { call in
            guard call.arguments.count == 1 else { throw badArguments("snapshot status requires exactly one argument") }
            let path = call.arguments[0]
            try requireFile(path)
            let format = try OutputFormat(call)
            Terminal.out(try format.text(try exitOnError { try checkedStatus(of: path, call) }))
        }
        command.flags = [
            BackupCommands.keyFlag, Flag("skip-hash-check", nil, .bool, "", "Do not check the SHA-256 at the end of the file"),
        ]
        command.long = """
            Checks the file and prints its hash, revision, number of keys, size and storage version,
            separated by commas if --write-out is simple. It fails if the SHA-256 at the end of a snapshot
            is wrong or cut off. A compressed or encrypted file is unpacked into TMPDIR.
            """
        return command
    }()

    private static func checkedStatus(of path: String, _ call: Invocation) throws -> SnapshotStatus {
        func status(_ path: String) throws -> SnapshotStatus {
            let file: SharedDatabase = try SharedDatabase(path, call)
            defer { withExtendedLifetime(file) {} }
            return try SnapshotStatus(file.database.beginRead())
        }
        func check(_ ending: SnapshotFile.Ending) throws {
            // A database from a data directory has no hash.
            if case .nothing = ending { return }
            if !call.bool("skip-hash-check") { try ending.requireHash() }
        }
        let file: SnapshotFile = try SnapshotFile(path, call)
        guard file.isPlain else {
            return try withScratchFolder(in: temporaryDirectory, named: "etcdutl-status") { folder in
                try check(try file.unpack(to: folder + "/db", call))
                return try status(folder + "/db")
            }
        }
        // The database comes first, so that its errors are those of Go etcd.
        let found: SnapshotStatus = try status(path)
        if !file.isBareDatabase {
            try check(try call.showing("checking the hash", total: file.sizeBytes) { try file.copy(to: nil, didRead: $0) })
        }
        return found
    }

    /// The flags that describe the new cluster, and this member of it.
    static let newClusterFlags: [Flag] =
        [
            RestoreSite.flag,
            Flag("data-dir", nil, .string, "", "Path to the output data directory"),
            Flag("wal-dir", nil, .string, "", "Path to the WAL directory (use --data-dir if none given)"),
            Flag(
                "initial-cluster",
                nil,
                .string,
                "default=http://localhost:2380",
                "Initial cluster configuration for restore bootstrap"
            ),
            Flag(
                "initial-cluster-token",
                nil,
                .string,
                "etcd-cluster",
                "Initial cluster token for the etcd cluster during restore bootstrap"
            ),
            Flag(
                "initial-advertise-peer-urls",
                nil,
                .string,
                "http://localhost:2380",
                "List of this member's peer URLs to advertise to the rest of the cluster"
            ),
            Flag("name", nil, .string, "default", "Human-readable name for this member"),
            Flag(
                "initial-memory-map-size",
                nil,
                .uint,
                "\(SnapshotRestore.mapBytesDefault)",
                "Address space to reserve for the database in bytes (0: the default)"
            ),
        ] + RevisionFlags.flags

    private static let restore = Command(
        "restore",
        "{<filename> | --from {backup}} --data-dir {output dir} [options]",
        "Restores an etcd member snapshot to an etcd directory",
        example: """
              # A member with --initial-cluster-state=auto, from its own backup. The other members join it.
              etcdutl snapshot restore --config-file=/etc/default/etcd

              # The same as it was ten minutes ago.
              etcdutl snapshot restore --config-file=/etc/default/etcd --at='10m ago'

              # A snapshot file, without the member's settings.
              etcdutl snapshot restore snapshot.db --data-dir=m1.etcd --name=m1 \\
                --initial-cluster=m1=http://10.0.0.1:2380 --initial-advertise-peer-urls=http://10.0.0.1:2380
            """,
        flags: newClusterFlags + BackupRestore.flags + NewerHistories.flags + SourceChecks.flags + [
            Flag(
                "skip-hash-check",
                nil,
                .bool,
                "",
                "Ignore snapshot integrity hash value (required if copied from data directory)"
            )
        ]
    ) { given in
        var site: RestoreSite = try RestoreSite(given)
        let call: Invocation = site.call
        site.revisionOfNamedBackup = try NewerHistories.checkOwnBackup(site)
        if call.changed.contains("from") { return try BackupRestore.run(site) }
        if site.settings != nil, call.arguments.isEmpty {
            throw badArguments("the member has no --backup-to: name a snapshot file, or --from")
        }
        try BackupRestore.refuseFlags(call)
        guard call.arguments.count == 1 else { throw badArguments("snapshot restore requires exactly one argument") }
        Terminal.out(try SnapshotRestore(site, source: call.arguments[0]).run().nextSteps)
    }
}
