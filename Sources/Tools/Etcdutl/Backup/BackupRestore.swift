// snapshot restore --from: restores a full snapshot of a backup, and applies the log after it up to a time or a revision.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdRestore
import EtcdServerLog

enum BackupRestore {
    static let flags =
        [
            Flag(
                "from", nil, .string, "",
                "The directory or s3:// URL of a member's --backup-to, or a snapshot file"),
            Flag(
                "at", nil, .string, "",
                "With --from: point-in-time recovery to this time, such as 2026-12-17T14:05:00Z or '10m ago' (default: the newest state)"),
            Flag("revision", nil, .int, "0", "With --from: restore the state at this revision"),
            Flag("history", nil, .string, "", "With --from: the history to restore, as 'backup list' names it"),
            Flag("dry-run", nil, .bool, "", "With --from: check the files and say what would be restored, but write nothing"),
            OwnBackup.spoolFlag,
        ] + BackupCommands.accessFlags

    /// Refuses the flags that a restore of a snapshot file cannot obey.
    static func refuseFlags(_ call: Invocation) throws(CommandExit) {
        if call.changed.contains("abandon"), call.string("own-backup").isEmpty {
            throw badArguments("--abandon requires --own-backup here: a snapshot file does not name its history")
        }
        guard let flag = ["at", "revision", "history", "dry-run", OwnBackup.spoolFlag.name].first(where: call.changed.contains) else {
            return
        }
        throw badArguments("--\(flag) requires --from with the directory of a backup: a snapshot file has only one state")
    }

    static func run(_ site: RestoreSite) throws(CommandExit) {
        let call: Invocation = site.call
        try exactly(0, call)
        let location: String = call.string("from")
        if SnapshotRestore.object(location) != nil || (try? call.disk.status(location))?.isDirectory == false {
            return try restoreFile(site)
        }
        let target = try target(call)
        try BackupCommands.withBackup(location, call, variables: site.bucketVariables) { given in
            let directory = try OwnBackup.addingSpool(to: given, site)
            try BackupCommands.despitePruning(of: directory) { try restore(target, from: BackupReading(directory, $0), site) }
        }
    }

    private static func restore(_ target: RestoreTarget, from reading: BackupReading, _ site: RestoreSite) throws {
        let (call, directory) = (site.call, reading.backup)
        var catalog = reading.catalog
        let histories = reading.histories
        let history = try HistoryChoice.one(of: reading, for: target, call)
        if let history { try NewerHistories.check(history, among: histories, call) }
        let plan: RestorePlan
        var warnings: [String]
        let corruptPart: HistoryPlan.CorruptPart?
        do throws(RestoreObstacle) {
            (plan, warnings, corruptPart) = try checkedPlan(for: target, in: history, directory, &catalog)
        } catch {
            let choice: String = histories.count > 1 ? ". --history chooses one of:\n" + HistoryChoice.list(histories) : ""
            let key: String = catalog.keyError == nil ? "" : ". Other files of the backup need another --backup-key-file"
            throw failure(error.text(in: history) + key + choice)
        }
        if case .snapshot(let member) = corruptPart { try SourceChecks.refuseCorruption(of: member, call) }
        if let history { warnings += Self.warnings(about: plan, in: history, reading) }
        try directory.requireAnswers()
        let unopened = Set(catalog.filesOfOtherKey)
        for (file, error) in catalog.damaged where !unopened.contains(file) && !error.isWithheld {
            ConsoleLog.warn(
                error.isAbsence ? "ignoring a file of the backup that is gone" : "ignoring a damaged file of the backup",
                ["error": .text("\(error)")])
        }
        if let text = catalog.withheldText { warnings.append("ignoring " + text) }
        if let history { Terminal.out(HistoryChoice.line(history) + "\n") }
        Terminal.out(plan.text)
        let note = history.map { HistoryNote(continuing: $0, among: histories, to: target) }
        let own = OwnBackup(site, source: reading)
        if case .time(let time) = target, TypedTime.isRelative(call.string("at")), site.settings == nil || site.restoresOthers {
            warnings.append("all members need the same moment: restore the others with --at=\(WallTime(unixNanoseconds: time))")
        }
        let bump = try RevisionBump(site, own, source: reading.lastRevision)
        for warning in warnings { ConsoleLog.warn(warning) }
        own.warnOfOmissions(by: note)
        // Members that differ in their history or their revision must refuse each other, too.
        var state = plan.state
        if let history, histories.count > 1 { state += " history \(history.name)" }
        if case let amount = bump.amount(from: plan.revision ?? plan.mark?.revision ?? 0), amount > 0 { state += " raised by \(amount)" }
        let restore = try SnapshotRestore(site, source: plan.snapshot.path, state: state)
        if call.bool("dry-run") {
            if let obstacle = restore.obstacle { ConsoleLog.warn("the restore would be refused: \(obstacle)") }
            let reached = plan.revision.map { "revision \($0)" } ?? "this state"
            return Terminal.out("dry run: would restore \(reached); nothing was written\n")
        }
        let done = try restore.run(.backup(plan, in: directory), bump, history: note)
        Terminal.out("restored: revision \(done.revision)\n" + done.nextSteps)
    }

    private static func warnings(about plan: RestorePlan, in history: BackupHistory, _ reading: BackupReading) -> [String] {
        var warnings: [String] = []
        if let file = reading.strayFiles(beside: history).first {
            warnings.append("ignoring a file that may have a newer state: \(file.cause)")
        } else if let error = reading.catalog.keyError {
            warnings.append("ignoring older files, number: \(reading.catalog.filesOfOtherKey.count): \(error)")
        }
        let changes = AccessChanges(after: plan, in: history, reading.backup)
        guard changes.count > 0 else { return warnings }
        let remedy = changes.time.map { "--at=\(timeText($0)) in place of --revision has them, and the same keys" }
        return warnings + [
            "changes of authentication, users or roles before the next revision are left out, number: \(changes.count). "
                + (remedy ?? "The next write came in the same second, so make them again before clients connect")
        ]
    }

    /// Advice cannot know which kind of backup the operator has, so its command takes both.
    private static func restoreFile(_ site: RestoreSite) throws(CommandExit) {
        let call: Invocation = site.call
        try refuseFlags(call)
        // Members that were restored from this file with another revision must refuse each other.
        let state: String = " raised by \(try RevisionFlags.amount(call) ?? 0)"
        let done = try exitOnError { try SnapshotRestore(site, source: call.string("from"), state: state).run() }
        Terminal.out("restored: revision \(done.revision)\n" + done.nextSteps)
    }

    /// - Parameter history: nil if the backup has no log.
    static func checkedPlan(
        for target: RestoreTarget, in history: BackupHistory?, _ directory: BackupDirectory, _ catalog: inout BackupCatalog
    ) throws(RestoreObstacle) -> (plan: RestorePlan, warnings: [String], corruptPart: HistoryPlan.CorruptPart?) {
        let total = ProgressLine.isEnabled ? directory.sizeBytes(for: target, in: history, catalog) : 0
        return try Progress.show("checking the backup", total: total) { (progress) throws(RestoreObstacle) in
            let directory = directory.reporting(to: progress.advance)
            guard let history else { return (try directory.checkedPlan(for: target, &catalog), [], nil) }
            let found = try directory.checkedPlan(for: target, in: history, &catalog)
            try found.requireAllEntries()
            return (found.plan, found.warnings, found.corruptPart)
        }
    }

    static func target(_ call: Invocation) throws(CommandExit) -> RestoreTarget {
        let time = call.string("at")
        switch (call.changed.contains("at"), call.changed.contains("revision")) {
        case (true, true): throw badArguments("--at and --revision exclude each other")
        case (true, false):
            return .time(try TypedTime.parse(time, now: LogClock.system.now(), localOffset: LogClock.system.offsetSeconds))
        case (false, true):
            guard call.int("revision") > 0 else { throw badArguments("--revision must be greater than 0") }
            return .revision(call.int("revision"))
        case (false, false): return .newest
        }
    }
}

extension HistoryPlan {
    var warnings: [String] { warnings(revisionFlag: "--revision", timeText: timeText) }
}

extension RestorePlan {
    /// Names the state to which the plan leads. Members have equal states at the same revision, and at the same entry.
    fileprivate var state: String {
        if let revision { return " revision \(revision)" }
        return lastIndex == 0 ? " \(snapshot.name)" : " entry \(lastIndex)"
    }

    var text: String {
        var text = source.map { "files of member: \(hexadecimal($0.memberID))\n" } ?? ""
        text += "snapshot: \(snapshot.name)\n"
        if !logs.isEmpty { text += "log: up to entry \(lastIndex), number of files: \(logs.count)\n" }
        if let mark { text += "time: \(timeText(mark.time)), revision \(mark.revision)\n" }
        if let mark, lastIndex > mark.index { text += "later entries without a time, restored too: \(lastIndex - mark.index)\n" }
        return text
    }
}

extension RestoreObstacle {
    func text(in history: BackupHistory?) -> String {
        if case .unreachableEntries = reason, let newest { return text + ". To restore that, add --revision=\(newest.revision)" }
        guard reason == .revisionNotReached, let history, let newest, history.lastIndex > newest.index else { return text }
        return text + ". Later entries have no time: a restore without --revision applies them"
    }

    var text: String { text { "\(timeText($0.time)), revision \($0.revision)" } }
}
