// backup abandon, list, prune and verify: show, tidy and check the directory or bucket that members write with --backup-to.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdS3
import EtcdServerLog

enum BackupCommands {
    static let command: Command = {
        var command = Command("backup", "<subcommand>", "Shows and checks the backups that members write with --backup-to")
        command.commands = [abandon, list, prune, verify]
        return command
    }()

    static let keyFlag = Flag(
        "backup-key-file", nil, .string, "", "The key of encrypted backups, as given to the member that wrote them")
    static let roleFlag: Flag = Flag(
        "backup-instance-role", nil, .bool, "", "For s3://: ask the machine's metadata service for credentials, if there are no others")
    /// All that reading a backup may need.
    static let accessFlags: [Flag] = [keyFlag, roleFlag] + flags(BucketAccess.readingFlags)
    /// How often work begins whose files a member prunes meanwhile.
    private static let startsMax: Int = 3

    private static func flags(_ given: [BucketAccess.TextFlag]) -> [Flag] { given.map { Flag($0.name, nil, .string, "", $0.usage) } }

    private static let list = Command(
        "list", "<directory>", "Lists the full snapshots, and the points in time that you can restore", flags: accessFlags
    ) { call in
        try exactly(1, call)
        let format = try OutputFormat(call)
        let overview = try withBackup(call.arguments[0], call) { try BackupOverview($0, try $0.catalogOfBackups()) }
        switch format {
        case .simple: Terminal.out(overview.text)
        case .json: Terminal.out(String(decoding: overview.json.encoded, as: UTF8.self) + "\n")
        default: throw CommandExit(ExitCode.badFeature, "\(format) not supported as output format")
        }
    }

    private static let verify = Command(
        "verify", "<directory>", "Reads all files of a backup, and checks that none is damaged or missing",
        flags: accessFlags + [
            Flag("history", nil, .string, "", "The history whose newest state must be restorable"),
            Flag("max-age", nil, .duration, "0s", "Fail if the newest state that can be restored is older than this (0: no limit)"),
        ]
    ) { call in
        try exactly(1, call)
        _ = try OutputFormat(call)
        let ageMax = call.duration("max-age")
        guard ageMax >= .zero else { throw badArguments("--max-age must not be negative") }
        let findings = try withBackup(call.arguments[0], call) { directory in
            try despitePruning(of: directory, hasFailed: { (try? $0.requireSuccess()) == nil }) { catalog -> [CheckFinding] in
                try BackupVerification(
                    directory, call, catalog: catalog, history: call.changed.contains("history") ? call.string("history") : nil,
                    ageLimit: ageMax > .zero ? (ageMax, LogClock.system.now()) : nil, scratch: temporaryDirectory
                ).findings
            }
        }
        Terminal.out(try findings.text(format: call.string("write-out")))
        try findings.requireSuccess()
    }

    private static let abandon: Command = Command(
        "abandon", "<directory> --history <history>", "Excludes a history (timeline) from automatic selection, and deletes nothing",
        flags: accessFlags + flags(BucketAccess.writingFlags) + [
            Flag("history", nil, .stringList, "", "The histories to abandon, as 'backup list' names them")
        ]
    ) { call in
        try exactly(1, call)
        try withBackup(call.arguments[0], call) { directory in
            let histories = try BackupReading(directory, directory.catalogOfBackups()).histories
            let names = call.list("history")
            for history in try (names.isEmpty ? [""] : names).map({ try HistoryChoice.named($0, among: histories) }) {
                let path = try directory.abandon(history)
                if !directory.isBucket { call.handOver(path, toOwnerOf: [directory.path]) }
                Terminal.out(
                    "abandoned \(HistoryChoice.line(history))\n  it stays abandoned until a cluster writes to it again, "
                        + "or \(path) is removed\n")
                if try directory.isInUse(history) {
                    ConsoleLog.warn("a member may still be writing history \(history.name); check that it is not the cluster that you need")
                }
            }
            Terminal.out("now \(HistoryChoice.verdict(try directory.reading()))\n")
        }
    }

    private static let prune = Command(
        "prune", "<directory> --history <history>", "Deletes the files of a history (timeline) that you no longer need",
        flags: accessFlags + [
            Flag("history", nil, .string, "", "The history to remove, as 'backup list' names it"),
            Flag("dry-run", nil, .bool, "", "List the files, but delete nothing"),
        ]
    ) { call in
        try exactly(1, call)
        try withBackup(call.arguments[0], call) { directory in
            let catalog = try directory.catalogOfBackups()
            let histories = directory.histories(in: catalog)
            let history = try HistoryChoice.named(call.string("history"), among: histories)
            try requireSuccessor(of: history, among: histories, directory, catalog)
            let files: [BackupFile]
            do throws(BackupError) {
                files = try directory.removableFiles(of: history, catalog)
            } catch {
                guard case .inUse = error else { throw error }
                let silence: Int64 = BackupDirectory.silenceOfStoppedWriter.components.seconds
                let reason: String = directory.isBucket ? ", or was less than \(silence) seconds ago" : ""
                throw failure("a member is writing history \(history.name)\(reason)")
            }
            try directory.requireAnswers()
            Terminal.out(HistoryChoice.line(history) + "\n")
            if call.bool("dry-run") { return Terminal.out(files.map { "would remove \($0.name)\n" }.joined()) }
            try directory.remove(files) { Terminal.out("removed \($0.name)\n") }
        }
    }

    /// Throws if the removal of a history would leave nothing that can be restored, or only an empty store in place of keys.
    private static func requireSuccessor(
        of history: BackupHistory, among histories: [BackupHistory], _ directory: BackupDirectory, _ catalog: BackupCatalog
    ) throws(CommandExit) {
        if history.snapshots.isEmpty { return }
        var catalog: BackupCatalog = catalog
        var hasEmptyOne: Bool = false
        // A restore passes over an abandoned history.
        let others: [BackupHistory] = histories.filter { $0.name != history.name && (history.isAbandoned || !$0.isAbandoned) }
        for other in others.reversed() {
            guard let found = try? BackupRestore.checkedPlan(for: .newest, in: other, directory, &catalog) else { continue }
            if !history.mayHaveWrites && (other.isUsed || !history.isUsed) || found.plan.mark?.revision ?? 0 > 1 { return }
            hasEmptyOne = true
        }
        let exception: String = others.count < histories.count - 1 ? ", apart from abandoned ones" : ""
        throw failure(
            "history \(history.name) is the only one that can be restored" + (hasEmptyOne ? " and has a client's write" : "") + exception)
    }

    /// Runs `work` with a new catalog if it fails while a member prunes the backup.
    static func despitePruning<Value>(
        of directory: BackupDirectory, hasFailed: (Value) -> Bool = { _ in false }, _ work: (BackupCatalog) throws -> Value
    ) throws -> Value {
        var catalog = try directory.catalogOfBackups()
        for _ in 1..<startsMax {
            let result = Result { try work(catalog) }
            if case .success(let value) = result, !hasFailed(value) { return value }
            guard let next = try directory.catalog(afterPruning: catalog) else { return try result.get() }
            catalog = next
            ConsoleLog.warn("old files of the backup were removed meanwhile, so it is read again; a higher --backup-keep leaves more time")
        }
        return try work(catalog)
    }

    /// Opens a directory or a bucket. If a request to the bucket fails, that is the error, whatever `body` makes of it.
    /// - Parameter variables: for a bucket, in place of those of this process.
    static func withBackup<Value>(
        _ location: String, _ call: Invocation, variables: [String: String] = [:], _ body: (BackupDirectory) throws -> Value
    ) throws(CommandExit) -> Value {
        if !BucketURL.isURL(location) { try requireFile(location) }
        let key: BackupKey? = try exitOnError { try call.backupKey() }
        let taken = BucketAccess.readingFlags + BucketAccess.writingFlags.filter { call.changed.contains($0.name) }
        let access = BucketAccess(usesInstanceRole: call.bool(roleFlag.name), taken, text: call.string)
        if let problem = access.problem { throw badArguments(problem) }
        let directory: BackupDirectory
        do throws(BucketURL.Problem) {
            directory = try BackupDirectory(location: location, key: key, access: access, variables: variables) {
                ConsoleLog.warn($0, ["error": .text("\($1)")])
            }
        } catch {
            throw badArguments("the backup \(error.text)")
        }
        return try exitOnError { try directory.answering { try body(directory) } }
    }
}

extension BackupDirectory {
    /// A prefix without objects is like a directory that does not exist: most likely mistyped.
    func catalogOfBackups() throws -> BackupCatalog {
        let catalog: BackupCatalog = try isBucket ? Progress.show("listing the backup") { _ in try self.catalog() } : catalog()
        guard isBucket, catalog.chains.isEmpty, catalog.snapshotFiles.isEmpty, catalog.damaged.isEmpty else { return catalog }
        let below = folders.isEmpty ? "" : ". It has the folders " + folders.map(\.quoted).joined(separator: ", ")
        throw failure("\(path.quoted) has no backups: check that this is a member's --backup-to, and read that member's log" + below)
    }
}

func restorableRanges(of chain: BackupChain, _ directory: BackupDirectory) throws(CommandExit) -> [RestorableRange] {
    do throws(RestoreObstacle) { return try directory.restorableRanges(of: chain) } catch { throw failure(error.text) }
}
