// backup verify: reads all files of a backup, and restores its newest state into a temporary file.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdReplica

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

var temporaryDirectory: String {
    // `getenv` returns a terminated string, and nothing in this program changes the environment while it is copied.
    let path = getenv("TMPDIR").map { String(cString: $0) } ?? ""
    return path.isEmpty ? "/tmp" : path
}

/// What `backup verify` finds.
struct BackupVerification {
    /// `--max-age`, and the current time in nanoseconds since 1970.
    typealias AgeLimit = (max: Duration, now: Int64)

    let findings: [CheckFinding]

    /// - Parameters:
    ///   - name: the history whose newest state is checked; nil for all that no other history continues.
    ///   - scratch: the directory for the trial restore.
    init(_ directory: BackupDirectory, history name: String? = nil, ageLimit: AgeLimit? = nil, scratch: String = "/tmp") throws {
        let catalog = try directory.catalog()
        let histories = directory.histories(in: catalog)
        let tips = try name.map { [try HistoryChoice.named($0, among: histories)] } ?? histories.candidates(for: .newest)
        var findings = [Self.snapshots(directory, catalog), Self.logs(directory, catalog), try Self.gaps(directory, catalog)]
        if tips.count > 1 {
            findings.append(
                .failed(
                    "histories",
                    "a restore needs --history, because none of these continues the others: " + tips.map(\.name).joined(separator: ", "),
                    repair: "see 'etcdutl backup list', and name one with --history, or remove the others with 'etcdutl backup prune'"))
        }
        var times: [Int64] = []
        for history in tips.isEmpty ? [nil] : tips.map(Optional.some) {
            let label = tips.count > 1 ? "history \(history?.name ?? ""): " : ""
            let newest = Self.newest(history, label: label, isChosen: name != nil, directory, catalog, scratch: scratch)
            findings += newest.findings
            if let time = newest.time { times.append(time) }
        }
        if let ageLimit { findings.append(Self.age(of: times.max(), ageLimit)) }
        self.findings = findings
    }

    private static func finding(_ check: String, _ problems: [String], _ success: String, repair: String) -> CheckFinding {
        guard let first = problems.first else { return .passed(check, success) }
        return .failed(check, problems.count == 1 ? first : "\(first), and \(problems.count - 1) more problems", repair: repair)
    }

    private static func problems(_ files: [BackupFile], kind: String, _ directory: BackupDirectory) -> [String] {
        Progress.show("checking \(kind)", total: files.reduce(0) { $0 + $1.sizeBytes }) { progress in
            let directory = directory.reporting(to: progress.advance)
            return files.compactMap { file in
                do throws(BackupError) {
                    try directory.check(file)
                    return nil
                } catch {
                    return "\(error)"
                }
            }
        }
    }

    private static func snapshots(_ directory: BackupDirectory, _ catalog: BackupCatalog) -> CheckFinding {
        let files = catalog.snapshotFiles.values.sorted { $0.path < $1.path }
        if files.isEmpty { return .failed("snapshots", "there is no full snapshot", repair: "start a member with --backup-to") }
        return finding(
            "snapshots", problems(files, kind: "snapshots", directory), "all have the right SHA-256, number: \(files.count)",
            repair: "use another full snapshot, or a copy")
    }

    private static func logs(_ directory: BackupDirectory, _ catalog: BackupCatalog) -> CheckFinding {
        let files = catalog.chains.flatMap(\.files).filter { !$0.isDamaged }.map(\.file)
        return finding(
            "log", catalog.damaged.map(\.error.description) + problems(files, kind: "the log", directory),
            "all files are complete, number: \(files.count)",
            repair: "use a copy of the file")
    }

    private static func gaps(_ directory: BackupDirectory, _ catalog: BackupCatalog) throws -> CheckFinding {
        let missing = try catalog.chains.flatMap { try restorableRanges(of: $0, directory) }.compactMap { range in
            range.missing.map { "entries \($0.lowerBound) to \($0.upperBound) are missing after \(timeText(range.last.time))" }
        }
        return finding(
            "order", missing, "no entries are missing", repair: "copy the missing files back; later snapshots can be restored")
    }

    /// A log can be complete and yet useless, because there is no full snapshot before it, or because it cannot be applied.
    /// - Returns: the findings, and the time of the state if it can be restored and has one.
    private static func newest(
        _ history: BackupHistory?, label: String, isChosen: Bool, _ directory: BackupDirectory, _ catalog: BackupCatalog, scratch: String
    ) -> (findings: [CheckFinding], time: Int64?) {
        var catalog = catalog
        let plan: RestorePlan
        var findings: [CheckFinding] = []
        do throws(RestoreObstacle) {
            let found = try BackupRestore.checkedPlan(for: .newest, in: history, directory, &catalog)
            plan = found.plan
            if !isChosen, let doubt = HistoryChoice.doubt(about: plan, catalog) {
                findings.append(.failed("histories", doubt, repair: "copy its log back, move it away, or name a history with --history"))
            }
            let (text, repair) = (
                label + found.warnings.joined(), "follow the member's finding, and let a sound one write backups: etcdctl check cluster"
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
            let revision = try trialRestore(plan, directory, scratch: scratch)
            if let mark = plan.mark, revision < mark.revision {
                throw BackupError.damaged(path: plan.snapshot.path, reason: "it leads to revision \(revision) instead of \(mark.revision)")
            }
            return ([.passed("newest", "\(label)the newest state can be restored, revision \(revision)")] + findings, plan.mark?.time)
        } catch {
            let repair = "if \(scratch) lacks room for the database, set TMPDIR; otherwise restore an earlier moment"
            return ([.failed("newest", "\(label)a trial restore failed: \(error)", repair: repair)] + findings, nil)
        }
    }

    /// - Returns: the revision that the plan leads to.
    private static func trialRestore(_ plan: RestorePlan, _ directory: BackupDirectory, scratch: String) throws -> Int64 {
        // Others can neither guess nor read the directory, which has the keys without encryption.
        let folder = "\(scratch)/etcdutl-verify-\(hexadecimal(UInt64.random(in: 0 ... .max)))"
        let interruption = Interruption(exitCode: 1) { try? disk.removeTree(folder) }
        defer { interruption.end() }
        try disk.createDirectory(folder, mode: 0o700)
        defer { try? disk.removeTree(folder) }
        try Progress.show("copying the database", total: plan.snapshot.sizeBytes) { progress in
            var (snapshot, offset) = (try directory.snapshot(plan.snapshot), UInt64(0))
            let output = try disk.open(folder + "/db", .createOrTruncate)
            defer { output.close() }
            while let piece = try snapshot.next() {
                try output.write(piece, at: offset)
                offset += UInt64(piece.count)
                progress.advance(by: piece.count)
            }
        }
        return try BackupRestore.replay(plan, from: directory, onto: folder + "/db").revision
    }

    private static func age(of time: Int64?, _ limit: AgeLimit) -> CheckFinding {
        let repair = "look for the cause in the member's log, and check the clocks"
        guard let time else { return .failed("age", "no state with a known time can be restored", repair: repair) }
        let seconds = limit.now / 1_000_000_000 - time / 1_000_000_000
        let text = "the newest state is of \(timeText(time)), \(abs(seconds)) seconds \(seconds < 0 ? "ahead of this clock" : "ago")"
        return Duration.seconds(abs(seconds)) <= limit.max ? .passed("age", text) : .failed("age", text, repair: repair)
    }
}
