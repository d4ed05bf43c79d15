// backup list, backup prune, backup verify: show, tidy and check the directory that members write with --backup-to.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdServerLog

enum BackupCommands {
    static let command: Command = {
        var command = Command("backup", "<subcommand>", "Shows and checks the backups that members write with --backup-to")
        command.commands = [list, prune, verify]
        return command
    }()

    static let keyFlag = Flag(
        "backup-key-file", nil, .string, "", "The key of encrypted backups, as given to the member that wrote them")

    private static let list = Command(
        "list", "<directory>", "Lists the full snapshots, and the times to which a restore can go", flags: [keyFlag]
    ) { call in
        try exactly(1, call)
        let format = try OutputFormat(call)
        let overview = try exitOnError {
            let directory = try directory(call.arguments[0], call)
            return try BackupOverview(directory, try directory.catalog())
        }
        switch format {
        case .simple: Terminal.out(overview.text)
        case .json: Terminal.out(String(decoding: overview.json.encoded, as: UTF8.self) + "\n")
        default: throw CommandExit(ExitCode.badFeature, "\(format) not supported as output format")
        }
    }

    private static let verify = Command(
        "verify", "<directory>", "Reads all files of a backup, and checks that none is damaged or missing",
        flags: [
            keyFlag, Flag("history", nil, .string, "", "The history whose newest state must be restorable"),
            Flag("max-age", nil, .duration, "0s", "Fail if the newest state that can be restored is older (0: no limit)"),
        ]
    ) { call in
        try exactly(1, call)
        _ = try OutputFormat(call)
        let ageMax = call.duration("max-age")
        guard ageMax >= .zero else { throw badArguments("--max-age must not be negative") }
        let findings = try exitOnError {
            try BackupVerification(
                directory(call.arguments[0], call), history: call.changed.contains("history") ? call.string("history") : nil,
                ageLimit: ageMax > .zero ? (ageMax, LogClock.system.now()) : nil, scratch: temporaryDirectory
            ).findings
        }
        Terminal.out(try findings.text(format: call.string("write-out")))
        try findings.requireSuccess()
    }

    private static let prune = Command(
        "prune", "<directory> --history <history>", "Removes the files of a history, which members never do by themselves",
        flags: [
            keyFlag, Flag("history", nil, .string, "", "The history to remove, as 'backup list' names it"),
            Flag("dry-run", nil, .bool, "", "Name the files, but remove nothing"),
        ]
    ) { call in
        try exactly(1, call)
        try exitOnError {
            let directory = try directory(call.arguments[0], call)
            let catalog = try directory.catalog()
            let histories = directory.histories(in: catalog)
            let history = try HistoryChoice.named(call.string("history"), among: histories)
            if !history.snapshots.isEmpty, !histories.contains(where: { $0.name != history.name && !$0.snapshots.isEmpty }) {
                throw failure("history \(history.name) is the only one that can be restored")
            }
            let files: [BackupFile]
            do throws(BackupError) {
                files = try directory.removableFiles(of: history, catalog)
            } catch {
                guard case .inUse = error else { throw error }
                throw failure("a member is writing history \(history.name)")
            }
            Terminal.out(HistoryChoice.line(history, among: histories) + "\n")
            if call.bool("dry-run") { return Terminal.out(files.map { "would remove \($0.name)\n" }.joined()) }
            try directory.remove(files) { Terminal.out("removed \($0.name)\n") }
        }
    }

    static func directory(_ path: String, _ call: Invocation) throws -> BackupDirectory {
        try requireFile(path)
        let keyPath = call.string(keyFlag.name)
        guard !keyPath.isEmpty else { return BackupDirectory(path, fileSystem: disk) }
        // Reading needs no salt.
        let key = try BackupKey(contents: try disk.contents(of: keyPath).array, path: keyPath) { [] }
        return BackupDirectory(path, fileSystem: disk, key: key)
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
            return Chain(
                history: history, source: chain.source, isCorrupt: chain.end.isCorrupt, snapshots: chain.snapshots,
                ranges: try restorableRanges(of: chain, directory),
                logCount: chain.files.count, sizeBytes: chain.files.reduce(snapshotBytes) { $0 + $1.file.sizeBytes })
        }
        separate = catalog.separateSnapshots.map(\.name.description)
        damaged = catalog.damaged.map(\.error.description)
    }

    var text: String {
        var lines: [String] = []
        var unnamed = histories[...]
        for chain in chains {
            if let history = unnamed.first, history.name == chain.history {
                lines.append(HistoryChoice.line(unnamed.removeFirst(), among: histories))
            }
            lines.append(
                "member \(hexadecimal(chain.source.memberID)) of cluster \(hexadecimal(chain.source.clusterID)): "
                    + "\(humanizedBytes(chain.sizeBytes)), files of the log: \(chain.logCount)")
            if chain.isCorrupt { lines.append("  the member has found its data corrupt") }
            for range in chain.ranges {
                lines.append(
                    "  can be restored: \(timeText(range.first.time)) to \(timeText(range.last.time)), "
                        + "revisions \(range.first.revision) to \(range.last.revision)")
                if let missing = range.missing {
                    lines.append("  missing: entries \(missing.lowerBound) to \(missing.upperBound) of the log")
                }
            }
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
                        "logFiles": .unsigned(UInt64(chain.logCount)), "sizeBytes": .unsigned(chain.sizeBytes),
                    ])
                }),
            "separateSnapshots": .array(separate.map { .string($0) }), "damaged": .array(damaged.map { .string($0) }),
        ])
    }
}
