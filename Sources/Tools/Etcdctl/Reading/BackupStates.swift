// Restores past states from continuous backups into temporary files.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMVCC
import EtcdMessages
import EtcdRestore
import EtcdS3
import SwiftProtobuf

struct BackupStates: Sendable {
    private let reading: BackupReading
    private let disk = POSIXFileSystem()

    var histories: [BackupHistory] { reading.histories }
    private var directory: BackupDirectory { reading.backup }
    private var catalog: BackupCatalog { reading.catalog }
    var path: String { directory.path }

    static let bucketFlags: [Flag] =
        [Flag("backup-instance-role", nil, .bool, "", "with --from=s3://: ask the machine's metadata service for credentials")]
        + BucketAccess.readingFlags.map { Flag($0.name, nil, .string, "", $0.usage) }

    static func read(_ path: String, _ call: Invocation) async throws -> BackupStates {
        let keyPath: String = call.string("backup-key-file")
        let access = BucketAccess(usesInstanceRole: call.bool("backup-instance-role"), BucketAccess.readingFlags, text: call.string)
        if let problem = access.problem { throw badArguments(problem) }
        return try await onThread { Result { try BackupStates(path: path, keyPath: keyPath, access: access) } }.get()
    }

    /// Refuses the flags for backups that cannot be obeyed.
    static func checkFlags(_ call: Invocation) throws(CommandExit) {
        try call.refuseEmpty(["from", "history"])
        if call.changed.contains("from") { return }
        try call.refuse(["history", "wal-dir", "backup-key-file"] + bucketFlags.map(\.name), "needs --from")
    }

    /// - Parameter keyPath: empty if the backups are not encrypted.
    private init(path: String, keyPath: String, access: BucketAccess) throws(CommandExit) {
        do {
            reading = try BackupDirectory(location: path, key: BackupKey(file: keyPath), access: access).reading()
        } catch let problem as BucketURL.Problem {
            throw badArguments("--from \(problem.text)")
        } catch {
            throw failed(error, ExitCode.io)
        }
        if histories.isEmpty, let error = catalog.keyError { throw CommandExit(ExitCode.error, error.description) }
        if let text = catalog.withheldText { Terminal.error("Warning: ignoring \(text)\n") }
        for (_, error) in catalog.damaged where !error.isWithheld { Terminal.error("Warning: ignoring a file of the backups: \(error)\n") }
        guard !histories.isEmpty else {
            throw CommandExit(ExitCode.error, "\(path) has no backups with a log, and no folder member/snap")
        }
    }

    /// The history that a restore would take, or that the flag names.
    func history(for target: RestoreTarget, _ call: Invocation, flag: String) throws(CommandExit) -> BackupHistory {
        let choice = "--\(flag) must name exactly one history in \(path):" + histories.map { $0.line() }.joined()
        guard call.changed.contains(flag) else {
            do { return try reading.choice(for: target) } catch { throw CommandExit(ExitCode.error, "\(error). \(choice)") }
        }
        let named = histories.filter { $0.isNamed(call.string(flag)) }
        guard named.count == 1 else { throw CommandExit(ExitCode.error, choice) }
        return named[0]
    }

    /// A store that has the wanted state.
    /// - Parameter known: a store of the same history, which is returned if it has that state.
    func store(at target: RestoreTarget, of history: BackupHistory, reusing known: OfflineStore? = nil) async throws -> OfflineStore {
        if let known, case .revision(let revision) = target, known.has(revision) { return known }
        return try await withDatabasePath { try restore(target, of: history, to: $0) }
    }

    /// Applies the log of a history, and passes each change of a key in `interval` to `add`, with the time of its revision.
    /// - Parameter since: earlier changes are left out; nil for all.
    func reduce<Value: Sendable>(
        _ history: BackupHistory, since: Moment?, in interval: KeyInterval, into empty: Value,
        _ add: @escaping @Sendable (inout Value, Mvccpb_Event, _ time: Int64?) -> Void
    ) async throws -> (value: Value, revisions: ReadRevisions) {
        let first: Int64 =
            switch since {
            case .revision(let revision): revision
            case .time(let time, _): try await revision(at: time, in: history).lowerBound + 1
            case nil: 0
            }
        let plans: [RestorePlan] = directory.walk(through: history, catalog) { $0.revision < first }
        guard !plans.isEmpty else { throw CommandExit(ExitCode.error, "history \(history.name) in \(path) has no sound full snapshot") }
        return try await withDatabasePath { target in
            var (value, read): (Value, ReadRevisions) = (empty, ReadRevisions(wanted: first))
            for plan in plans {
                let reached: Int64 = try replay(plan, onto: target) { revision, previous, time in
                    guard read.add(revision.main, after: previous) else { return }
                    for change in revision.changes where interval.contains(change.key) { add(&value, try Mvccpb_Event(change), time) }
                }
                read.skip(through: reached)
            }
            read.skip(through: history.lastRevision)
            return (value, read)
        }
    }

    func revision(at time: Int64, in history: BackupHistory) async throws -> RevisionAtTime {
        try await onThread { Result { try directory.answering { directory.revision(at: time, in: history) } } }.get()
    }

    /// Runs `body` on another thread, with the path for a database.
    private func withDatabasePath<Value: Sendable>(_ body: @escaping @Sendable (String) throws -> Value) async throws -> Value {
        @Sendable func run() throws -> Value {
            // A database stays readable without its name.
            try withTemporaryFolder { folder in
                try directory.answering { try body(folder + "/db") }
            }
        }
        do {
            return try await onThread { Result(catching: run) }.get()
        } catch {
            throw failed(error, ExitCode.io)
        }
    }

    private func restore(_ target: RestoreTarget, of history: BackupHistory, to file: String) throws -> OfflineStore {
        let wanted: String =
            switch target {
            case .revision(let revision): "revision \(revision)"
            case .time(let time): "the state at \(timeText(time))"
            case .newest: "the newest state"
            }
        func refusal(_ reason: String) -> CommandExit {
            CommandExit(ExitCode.error, "cannot read \(wanted) from history \(history.name) in \(path): \(reason)")
        }
        var checked = catalog
        let found: HistoryPlan
        do throws(RestoreObstacle) {
            defer {
                for (_, error) in checked.damaged.dropFirst(catalog.damaged.count) {
                    Terminal.error("Warning: ignoring a file of the backups: \(error)\n")
                }
            }
            found = try directory.checkedPlan(for: target, in: history, &checked)
            try found.requireAllEntries()
        } catch {
            throw refusal(error.text { "\(timeText($0.time)), revision \($0.revision)" })
        }
        // A restore has a flag for this, because it may be the last resort. Here the wrong values would enter a sound cluster.
        if case .snapshot(let member) = found.corruptPart {
            throw refusal("only the files of member \(hex(member)) have it, and that member has found its data corrupt")
        }
        for text in found.warnings(revisionFlag: "--rev", timeText: timeText) { Terminal.error("Warning: \(text)\n") }
        let reached: Int64 = try replay(found.plan, onto: file)
        if case .revision(let revision) = target, reached != revision { throw refusal("its log leads to revision \(reached)") }
        return try OfflineStore(database: file, keys: KeyInterval.all.range, SilentHost(disk))
    }

    /// - Returns: the revision that the plan leads to.
    @discardableResult
    private func replay(_ plan: RestorePlan, onto target: String, didChange: RestoreSource.Observer? = nil) throws
        -> Int64
    {
        var options = DatabaseOptions()
        options.noSync = true
        return try RestoreSource.backup(plan, in: directory).write(to: target, options: options, SilentHost(disk), didChange: didChange)
            .revision
    }
}

extension Mvccpb_Event {
    fileprivate init(_ change: StoreChange) throws {
        self.init()
        (type, kv) = (change.isDelete ? .delete : .put, try Mvccpb_KeyValue(serializedBytes: change.row.array))
        kv.modRevision = change.revision.main
    }
}

extension RevisionAtTime {
    /// A revision that is not later than the time.
    fileprivate var lowerBound: Int64 {
        switch self {
        case .known(let revision): revision
        case .inPause(let mark, _), .clocksDisagree(let mark, _), .afterLastMark(let mark): mark.revision
        case .beforeFirstMark: 0
        }
    }
}

extension BackupHistory {
    /// An item of a list of histories in a message.
    func line(_ remark: String? = nil) -> String {
        "\n  history \(name): \(timeText(firstTime)) to \(timeText(lastTime)), revisions \(firstRevision) to \(lastRevision)"
            + (remark.map { ": \($0)" } ?? "")
    }
}
