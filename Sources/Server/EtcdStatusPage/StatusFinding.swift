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
        guard let shown = member(known.id), shown.contact == .reachable else { return known }
        var other: ObservedMember = known
        if let status = shown.report {
            other.contact = .runs
            other.hasLeader = status.hasLeader
        }
        if let own = shown.report?.own {
            other.take(own)
        } else if shown.report != nil {
            var report: FindingReport = Self.unknownFindings(because: SelfReport.unreadableCause)
            report.remedy = "Finish the upgrade. Until then, open that member's own status page"
            report.commands = []
            other.findings = [report]
        } else if shown.hasAnswered {
            other.inferFindings(entriesBehind: shown.entriesBehind ?? 0)
        } else if known.contact == .runs {
            other.findings = [Self.unknownFindings(because: "its peer port has not answered this page")]
        }
        return other
    }

    private static func unknownFindings(because reason: String) -> FindingReport {
        var report: FindingReport = FindingReport(
            code: Finding.Code.statusRefused.rawValue, cause: "it runs, but \(reason), so its findings are unknown")
        // Its clients may notice nothing.
        report.isCritical = false
        return report
    }

    private func notes(_ member: Member) -> [StatusFinding] {
        var notes: [StatusFinding] = []
        if let outcome = member.report?.own?.lastRepair {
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
