// backup verify: reads all files of a backup, and restores its newest state into a temporary file.

import EtcdBBolt
import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdRestore

/// What `backup verify` finds.
struct BackupVerification {
    /// `--max-age`, and the current time in nanoseconds since 1970.
    typealias AgeLimit = (max: Duration, now: Int64)

    let findings: [CheckFinding]

    /// - Parameters:
    ///   - name: the history whose newest state is checked; nil for all that no other history continues.
    ///   - scratch: the directory for the trial restore.
    init(
        _ directory: BackupDirectory, _ host: any RestoreHost, catalog given: BackupCatalog? = nil, history name: String? = nil,
        ageLimit: AgeLimit? = nil,
        scratch: String = "/tmp"
    ) throws {
        let catalog = try given ?? directory.catalogOfBackups()
        let reading = try BackupReading(directory, catalog)
        let histories = reading.histories
        let tips = try name.map { [try HistoryChoice.named($0, among: histories)] } ?? histories.candidates(for: .newest)
        let gaps: CheckFinding = try Self.gaps(directory, catalog)
        var findings: [CheckFinding] = name == nil && !histories.isEmpty ? [Self.choice(reading, among: tips)].compactMap(\.self) : []
        var times: [Int64] = []
        var replaced: Set<BackupFile> = []
        for history in tips.isEmpty ? [nil] : tips.map(Optional.some) {
            let label = tips.count > 1 ? "history \(history?.name ?? ""): " : ""
            let newest = Self.newest(history, label: label, directory, catalog, scratch: scratch, host)
            findings += newest.findings
            guard let plan = newest.plan, let time = plan.mark?.time else { continue }
            times.append(time)
            if let history { replaced.formUnion(Self.replaced(by: history, reading)) }
        }
        if let ageLimit { findings.append(Self.age(of: times.max(), ageLimit)) }
        self.findings = [Self.snapshots(directory, catalog, replaced), Self.logs(directory, catalog, replaced), gaps] + findings
    }

    /// Nil if both a restore and `--auto-restore` know what to take.
    private static func choice(_ reading: BackupReading, among tips: [BackupHistory]) -> CheckFinding? {
        let several = "see 'etcdutl backup list', and name one with --history, or abandon the others with 'etcdutl backup abandon'"
        if tips.count > 1, !tips[0].isAbandoned {
            let names = tips.map(\.name).joined(separator: ", ")
            if let young = tips.first(where: { reading.outlasted(by: $0).histories.candidates(for: .newest).count == 1 }) {
                return .failed(
                    "histories", "a restore needs --history, because \(young.name) has run for less than two minutes, and may be a test",
                    repair: "wait while its cluster runs. If it was a test, abandon it with 'etcdutl backup abandon'")
            }
            return .failed("histories", "a restore needs --history, because none of these continues the others: " + names, repair: several)
        }
        let stray = "give the file's --backup-key-file, or copy its change logs back. If the file is older, move it to another directory"
        do throws(RestoreDoubt) {
            let file = reading.strayFiles(beside: try reading.choice(for: .newest)).first
            return file.map { .warned("histories", "--auto-restore would wait, because a file may be newer: \($0.cause)", repair: stray) }
        } catch {
            return .failed("histories", "\(error)", repair: tips.contains(where: \.isAbandoned) ? "name it with --history" : stray)
        }
    }

    /// The files that no readable chain knows, and that have no later entries of a history that restores. If the key does not open them,
    /// they are from before a change of the key.
    private static func replaced(by history: BackupHistory, _ reading: BackupReading) -> Set<BackupFile> {
        let catalog = reading.catalog
        let later = reading.strayFiles(beside: history).filter(\.isLikelyNewer).map(\.file)
        return Set(catalog.separateSnapshots + catalog.damaged.map(\.file)).subtracting(catalog.chains.flatMap(\.files).map(\.file) + later)
    }

    private typealias Problem = (file: BackupFile, error: BackupError)

    private static func finding(
        _ check: String, _ problems: [Problem], _ replaced: Set<BackupFile>, _ success: String, repair: String
    ) -> CheckFinding {
        let withheld = problems.filter(\.error.isWithheld)
        let others = problems.filter { !$0.error.isWithheld && ($0.error != .otherKey(path: $0.file.path) || !replaced.contains($0.file)) }
        guard others.isEmpty, let first = problems.first else {
            return finding(check, others.map(\.error.description), success, repair: repair)
        }
        if let last = withheld.last {
            return .warned(
                check, "the bucket withholds files, which are not checked, number: \(withheld.count), such as \(last.error)",
                repair: "retrieve these files if you need to restore that period: Documentation/Operations/Buckets.md#archived-objects")
        }
        return .warned(
            check, "older files need another key, number: \(problems.count), such as \(first.file.name)",
            repair: "keep the earlier key as long as you keep these files. Members never remove them")
    }

    private static func finding(_ check: String, _ problems: [String], _ success: String, repair: String) -> CheckFinding {
        guard let first = problems.first else { return .passed(check, success) }
        return .failed(check, problems.count == 1 ? first : "\(first), and \(problems.count - 1) more problems", repair: repair)
    }

    private static func problems(_ files: [BackupFile], kind: String, _ directory: BackupDirectory, _ catalog: BackupCatalog) -> [Problem] {
        let found: [Problem] = Progress.show("checking \(kind)", total: files.reduce(0) { $0 + $1.sizeBytes }) { progress in
            let directory = directory.reporting(to: progress.advance)
            directory.willRead(files)
            return files.compactMap { file in
                do throws(BackupError) {
                    try directory.check(file)
                    return nil
                } catch {
                    return (file, error)
                }
            }
        }
        // What a member has pruned meanwhile is no longer a part of the backup.
        guard found.contains(where: \.error.isAbsence), let now = try? directory.catalog(.init(catalog)), now.reaches(endsOf: catalog),
            (try? [gaps(directory, now)].requireSuccess()) != nil
        else { return found }
        let listed = Set(now.logs).union(now.snapshotFiles.values)
        return found.filter { !$0.error.isAbsence || listed.contains($0.file) }
    }

    private static func snapshots(_ directory: BackupDirectory, _ catalog: BackupCatalog, _ replaced: Set<BackupFile>) -> CheckFinding {
        let files = catalog.snapshotFiles.values.sorted { $0.path < $1.path }
        if files.isEmpty { return .failed("snapshots", "there is no full snapshot", repair: "start a member with --backup-to") }
        return finding(
            "snapshots", problems(files, kind: "snapshots", directory, catalog), replaced,
            "all have the right SHA-256, number: \(files.count)",
            repair: "use another full snapshot, or a copy")
    }

    private static func logs(_ directory: BackupDirectory, _ catalog: BackupCatalog, _ replaced: Set<BackupFile>) -> CheckFinding {
        let files = catalog.chains.flatMap(\.files).filter { !$0.isDamaged }.map(\.file)
        return finding(
            "log", catalog.damaged + problems(files, kind: "the log", directory, catalog), replaced,
            "all files are complete, number: \(files.count)",
            repair: "use a copy of the file")
    }

    private static func gaps(_ directory: BackupDirectory, _ catalog: BackupCatalog) throws -> CheckFinding {
        let missing = try catalog.chains.flatMap { try restorableRanges(of: $0, directory) }.compactMap { range -> String? in
            guard let entries = range.missing, catalog.withheld(among: entries) == nil else { return nil }
            return "entries \(entries.lowerBound) to \(entries.upperBound) are missing after \(timeText(range.last.time))"
        }
        return finding(
            "order", missing, "no entries are missing", repair: "copy the missing files back; later snapshots can be restored")
    }

    /// A log can be complete and yet useless, because there is no full snapshot before it, or because it cannot be applied.
    /// - Returns: the findings, and the plan if the state can be restored.
    private static func newest(
        _ history: BackupHistory?, label: String, _ directory: BackupDirectory, _ catalog: BackupCatalog, scratch: String,
        _ host: any RestoreHost
    ) -> (findings: [CheckFinding], plan: RestorePlan?) {
        var catalog = catalog
        let plan: RestorePlan
        var findings: [CheckFinding] = []
        do throws(RestoreObstacle) {
            let found = try BackupRestore.checkedPlan(for: .newest, in: history, directory, &catalog)
            plan = found.plan
            let (text, repair) = (
                label + found.warnings.joined(separator: "; "),
                "fix the member's finding, and let a healthy member write backups: etcdctl check cluster"
            )
            if case .snapshot = found.corruptPart {
                findings.append(.failed("members", text, repair: repair))
            } else if found.corruptPart != nil {
                findings.append(.warned("members", text, repair: repair))
            }
        } catch {
            let repair = "wait for the next full snapshot; if there is none, the member's log says why"
            return ([.failed("newest", label + error.text, repair: repair)], nil)
        }
        do {
            let revision = try withScratchFolder(in: scratch, named: "etcdutl-verify") { folder in
                try RestoreSource.backup(plan, in: directory).write(to: folder + "/db", host).revision
            }
            if let mark = plan.mark, revision < mark.revision {
                throw BackupError.damaged(path: plan.snapshot.path, reason: "it leads to revision \(revision) instead of \(mark.revision)")
            }
            return ([.passed("newest", "\(label)the newest state can be restored, revision \(revision)")] + findings, plan)
        } catch {
            let repair = "if \(scratch) lacks room for the database, set TMPDIR; otherwise restore an earlier moment"
            return ([.failed("newest", "\(label)a trial restore failed: \(error)", repair: repair)] + findings, nil)
        }
    }

    private static func age(of time: Int64?, _ limit: AgeLimit) -> CheckFinding {
        let repair = "look for the cause in the member's log, and check the clocks"
        guard let time else { return .failed("age", "no state with a known time can be restored", repair: repair) }
        let seconds = limit.now / 1_000_000_000 - time / 1_000_000_000
        let text = "the newest state is of \(timeText(time)), \(abs(seconds)) seconds \(seconds < 0 ? "ahead of this clock" : "ago")"
        return Duration.seconds(abs(seconds)) <= limit.max ? .passed("age", text) : .failed("age", text, repair: repair)
    }
}
