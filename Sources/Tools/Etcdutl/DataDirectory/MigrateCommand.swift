// migrate: prepares a stopped member's data directory for another version of etcd.
//
// 3.6 added only the row `storageVersion` to the database format of 3.5; 3.7 only changes its value. Before a downgrade, the
// command searches the log for requests that the older version would not understand. A database with a storage version must also
// contain all members, but 3.5 stored some of them elsewhere. The command therefore corrects the members' rows to match the log.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdRestore
import EtcdStateMachine
import SwiftProtobuf

enum MigrateCommand {
    private static let oldest = SemanticVersion(3, 5)
    /// The first version that has a storage version.
    private static let firstWithVersion = SemanticVersion(3, 6)

    static let command = Command(
        "migrate",
        "",
        "Migrates schema of etcd data dir files to make them compatible with different etcd version",
        flags: [
            Flag("data-dir", nil, .string, "", "Path to the etcd data dir"),
            Flag(
                "target-version",
                nil,
                .string,
                "",
                "Target etcd version to migrate contents of data dir. Minimal value 3.5. Format \"X.Y\" for example 3.6."
            ),
            Flag(
                "force",
                nil,
                .bool,
                "",
                "Ignore migration failure and forcefully override storage version. Not recommended."
            ),
        ]
    ) { call in
        try require(["data-dir", "target-version"], call)
        let target = try target(call.string("target-version"))
        try run(DataDirectory(call.string("data-dir")), to: target, isForced: call.bool("force"), call)
    }

    static func target(_ text: String) throws(CommandExit) -> SemanticVersion {
        guard text.count(where: { $0 == "." }) == 1 else {
            throw badArguments("wrong target version format, expected \"X.Y\", got \(text.quoted)")
        }
        guard let version = SemanticVersion(text + ".0") else {
            for part in text.split(separator: ".", omittingEmptySubsequences: false) {
                do throws(NumberError) {
                    _ = try GoNumber.int(String(part))
                } catch {
                    throw badArguments("failed to parse target version: \(error)")
                }
            }
            throw badArguments("failed to parse target version: \(text).0 is not in dotted-tri format")
        }
        guard version >= oldest else {
            throw badArguments("target version \"\(version.minorDescription)\" not supported. Minimal \"3.5\"")
        }
        return version
    }

    private static func run(
        _ directory: DataDirectory,
        to target: SemanticVersion,
        isForced: Bool,
        _ call: Invocation
    ) throws(CommandExit) {
        try requireFile(directory.database)
        let database = try openBackend(directory.database, call) { () throws(BBoltError) in
            try Database.open(directory.database, fileSystem: call.disk)
        }
        defer { database.close() }
        try exitOnError {
            let meta = try StoredMeta(database.beginRead())
            let current = try version(of: meta)
            if current == target {
                try correctMembers(in: database, meta, directory)
                ConsoleLog.info("storage version up-to-date", ["storage-version": .text(current.minorDescription)])
                return
            }
            let log: StoppedLog
            do throws(RestoreError) {
                log = try StoppedLog(directory, applied: meta.consistentIndex, POSIXFileSystem())
            } catch {
                ConsoleLog.error("Failed to finalize config", ["error": .text(error.description)])
                throw failure(error.description)
            }
            let rows = try membershipChanges(database.beginRead(), meta, log)
            do throws(UnsupportedMigration) {
                try check(from: current, to: target, oldestReader(of: log.newEntries))
            } catch {
                guard isForced else { throw failure(error.reason) }
                ConsoleLog.info("normal migrate failed, trying with force", ["error": .text(error.reason)])
                try store(target, rows, in: database)
                if target < firstWithVersion {
                    ConsoleLog.warn("forcefully cleared storage version")
                } else {
                    ConsoleLog.warn(
                        "forcefully set storage version",
                        ["storage-version": .text(target.minorDescription)]
                    )
                }
                return
            }
            try store(target, rows, in: database)
            var step = current
            while step != target {
                step.minor += step < target ? 1 : -1
                ConsoleLog.info("updated storage version", ["new-storage-version": .text(step.description)])
            }
        }
    }

    private static func version(of meta: StoredMeta) throws(CommandExit) -> SemanticVersion {
        if let version = meta.storageVersion { return version.withoutPatch }
        // etcd 3.5 writes the term to the database only with its first snapshot. Until then, the database looks like one of an
        // older version.
        guard meta.term > 0 else {
            ConsoleLog.error(
                "failed to detect storage version. Please make sure you are using data dir from etcd v3.5 and older"
            )
            throw failure("missing term information")
        }
        return oldest
    }

    /// The reason why a migration is not possible without `--force`.
    struct UnsupportedMigration: Error, Equatable {
        var reason: String
    }

    /// - Parameter reader: the oldest version that understands the log.
    static func check(
        from current: SemanticVersion,
        to target: SemanticVersion,
        _ reader: SemanticVersion
    ) throws(UnsupportedMigration) {
        guard current.major == target.major else {
            throw UnsupportedMigration(
                reason: "cannot create migration plan: changing major storage version is not supported"
            )
        }
        // Versions newer than this program are unknown to it, both as source and as target.
        for unknown in [current, target] where unknown > SemanticVersion.server.withoutPatch {
            let named = unknown == current ? unknown : SemanticVersion(3, SemanticVersion.server.minor + 1)
            throw UnsupportedMigration(reason: "cannot create migration plan: version \"\(named)\" is not supported")
        }
        if target < current, target < reader {
            throw UnsupportedMigration(
                reason:
                    "cannot downgrade storage, WAL contains newer entries, as the target version (\(target)) is lower "
                    + "than the version (\(reader)) detected from WAL logs"
            )
        }
    }

    /// Corrects the members' rows in a database that needs no migration. They can be wrong although the database has a storage
    /// version, because Go's migrate sets the version without correcting them. A damaged log only causes a warning, because Go's
    /// etcdutl reads no log in this case.
    private static func correctMembers(
        in database: Database,
        _ meta: StoredMeta,
        _ directory: DataDirectory
    ) throws {
        let rows: [SmallChange]
        do {
            rows = try membershipChanges(
                database.beginRead(),
                meta,
                StoppedLog(directory, applied: meta.consistentIndex, POSIXFileSystem())
            )
        } catch {
            ConsoleLog.warn("the members in the database were not checked", ["error": .text("\(error)")])
            return
        }
        if rows.isEmpty { return }
        let transaction = try database.beginWrite()
        try write(rows, in: transaction)
        try transaction.commit()
    }

    private static func membershipChanges(
        _ reader: ReadTransaction,
        _ meta: StoredMeta,
        _ log: StoppedLog
    ) throws -> [SmallChange] {
        guard let history = log.history(upTo: meta) else { return [] }
        let rows = try MembershipRows(reader)
        let stored = try Membership(clusterID: 0, localID: 0, rows: rows)
        let members = history.corrected(stored, knowsAttributes: meta.storageVersion != nil)
        if let correction = rows.correction(to: members) {
            ConsoleLog.warn(
                "correcting the members in the database, which are not those of the Raft log",
                [
                    "voters": .texts(correction.logged.voters.map(hexadecimal)),
                    "learners": .texts(correction.logged.learners.map(hexadecimal)),
                ]
            )
        }
        return rows.changes(to: members)
    }

    /// The oldest version of etcd that understands these entries. Since 3.5, only one kind of request was added. This request
    /// exists for tests, and contains the version that it needs.
    static func oldestReader(of entries: [Entry]) -> SemanticVersion {
        var oldest = oldest
        for entry in entries where entry.type == .normal {
            guard let request = try? Etcdserverpb_InternalRaftRequest(serializedBytes: entry.data.array),
                request.hasDowngradeVersionTest
            else { continue }
            let named = SemanticVersion(request.downgradeVersionTest.ver, minorIsEnough: true)
            oldest = max(oldest, firstWithVersion, named ?? firstWithVersion)
        }
        return oldest
    }

    private static func write(_ rows: [SmallChange], in transaction: WriteTransaction) throws(BBoltError) {
        for row in rows {
            let bucket = try transaction.createBucketIfMissing(row.bucket.name)
            if let value = row.value { try bucket.put(row.key, value) } else { try bucket.delete(row.key) }
        }
    }

    private static func store(
        _ target: SemanticVersion,
        _ rows: [SmallChange],
        in database: Database
    ) throws(BBoltError) {
        let transaction = try database.beginWrite()
        try write(rows, in: transaction)
        let meta = try transaction.createBucketIfMissing(Bucket.meta.name)
        if target < firstWithVersion {
            try meta.delete(MetaKey.storageVersion)
        } else {
            try meta.put(MetaKey.storageVersion, Bytes(target.description))
        }
        try transaction.commit()
    }
}
