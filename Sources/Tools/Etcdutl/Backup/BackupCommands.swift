// backup list, backup prune, backup verify: show, tidy and check the directory or bucket that members write with --backup-to.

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
        command.commands = [list, prune, verify]
        return command
    }()

    static let keyFlag = Flag(
        "backup-key-file", nil, .string, "", "The key of encrypted backups, as given to the member that wrote them")
    static let roleFlag: Flag = Flag(
        "backup-instance-role", nil, .bool, "", "For s3://: ask the machine's metadata service for credentials, if there are no others")

    private static let list = Command(
        "list", "<directory>", "Lists the full snapshots, and the times to which a restore can go", flags: [keyFlag, roleFlag]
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
        flags: [
            keyFlag, roleFlag, Flag("history", nil, .string, "", "The history whose newest state must be restorable"),
            Flag("max-age", nil, .duration, "0s", "Fail if the newest state that can be restored is older (0: no limit)"),
        ]
    ) { call in
        try exactly(1, call)
        _ = try OutputFormat(call)
        let ageMax = call.duration("max-age")
        guard ageMax >= .zero else { throw badArguments("--max-age must not be negative") }
        let findings = try withBackup(call.arguments[0], call) { directory in
            try BackupVerification(
                directory, call, history: call.changed.contains("history") ? call.string("history") : nil,
                ageLimit: ageMax > .zero ? (ageMax, LogClock.system.now()) : nil, scratch: temporaryDirectory
            ).findings
        }
        Terminal.out(try findings.text(format: call.string("write-out")))
        try findings.requireSuccess()
    }

    private static let prune = Command(
        "prune", "<directory> --history <history>", "Removes the files of a history, which members never do by themselves",
        flags: [
            keyFlag, roleFlag, Flag("history", nil, .string, "", "The history to remove, as 'backup list' names it"),
            Flag("dry-run", nil, .bool, "", "Name the files, but remove nothing"),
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
            Terminal.out(HistoryChoice.line(history, among: histories) + "\n")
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
        for other in histories.reversed() where other.name != history.name {
            guard let found = try? BackupRestore.checkedPlan(for: .newest, in: other, directory, &catalog) else { continue }
            if !history.mayHaveWrites || found.plan.mark?.revision ?? 0 > 1 { return }
            hasEmptyOne = true
        }
        throw failure("history \(history.name) is the only one that can be restored" + (hasEmptyOne ? " and has a client's write" : ""))
    }

    /// Opens a directory or a bucket. If a request to the bucket fails, that is the error, whatever `body` makes of it.
    /// - Parameter variables: for a bucket, in place of those of this process.
    static func withBackup<Value>(
        _ location: String, _ call: Invocation, variables: [String: String] = [:], _ body: (BackupDirectory) throws -> Value
    ) throws(CommandExit) -> Value {
        if !BucketURL.isURL(location) { try requireFile(location) }
        let key: BackupKey? = try exitOnError { try call.backupKey() }
        let directory: BackupDirectory
        do throws(BucketURL.Problem) {
            directory = try BackupDirectory(location: location, key: key, usesInstanceRole: call.bool(roleFlag.name), variables: variables)
        } catch {
            throw badArguments("the backup \(error.text)")
        }
        return try exitOnError { try directory.answering { try body(directory) } }
    }
}

extension BackupDirectory {
    /// A prefix without objects is like a directory that does not exist: most likely mistyped.
    func catalogOfBackups() throws -> BackupCatalog {
        let catalog: BackupCatalog = try catalog()
        guard isBucket, catalog.chains.isEmpty, catalog.snapshotFiles.isEmpty, catalog.damaged.isEmpty else { return catalog }
        throw failure("\(path.quoted) has no backups: check that this is a member's --backup-to, and that member's log")
    }
}

func restorableRanges(of chain: BackupChain, _ directory: BackupDirectory) throws(CommandExit) -> [RestorableRange] {
    do throws(RestoreObstacle) { return try directory.restorableRanges(of: chain) } catch { throw failure(error.text) }
}

/// What `backup list` shows.
struct BackupOverview {
    struct Chain {
        var history: String
        var source: BackupSource
        var isCorrupt: Bool
        var snapshots: [BackupSnapshot]
        var ranges: [RestorableRange]
        var lastIndex: LogIndex
        /// The number of entries after the last mark. A member that lacks a majority cannot tell that they are the newest.
        var unmarkedEntries: UInt64
        var logCount: Int
        var sizeBytes: UInt64
    }

    let histories: [BackupHistory]
    let chains: [Chain]
    let separate: [String]
    let damaged: [String]

    init(_ directory: BackupDirectory, _ catalog: BackupCatalog) throws {
        histories = directory.histories(in: catalog)
        chains = try histories.flatMap { history in history.chains.map { (history.name, $0) } }.map { history, chain in
            let snapshotBytes = chain.snapshots.compactMap { catalog.snapshotFiles[$0.name]?.sizeBytes }.reduce(0, +)
            let marked: LogIndex = max(chain.end.mark.index, chain.snapshots.last?.mark.index ?? 0)
            return Chain(
                history: history, source: chain.source, isCorrupt: chain.end.isCorrupt, snapshots: chain.snapshots,
                ranges: try restorableRanges(of: chain, directory), lastIndex: chain.end.index,
                unmarkedEntries: chain.end.index - min(chain.end.index, marked),
                logCount: chain.files.count, sizeBytes: chain.files.reduce(snapshotBytes) { $0 + $1.file.sizeBytes })
        }
        separate = catalog.separateSnapshots.map(\.name.description)
        damaged = catalog.damaged.map(\.error.description)
    }

    var text: String {
        var lines: [String] = []
        var unnamed = histories[...]
        // A member begins a new chain after a gap or a repair, and is named once for all of them.
        func isSameMember(_ one: Chain, _ other: Chain) -> Bool { one.history == other.history && one.source == other.source }
        let firsts: [Int] = chains.map { chain in chains.firstIndex { isSameMember($0, chain) } ?? 0 }
        for position in chains.indices.sorted(by: { (firsts[$0], $0) < (firsts[$1], $1) }) {
            let chain: Chain = chains[position]
            if let history = unnamed.first, history.name == chain.history {
                lines.append(HistoryChoice.line(unnamed.removeFirst(), among: histories))
            }
            if firsts[position] == position {
                let own: [Chain] = chains.filter { isSameMember($0, chain) }
                lines.append(
                    "member \(hexadecimal(chain.source.memberID)) of cluster \(hexadecimal(chain.source.clusterID)): "
                        + "\(humanizedBytes(own.reduce(0) { $0 + $1.sizeBytes })), files of the log: \(own.reduce(0) { $0 + $1.logCount })")
            }
            if chain.isCorrupt { lines.append("  the member has found its data corrupt during the next period") }
            for range in chain.ranges {
                lines.append(
                    "  can be restored: \(timeText(range.first.time)) to \(timeText(range.last.time)), "
                        + "revisions \(range.first.revision) to \(range.last.revision)")
                if let missing = range.missing {
                    lines.append("  missing: entries \(missing.lowerBound) to \(missing.upperBound) of the log")
                }
            }
            let unmarked: String = chain.unmarkedEntries > 0 ? ", entries at the end without a time: \(chain.unmarkedEntries)" : ""
            lines.append("  last entry of the log: \(chain.lastIndex)" + unmarked)
            for snapshot in chain.snapshots {
                lines.append(
                    "  full snapshot: \(timeText(snapshot.mark.time)), revision \(snapshot.mark.revision), \(snapshot.name)")
            }
        }
        lines += separate.map { "full snapshot without a log: \($0)" } + damaged
        if lines.isEmpty { lines = ["no backups"] }
        return lines.map { $0 + "\n" }.joined()
    }

    var json: JSONValue {
        func mark(_ mark: BackupMark) -> JSONValue {
            .object(["time": .string(timeText(mark.time)), "index": .unsigned(mark.index), "revision": .signed(mark.revision)])
        }
        return .object([
            "histories": .array(
                histories.map { history in
                    .object([
                        "id": .string(history.name), "continues": .array(histories.filter(history.continues).map { .string($0.name) }),
                    ])
                }),
            "chains": .array(
                chains.map { chain in
                    .object([
                        "clusterID": .unsigned(chain.source.clusterID), "memberID": .unsigned(chain.source.memberID),
                        "history": .string(chain.history), "corrupt": .bool(chain.isCorrupt),
                        "snapshots": .array(
                            chain.snapshots.map { .object(["file": .string($0.name.description), "taken": mark($0.mark)]) }),
                        "restorable": .array(chain.ranges.map { .object(["from": mark($0.first), "to": mark($0.last)]) }),
                        "lastIndex": .unsigned(chain.lastIndex), "entriesWithoutTime": .unsigned(chain.unmarkedEntries),
                        "logFiles": .unsigned(UInt64(chain.logCount)), "sizeBytes": .unsigned(chain.sizeBytes),
                    ])
                }),
            "separateSnapshots": .array(separate.map { .string($0) }), "damaged": .array(damaged.map { .string($0) }),
        ])
    }
}
