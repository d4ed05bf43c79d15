// Searches backups for the values of damaged rows. A value counts only if it has the row's checksum, so any backup may be tried.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMVCC
import EtcdRestore

struct RowSearch {
    private(set) var found: [RevisionKey: Bytes] = [:]
    private(set) var missing: [DamagedRow]
    private let scratch: String

    /// - Parameter scratch: the path for a restored database, which is removed again.
    init(_ rows: [DamagedRow], scratch: String) {
        missing = rows
        self.scratch = scratch
        take(\.knownValue)
    }

    private mutating func take(_ value: (DamagedRow) -> Bytes?) {
        for row in missing { if let value = value(row), row.matches(value) { found[row.rowKey] = value } }
        missing.removeAll { [found] in found[$0.rowKey] != nil }
    }

    /// - Parameter path: a database file, or a directory or bucket of continuous backups.
    mutating func read(_ path: String, _ call: Invocation) throws {
        guard BucketURL.isURL(path) || (try? call.disk.list(path)) != nil else {
            try requireFile(path)
            do { return try read(file: path, call) } catch BBoltError.locked { throw failure("a member uses \(path). Stop it first") }
        }
        try BackupCommands.withBackup(path, call) { try read($0, call) }
    }

    private mutating func read(_ directory: BackupDirectory, _ call: Invocation) throws {
        var catalog = try directory.catalog()
        let histories = directory.histories(in: catalog)
        if histories.isEmpty { throw failure(catalog.keyError?.description ?? "\(directory.path) has no backups") }
        if let error = catalog.keyError { ConsoleLog.warn("the key does not open all backups", ["error": .text(error.description)]) }
        for history in histories {
            // A restored state has most older rows, too. Only those that were compacted by then need an earlier one.
            var last = history.lastRevision
            while let revision = missing.map(\.rowKey.revision.main).filter({ $0 <= last }).max() {
                last = revision - 1
                do {
                    // The oldest full snapshot has the rows before it that are not compacted.
                    var plan: RestorePlan
                    do throws(RestoreObstacle) {
                        plan = try directory.checkedPlan(for: .revision(revision), in: history, &catalog).plan
                    } catch {
                        guard case .tooOld(let first) = error.reason else { throw error }
                        last = 0
                        plan = try directory.checkedPlan(for: .revision(first.revision), in: history, &catalog).plan
                    }
                    try read(plan, from: directory, call)
                } catch let obstacle as RestoreObstacle {
                    try directory.requireAnswers()
                    ConsoleLog.warn("cannot read a state of the backups", ["revision": .number(revision), "error": .text(obstacle.text)])
                }
            }
        }
    }

    private mutating func read(_ plan: RestorePlan, from directory: BackupDirectory, _ call: Invocation) throws {
        let path = scratch
        defer { try? call.disk.removeTree(path) }
        var options = DatabaseOptions()
        options.noSync = true
        try RestoreSource.backup(plan, in: directory).write(to: path, options: options, call)
        try read(database: path, call)
    }

    private mutating func read(file path: String, _ call: Invocation) throws {
        let file: SnapshotFile = try SnapshotFile(path, call)
        if file.isPlain { return try read(database: path, call) }
        let unpacked: String = scratch
        defer { try? call.disk.removeTree(unpacked) }
        // Each row is checked by itself, so the file's hash does not matter.
        _ = try file.unpack(to: unpacked, call)
        try read(database: unpacked, call)
    }

    private mutating func read(database path: String, _ call: Invocation) throws {
        let file = try SharedDatabase(path, call)
        defer { withExtendedLifetime(file) {} }
        let rows = try file.database.beginRead().bucket(Bucket.key.name)
        // The other file may have damage of its own.
        take { try? rows?.get($0.rowKey.bytes) }
    }
}
