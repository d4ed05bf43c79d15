// Where a command reads keys: the cluster, a snapshot file, the directory of a stopped member, or a backup.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdRestore
import EtcdS3
import EtcdServerLog
import EtcdWAL

struct KeySource: Sendable {
    enum Kind: Equatable {
        case cluster, file, backup
        case member(DataDirectory)
    }

    static let fromFlag: Flag = Flag(
        "from", nil, .string, "", "read a snapshot file, the data directory of a stopped member, or a member's --backup-to")
    /// Each source of a command has its own.
    static let stateFlags: [Flag] = [
        Flag("rev", nil, .int, "0", "read the state at this revision"),
        Flag("at", nil, .string, "", "for a backup: read the state at this time, such as 2026-12-17T14:05:00Z or '10m ago'"),
        Flag("history", nil, .string, "", "for a backup: the history to read, if there are several"),
        walFlag,
    ]
    static let walFlag: Flag = Flag("wal-dir", nil, .string, "", "for a data directory: the member's --wal-dir")
    static let accessFlags: [Flag] =
        [
            Flag("backup-key-file", nil, .string, "", "the key of encrypted backups and snapshots"),
            Flag("skip-hash-check", nil, .bool, "", "read a snapshot file although its hash is wrong or cut off"),
        ] + BackupStates.bucketFlags
    static let flags: [Flag] = [fromFlag] + stateFlags + accessFlags

    private static let kinds: String = "A source is a snapshot file, a member's --data-dir, or its --backup-to"

    let kind: Kind
    /// The path, or "the cluster".
    let name: String
    private let call: Invocation
    private let side: String

    /// The source that `--from` names.
    init(_ call: Invocation) throws {
        try call.refuseEmpty([Self.fromFlag.name])
        try self.init(call.changed.contains("from") ? call.string("from") : nil, call)
        try Self.checkAccessFlags(call, for: [self])
    }

    /// - Parameters:
    ///   - path: nil for the cluster.
    ///   - side: the beginning of the names of this source's `stateFlags`.
    init(_ path: String?, _ call: Invocation, side: String = "") throws {
        self.call = call
        self.side = side
        name = path ?? "the cluster"
        do {
            kind = try path.map { try Self.kind(of: $0, wal: call.string(side + "wal-dir")) } ?? .cluster
        } catch {
            throw failed(error, ExitCode.io)
        }
        if kind != .backup { try call.refuse([side + "at", side + "history"], "needs a member's --backup-to as the source, not \(name)") }
        if call.int(side + "rev") < 0 { throw badArguments("--\(side)rev must not be negative") }
        if call.changed.contains(side + "rev") { try call.refuse([side + "at"], "and --\(side)rev exclude each other") }
        if skipsDamage {
            if [.cluster, .backup].contains(kind) {
                throw badArguments("--skip-damaged needs --from with a snapshot file or a data directory")
            }
            try call.refuse(["rev"], "and --skip-damaged exclude each other: only the newest value of each key is rescued")
        }
        if case .member = kind { return }
        try call.refuse([side + "wal-dir"], "needs a data directory as the source, not \(name)")
    }

    private var canSkipDamage: Bool { call.command.flags.contains { $0.name == RescueWarnings.flag.name } }
    private var skipsDamage: Bool { canSkipDamage && call.bool(RescueWarnings.flag.name) }

    static func checkAccessFlags(_ call: Invocation, for sources: [KeySource]) throws(CommandExit) {
        let kinds = sources.map(\.kind)
        if !kinds.contains(.file) { try call.refuse(["skip-hash-check"], "needs a snapshot file as the source") }
        if kinds.contains(.backup) { return }
        let names = BackupStates.bucketFlags.map(\.name) + (kinds.contains(.file) ? [] : ["backup-key-file"])
        try call.refuse(names, "needs a backup as the source")
    }

    private static func kind(of path: String, wal: String) throws -> Kind {
        if path.hasPrefix("http://") || path.hasPrefix("https://") {
            throw badArguments("a cluster is named by --endpoints, not as a source")
        }
        let disk = POSIXFileSystem()
        // The reader of backups names what is wrong with a URL.
        if path.contains("://") { return .backup }
        guard let status = try disk.status(path) else {
            throw CommandExit(ExitCode.io, "stat \(path): no such file or directory. \(kinds)")
        }
        if !status.isDirectory, status.sizeBytes == 0 { throw CommandExit(ExitCode.io, "\(path) is empty or a pipe, not a snapshot") }
        if !status.isDirectory { return .file }
        let whole = DataDirectory(path, wal: wal)
        let inner = DataDirectory(member: path, snapshots: path + "/snap", wal: wal.isEmpty ? path + "/wal" : wal)
        return try [whole, inner].first { try disk.exists($0.snapshots) }.map(Kind.member) ?? .backup
    }

    /// The state that the flags ask for. Only the selected keys can be read from it.
    func open(_ selection: KeySelection) async throws -> StoreState {
        let reader: any KeyReader =
            switch kind {
            case .cluster: try await ClusterHistory(call, selection)
            case .backup: try await restoredBackup()
            case .file, .member: try await store(selection)
            }
        return try await state(of: reader)
    }

    func state(of reader: any KeyReader) async throws -> StoreState {
        let revision = call.int(side + "rev")
        return revision == 0 ? reader.state(at: reader.latest) : try await state(at: revision, of: reader)
    }

    /// Throws if the source lacks the revision.
    func state(at revision: Int64, of reader: any KeyReader) async throws -> StoreState {
        if revision <= reader.latest, try await !reader.isCompacted(revision) { return reader.state(at: revision) }
        let cause = revision > reader.latest ? "is a future revision" : "has been compacted"
        let oldest = try await reader.oldestRevision()
        throw CommandExit(
            ExitCode.error, "required revision \(cause): \(name) has revisions \(oldest) to \(reader.latest), not \(revision)")
    }

    private func restoredBackup() async throws -> OfflineStore {
        var target: RestoreTarget = call.int(side + "rev") > 0 ? .revision(call.int(side + "rev")) : .newest
        if call.changed.contains(side + "at") {
            let clock = LogClock.system
            target = .time(
                try TypedTime.parse(call.string(side + "at"), flag: "--\(side)at", now: clock.now(), localOffset: clock.offsetSeconds))
        }
        let start = ContinuousClock.now
        let (history, store) = try await Progress.showing({ "reading the backups, \(Progress.seconds(since: start))" }) {
            let backups = try await BackupStates.read(name, call)
            let history = try backups.history(for: target, call, flag: side + "history")
            return (history, try await backups.store(at: target, of: history))
        }
        Terminal.error("From history \(history.name) of the backups: revision \(store.latest).\n")
        return store
    }

    /// Opens a snapshot file or a data directory.
    func store(_ selection: KeySelection) async throws -> OfflineStore {
        do {
            return try await onThread { Result { try skipsDamage ? readOrRescue(selection.bounds) : read(selection.bounds) } }.get()
        } catch let error where !(error is CommandExit) {
            let advice =
                canSkipDamage && !skipsDamage && !(error is FileError) ? "\nIf it is damaged, --skip-damaged reads the intact keys" : ""
            throw CommandExit(ExitCode.io, "cannot read \(name): \(error)\(advice)")
        }
    }

    private func readOrRescue(_ range: KeyRange) throws -> OfflineStore {
        do {
            return try read(range)
        } catch {
            guard let store = try withTemporaryFolder({ try rescue(range, in: $0) }) else { throw error }
            let cause = (error as? CommandExit)?.message ?? "cannot read all of \(name): \(error)"
            Terminal.error("Warning: \(cause.split(separator: "\n").first ?? "")\n")
            if case .member(let directory) = kind {
                let hasLog: Bool = try WALDirectory.holdsLog(disk, directory.wal)
                let advice: String = hasLog ? "" : ". If the log is not in \(directory.wal), give --wal-dir"
                Terminal.error("Warning: only the database is read. Writes that only the log has are missing\(advice)\n")
            }
            return store
        }
    }

    /// - Returns: nil if nothing is found.
    private func rescue(_ range: KeyRange, in folder: String) throws -> OfflineStore? {
        var (path, keyIndex): (String, String?) = (name, nil)
        if case .member(let directory) = kind { (path, keyIndex) = (directory.database, directory.keyIndex) }
        try requireUnused(path)
        if kind == .file, case let file = try SnapshotFile(name, self), !file.isPlain {
            path = folder + "/unpacked"
            // What precedes the damage is unpacked.
            _ = try? file.unpack(to: path, self)
        }
        return try OfflineStore.rescuing(path, keyIndex: keyIndex, keys: range, scratch: folder + "/db", self)
    }

    private func read(_ range: KeyRange) throws -> OfflineStore {
        if case .member(let directory) = kind {
            try requireUnused(directory.database)
            let store = try OfflineStore(directory, self)
            if skipsDamage, try !disk.exists(directory.keyIndex) {
                Terminal.error("Warning: \(name) has no checksums for its values, so a changed value would not be noticed\n")
            }
            if store.uncertainEntries > 0 {
                let (entries, are, them) =
                    store.uncertainEntries == 1 ? ("entry", "is", "it") : ("\(store.uncertainEntries) entries", "are", "them")
                Terminal.error(
                    "Warning: the last \(entries) of the log in \(name) \(are) left out: the member had not recorded \(them) as committed\n"
                )
            }
            return store
        }
        try requireUnused(name)
        let file = try SnapshotFile(name, self)
        guard file.isPlain else {
            // A database stays readable without its name.
            return try withTemporaryFolder {
                try check(try file.unpack(to: $0 + "/db", self))
                return try OfflineStore(database: $0 + "/db", keys: range, self)
            }
        }
        if file.isJSON { throw badArguments("\(name) is not a snapshot. To read an export: etcdctl import \(name.shellWord) --dry-run") }
        let store = try OfflineStore(database: name, keys: range, self)
        try check(
            file.isBareDatabase ? .nothing : showing("checking the hash", total: file.sizeBytes) { try file.copy(to: nil, didRead: $0) })
        return store
    }

    /// Nobody should stop a member only to look at its keys.
    private func requireUnused(_ database: String) throws {
        guard try SharedLock(database) == nil else { return }
        throw CommandExit(
            ExitCode.io, "\(name) is in use by a running member. Read the cluster itself, or a file of \"etcdctl snapshot save\"")
    }

    private func check(_ ending: SnapshotFile.Ending) throws(CommandExit) {
        let problem: String
        switch ending {
        case .nothing:
            return Terminal.error(
                "Warning: \(name) has no hash, so a changed value would not be noticed. A database without its log may lack the last writes\n"
            )
        case .hash(let expected, let computed):
            if expected == computed { return }
            problem = "\(name) is damaged: it does not have the sha256 hash that is recorded at its end"
        case .cut: problem = "\(name) is damaged: by its size, it is cut off, or bytes were added"
        }
        let advice = call.command.flags.contains { $0.name == "skip-hash-check" } ? ". --skip-hash-check reads it anyway" : ""
        if skipsDamage { throw CommandExit(ExitCode.io, problem) }
        guard call.bool("skip-hash-check") else { throw CommandExit(ExitCode.io, problem + advice) }
        Terminal.error("Warning: \(problem)\n")
    }
}

extension KeySource: RestoreHost {
    var disk: any FileSystem { POSIXFileSystem() }

    func showing<Result>(_ label: String, total: UInt64, _ step: (@escaping Advance) throws -> Result) rethrows -> Result {
        let progress = Progress()
        let line = progress.show(label, total: total)
        defer { line.end() }
        return try step(progress.advance)
    }

    func lockShared(_ path: String) throws(BBoltError) -> SharedLock? { try SharedLock.take(path) }

    func backupKey() throws -> BackupKey? { try BackupKey(file: call.string("backup-key-file")) }

    func handOver(_ path: String, toOwnerOf directories: [String]) {}
}

func withTemporaryFolder<Result>(_ body: (String) throws -> Result) throws -> Result {
    try withScratchFolder(in: temporaryDirectory, named: "etcdctl", exitCodes: (ExitCode.io, ExitCode.interrupted), body)
}
