// snapshot restore: creates a data directory for one member of a new cluster that starts with a snapshot's keys.
//
// The cluster has a new identity. Therefore the members in the file are replaced, and a log is written as if a leader of term 1 had
// added the new members. Every member of the cluster is restored from the same file with its own name, and all members get the same
// log.

import Crypto
import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdStateMachine
import EtcdWAL

struct SnapshotRestore {
    /// The default size of the database's memory mapping, as in etcd. It is larger than any database, but only reserves addresses
    /// and no memory.
    static let mapBytesDefault: UInt64 = 10 << 30
    /// The largest permitted mapping. A larger one could fail, because the address space is limited.
    private static let mapBytesMax: UInt64 = 1 << 44
    private static let pieceBytes = 1 << 20
    /// The size of the SHA-256 that follows the database in a snapshot.
    private static let digestBytes: UInt64 = 32
    /// The size of a database is a multiple of `sectorBytes`. If a file has `digestBytes` more, it is a snapshot with a digest.
    private static let sectorBytes: UInt64 = 512

    private let source: String
    private let name: String
    private let dataDirectory: DataDirectory
    private let skipsHashCheck: Bool
    private let mapBytes: UInt64
    private let bump: UInt64
    private let token: String
    private let members: [ClusterMember]
    private let call: Invocation

    /// Parses and checks the flags.
    /// - Parameters:
    ///   - source: the path of a snapshot, or of a member's database.
    ///   - bump: the number by which to raise the revision.
    ///   - state: names the restored state. Members that are restored to different states get different identifiers, and so refuse
    ///     each other.
    init(_ call: Invocation, source: String, skipsHashCheck: Bool, bump: UInt64, state: String = "") throws(CommandExit) {
        self.call = call
        self.bump = bump
        self.source = source
        self.skipsHashCheck = skipsHashCheck
        name = call.string("name")
        token = call.string("initial-cluster-token") + state
        let wanted = call.unsigned("initial-memory-map-size")
        mapBytes = wanted == 0 ? Self.mapBytesDefault : min(wanted, Self.mapBytesMax)
        let directory = call.string("data-dir")
        dataDirectory = DataDirectory(directory.isEmpty ? name + ".etcd" : directory, wal: call.string("wal-dir"))
        let token = token
        members = try Self.members(call).map { member in
            let urls = member.peerURLs.map(\.description)
            return ClusterMember(id: ClusterMember.identifier(peerURLs: urls, token: token), name: member.name, peerURLs: urls)
        }.sorted { $0.id < $1.id }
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
        try exitOnError {
            try NewDataDirectory.build(dataDirectory) { new in
                ConsoleLog.info("restoring snapshot", fields)
                try disk.createDirectory(new.staged.snapshots, mode: 0o700)
                try copyDatabase(snapshot, to: new.staged.database)
                try complete(new.staged.database)
                try changeDatabase(new.staged.database)
                try history?.write(in: new.staged, disk)
                try writeLog(new, origin: origin(of: new.staged.database))
            }
        }
        ConsoleLog.info("restored snapshot", fields)
    }

    // MARK: The database

    private func copyDatabase(_ snapshot: BackupSnapshotReader?, to path: String) throws {
        let output = try disk.open(path, .createNew)
        defer { output.close() }
        try Progress.show("copying the database", total: (try? disk.status(source))?.sizeBytes ?? 0) { progress in
            if let snapshot { try copy(snapshot, to: output, progress) } else { try copySource(to: output, progress) }
            try output.synchronizeData()
        }
        try disk.syncDirectory(parentDirectory(of: path))
    }

    private func copy(_ snapshot: BackupSnapshotReader, to output: any File, _ progress: Progress) throws {
        var (snapshot, offset) = (snapshot, UInt64(0))
        while let piece = try snapshot.next() {
            try output.write(piece, at: offset)
            offset += UInt64(piece.count)
            progress.advance(by: piece.count)
        }
    }

    /// Copies the database without the digest, and verifies the digest.
    private func copySource(to output: any File, _ progress: Progress) throws {
        if try disk.status(source)?.isDirectory == true {
            throw failure("read \(source): is a directory\nThe directory of a member's --backup-to is restored with --from")
        }
        let input = try disk.open(source, .read)
        defer { input.close() }
        let size = try input.size()
        // The first line is that of Go etcd.
        guard size >= Self.digestBytes else { throw failure("seek \(source): invalid argument\n\(size) bytes are too few for a snapshot") }
        let hasDigest = size % Self.sectorBytes == Self.digestBytes
        let end = hasDigest ? size - Self.digestBytes : size

        var hash = SHA256()
        var offset: UInt64 = 0
        while offset < end {
            let piece = try input.read(count: Int(min(UInt64(Self.pieceBytes), end - offset)), at: offset)
            guard !piece.isEmpty else { throw failure("read \(source): unexpected EOF") }
            hash.update(data: piece)
            try output.write(Bytes(piece), at: offset)
            offset += UInt64(piece.count)
            progress.advance(by: piece.count)
        }

        if skipsHashCheck { return }
        guard hasDigest else { throw failure("snapshot missing hash but --skip-hash-check=false") }
        let expected = try input.read(count: Int(Self.digestBytes), at: end)
        let computed = Array(hash.finalize())
        guard expected == computed else {
            throw failure("expected sha256 \(Self.list(expected)), got \(Self.list(computed))")
        }
    }

    private static func list(_ bytes: [UInt8]) -> String {
        "[" + bytes.map { "\($0)" }.joined(separator: " ") + "]"
    }

    /// Replaces the members, and sets the applied index and term to the end of the log that `writeLog` creates.
    private func changeDatabase(_ path: String) throws {
        var options = DatabaseOptions()
        options.reservedMapBytes = Int(mapBytes)
        let database = try openBackend(path, call) { () throws(BBoltError) in
            try Database.open(path, fileSystem: disk, options: options)
        }
        defer { database.close() }
        let transaction = try database.beginWrite()
        ConsoleLog.info("Trimming membership information from the backend...")
        for bucket in [Bucket.members, .membersRemoved] {
            if try transaction.bucket(bucket.name) != nil { try transaction.deleteBucket(bucket.name) }
            _ = try transaction.createBucketIfMissing(bucket.name)
        }
        let rows = try transaction.createBucketIfMissing(Bucket.members.name)
        for member in members {
            try rows.put(member.rowKey, member.rowValue)
            ConsoleLog.info(
                "added member",
                [
                    "cluster-id": .text(hexadecimal(clusterID)), "local-member-id": .text("0"),
                    "added-peer-id": .text(hexadecimal(member.id)), "added-peer-peer-urls": .texts(member.peerURLs),
                    "added-peer-is-learner": .flag(false),
                ]
            )
        }
        if bump > 0 { try raiseRevision(transaction, from: try latestRevision(database.beginRead())) }
        let meta = try transaction.createBucketIfMissing(Bucket.meta.name)
        try meta.put(MetaKey.consistentIndex, storedNumber(LogIndex(members.count)))
        try meta.put(MetaKey.term, storedNumber(Self.term))
        try transaction.commit()
    }

    private func latestRevision(_ reader: ReadTransaction) throws -> Int64 {
        guard var cursor = try reader.bucket(Bucket.key.name)?.cursor(), try cursor.last() else { return 0 }
        return RevisionKey(cursor.key)?.revision.main ?? 0
    }

    /// Adds an empty row at the raised revision and marks everything before it as compacted. Watches that start at an older
    /// revision then fail, instead of silently missing changes that the old cluster made after the snapshot.
    private func raiseRevision(_ transaction: WriteTransaction, from latest: Int64) throws {
        let (raised, overflows) = UInt64(latest).addingReportingOverflow(bump)
        guard !overflows, let revision = Int64(exactly: raised) else {
            throw failure("revision \(latest) cannot be raised by \(bump)")
        }
        ConsoleLog.info(
            "bumping latest revision",
            [
                "latest-revision": .number(latest), "bump-amount": .number(Int64(bump)),
                "new-latest-revision": .number(revision),
            ]
        )
        let key = RevisionKey(Revision(main: revision)).bytes
        try transaction.createBucketIfMissing(Bucket.key.name).put(key, Bytes())
        ConsoleLog.info("marking revision compacted", ["revision": .number(revision)])
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.scheduledCompactRevision, key)
    }

    /// Members that are restored one by one must get the same origin, also from different files with equal data.
    private func origin(of path: String) -> ClusterOrigin? {
        guard members.count > 1 else { return ClusterOrigin(.random(in: 1...UInt64.max)) }
        do {
            var options: DatabaseOptions = DatabaseOptions()
            (options.readOnly, options.reservedMapBytes) = (true, Int(mapBytes))
            let database: Database = try Database.open(path, fileSystem: disk, options: options)
            defer { database.close() }
            let origin: ClusterOrigin = try ClusterOrigin(restored: database.beginRead())
            ConsoleLog.info(
                "all members must be restored to this origin; to restore the same data again later, use a new --initial-cluster-token",
                ["origin": .text(origin.description)])
            return origin
        } catch {
            ConsoleLog.warn("members cannot tell whether they were restored to the same data", ["error": .text("\(error)")])
            return nil
        }
    }

    // MARK: The log

    static let term: Term = 1

    private var clusterID: ClusterID { ClusterMember.clusterIdentifier(of: members.map(\.id)) }

    private func writeLog(_ new: NewDataDirectory, origin: ClusterOrigin?) throws {
        guard let local = members.first(where: { $0.name == name }), let first = members.first else {
            throw failure("couldn't find local name \(name.quoted) in the initial cluster configuration")
        }
        try OriginNote(new.staged, disk, cluster: clusterID, member: local.id).write(origin)
        var log = try new.createLog(metadata: LogMetadata(memberID: local.id, clusterID: clusterID).encoded())
        let entries = members.enumerated().map { position, member in
            let change = ConfChange(type: .addNode, nodeID: member.id, context: Bytes(member.json.encoded))
            return Entry(term: Self.term, index: LogIndex(position) + 1, type: .confChange, data: change.encoded())
        }
        let commit = LogIndex(entries.count)
        try log.save(entries, HardState(term: Self.term, vote: first.id, commit: commit))
        let confState = ConfState(voters: members.map(\.id))
        // Members of 3.6 and earlier need a `.snap` file to start.
        let membership = Membership(clusterID: clusterID, localID: local.id, members: members)
        try SnapshotFiles(disk, directory: new.staged.snapshots).save(
            Snapshot(
                data: membership.v2Snapshot,
                metadata: SnapshotMetadata(confState: confState, index: commit, term: Self.term)
            )
        )
        try log.saveSnapshot(WALSnapshot(index: commit, term: Self.term, confState: confState))
        try log.close()
    }
}
