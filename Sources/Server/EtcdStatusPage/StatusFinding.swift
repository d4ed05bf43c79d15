// The diagnosis of the cluster as the page shows it, and notes about what needs no attention.

import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdMembership

/// A problem on the status page.
struct StatusFinding: Sendable, Equatable {
    enum Severity: Sendable {
        case critical, warning, notice
    }

    let severity: Severity
    let title: String
    let text: String
    /// Commands for a terminal.
    let commands: [String]
}

extension StatusPageData {
    /// The problems, the most severe first.
    var findings: [StatusFinding] {
        var cluster: ObservedCluster = observed
        cluster.members = observed.members.map(completed)
        let diagnosed: [StatusFinding] = ClusterDiagnosis(cluster).entries.map { entry in
            let report: FindingReport = entry.report
            let cause: String = audience == .administrator ? report.cause : report.publicCause
            let loss: String = report.loss.map { " The commands may lose \($0)." } ?? ""
            return StatusFinding(
                severity: report.isCritical ? .critical : .warning, title: entry.title,
                text: "Cause: \(cause). \(report.remedy).\(loss)", commands: report.commands)
        }
        return diagnosed + members.flatMap(notes)
    }

    /// Adds what another member has said about itself.
    private func completed(_ known: ObservedMember) -> ObservedMember {
        var other: ObservedMember = known
        if known.contact == .runs, member(known.id)?.hasAnswered == false {
            let cause: String = "it runs, but its peer port has not answered this page, so its findings are unknown"
            other.findings = [FindingReport(code: Finding.Code.statusRefused.rawValue, cause: cause)]
            // Its clients may notice nothing.
            other.findings[0].isCritical = false
            return other
        }
        guard let shown = member(known.id), shown.contact == .reachable else { return known }
        let report: StatusReport = shown.report ?? StatusReport()
        if shown.report != nil { (other.contact, other.hasLeader) = (.runs, report.hasLeader) }
        (other.findings, other.links, other.isDamaged) = (report.findings, report.links, report.code != nil)
        other.inferFindings(
            errors: report.errors, damage: report.code, room: StoreRoom(sizeBytes: report.sizeBytes, quotaBytes: report.quotaBytes),
            revision: observed.revision ?? 0,
            backupProblem: BackupAge.problem(
                isFailing: report.isBackupFailing, hasFullSnapshot: !report.lacksFullBackup, seconds: report.backupAge),
            entriesBehind: shown.entriesBehind ?? 0)
        if let position = other.findings.firstIndex(where: { $0.code == report.code?.rawValue }) {
            (other.findings[position].commands, other.findings[position].loss) = (report.commands, report.loss)
        }
        return other
    }

    private func notes(_ member: Member) -> [StatusFinding] {
        var notes: [StatusFinding] = []
        if let outcome = member.report?.lastRepair {
            notes.append(
                StatusFinding(
                    severity: .notice, title: "\(member.name) has repaired itself", text: "\(outcome). Look for errors of its disk:",
                    commands: ["dmesg --ctime | tail"]))
        }
        if member.member.isLearner, member.member.isStarted, !member.isReadReplica {
            notes.append(
                StatusFinding(
                    severity: .notice, title: "\(member.name) is a learner",
                    text: "It gets all changes and has no vote. Promote it when it has caught up.",
                    commands: ["etcdctl member promote \(hexadecimal(member.member.id))"]))
        }
        return notes
    }
}

extension StatusReport {
    /// How much of the quota is used; nil without a quota.
    var quotaPercent: Double? { quotaBytes == 0 ? nil : 100 * Double(sizeBytes) / Double(quotaBytes) }
}
