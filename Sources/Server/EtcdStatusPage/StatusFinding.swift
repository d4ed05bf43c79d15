// What needs attention in a cluster, and the commands that help.

import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMembership
import EtcdMessages

/// A problem on the status page.
struct StatusFinding: Sendable, Equatable {
    enum Severity: Sendable, CaseIterable {
        /// Requests of clients fail or wait.
        case critical
        /// The cluster works, and will stop if nobody does anything or if something else fails.
        case warning
        case notice
    }

    let severity: Severity
    let title: String
    let text: String
    /// Commands for a terminal.
    let commands: [String]
}

extension StatusPageData {
    /// A member that has more entries to apply than this is reported. The leader may soon have to send it a snapshot.
    private static let entriesBehindMax: UInt64 = 5000
    /// The log's disk is reported if most syncs of the last minutes were slower than this, in seconds. It is the default
    /// interval of heartbeats.
    private static let slowSync = 0.1
    /// How many points of the history count as the last minutes.
    private static let recentSamples = 30
    /// After a start, the disk is not judged before there are this many points.
    private static let recentSamplesMin = 6

    /// The problems, the most severe first.
    var findings: [StatusFinding] {
        let all: [[StatusFinding]] = [
            leaderFindings, diskFindings, alarmFindings, members.flatMap(reportedFindings), repairFindings, quotaFindings, contactFindings,
            members.flatMap(warningFindings), members.compactMap(backupFinding), progressFindings,
        ]
        return StatusFinding.Severity.allCases.flatMap { severity in all.joined().filter { $0.severity == severity } }
    }

    // MARK: This member

    private var leaderFindings: [StatusFinding] {
        guard leader == 0 else { return [] }
        return [
            StatusFinding(
                severity: .critical, title: "There is no leader",
                text: "Writes and linearizable reads wait until a majority of the voters is connected. Check the network between "
                    + "the members, and their logs. If a majority is lost for good, stop the rest and see what can be recovered.",
                commands: ["etcdctl endpoint status --cluster -w table", "etcdutl recover --survivors=DIRECTORY --dry-run"])
        ]
    }

    private var diskFindings: [StatusFinding] {
        let name = local?.name ?? "this member"
        if stalledFor > .zero {
            return [
                StatusFinding(
                    severity: .critical, title: "The disk of \(name) does not respond",
                    text: "No write has been completed for \(durationText(stalledFor / .seconds(1))). The member continues "
                        + "when the disk responds. Look for errors of the disk:",
                    commands: ["dmesg --ctime | tail"])
            ]
        }
        let recent = samples.suffix(Self.recentSamples).compactMap(\.slowLogSync)
        guard let slowest = recent.max(), recent.count >= Self.recentSamplesMin,
            recent.count(where: { $0 > Self.slowSync }) * 2 > recent.count
        else { return [] }
        return [
            StatusFinding(
                severity: .warning, title: "The disk of \(name) is slow",
                text: "Every write waits for the log, which took up to \(durationText(slowest)) in the last minutes. See what else "
                    + "uses the disk:",
                commands: ["iostat -x 5"])
        ]
    }

    // MARK: Alarms

    private var freeingSpace: (text: String, commands: [String]) {
        var circumstances = Circumstances(name: "", others: .unknown)
        circumstances.revision = revision
        let remedy = Remedy(.noSpaceAlarm, circumstances)
        return ("\(remedy.text). The commands lose \(remedy.loss ?? "nothing").", remedy.commands)
    }

    private func raised(_ alarm: AlarmType) -> [String] {
        alarms.filter { $0.alarm == alarm }.map { raised in
            raised.memberID == 0 ? "the whole cluster" : member(raised.memberID)?.name ?? hexadecimal(raised.memberID)
        }
    }

    private var alarmFindings: [StatusFinding] {
        var found: [StatusFinding] = []
        let full = raised(.noSpace)
        if !full.isEmpty {
            found.append(
                StatusFinding(
                    severity: .critical, title: "The cluster refuses writes: the quota is reached",
                    text: "The alarm NOSPACE is on for \(list(full)). \(freeingSpace.text) Then end the alarm, unless it has ended by "
                        + "itself.",
                    commands: freeingSpace.commands + ["etcdctl alarm disarm"]))
        }
        let corrupt = raised(.corrupt)
        if !corrupt.isEmpty {
            found.append(
                StatusFinding(
                    severity: .critical, title: "The cluster refuses writes: data are corrupt",
                    text: "The alarm CORRUPT is on for \(list(corrupt)). It may name the wrong member. \(Remedy.Action.judgeAlarm.text).",
                    commands: Remedy(.corruptAlarm, Circumstances(name: "", others: .unknown)).commands + ["etcdctl alarm disarm"]))
        }
        return found
    }

    // MARK: What members report

    /// The problems that a member reports in its status. Alarms and a missing leader are left out, because they concern the
    /// cluster.
    private func reportedFindings(_ member: Member) -> [StatusFinding] {
        let errors = (member.report?.errors ?? []).filter { error in
            !error.hasPrefix("memberID:") && !error.hasPrefix("alarm:") && error != EtcdError.noLeader.message
        }
        // The damage needs no command while it is being repaired.
        if errors.contains(where: { $0.hasPrefix(RepairStatus.runningText) }) {
            return [
                StatusFinding(
                    severity: .warning, title: "\(member.name) is repairing itself",
                    text: errors.map { "\($0)." }.joined(separator: " ") + " It goes on voting. To see when it has ended:",
                    commands: ["etcdctl endpoint health --cluster"])
            ]
        }
        var found: [StatusFinding] = []
        if errors.contains(QuotaMonitor.refusalText) {
            found.append(
                StatusFinding(
                    severity: .critical, title: "\(member.name) refuses ordinary writes",
                    text: "Only the reserve of its quota is left, for deletes and compactions. \(freeingSpace.text)",
                    commands: freeingSpace.commands))
        }
        let problems = errors.filter { $0 != QuotaMonitor.refusalText }
        guard let report = member.report, !problems.isEmpty else { return found }
        let sentences = problems + [report.loss.map { "The command may lose \($0)" }].compactMap(\.self)
        // The texts of an earlier release do not show whether the member has the only right data.
        let commands = report.code == nil ? remedy(.dataDisputed, member).commands : report.commands
        let title = "\(member.name) reports a problem" + (report.code.map { ": \($0.rawValue)" } ?? "")
        return found + [
            StatusFinding(severity: .warning, title: title, text: sentences.map { "\($0)." }.joined(separator: " "), commands: commands)
        ]
    }

    private func warningFindings(_ member: Member) -> [StatusFinding] {
        (member.report?.warnings ?? []).map { report in
            StatusFinding(
                severity: report.isCritical ? .critical : .warning, title: "\(member.name) reports a problem: \(report.code)",
                text: "\(report.cause.prefix(1).uppercased())\(report.cause.dropFirst()). \(report.remedy).", commands: report.commands)
        }
    }

    private func backupFinding(_ member: Member) -> StatusFinding? {
        guard let report = member.report else { return nil }
        guard report.isBackupFailing || report.lacksFullBackup else {
            guard let problem = report.backupAge.flatMap(BackupAge.problem) else { return nil }
            return StatusFinding(
                severity: .warning, title: "The backup of \(member.name) is late",
                text:
                    "\(problem.prefix(1).uppercased())\(problem.dropFirst()). A slow bucket, or a slow or hanging --backup-command, is the usual cause.",
                commands: [])
        }
        let loss = report.lacksFullBackup ? "Without a full snapshot, nothing can be restored from it." : "It may lack the newest changes."
        let cause = report.isBackupFailing ? "The member's log names the file or command that fails." : "The first one is not written yet."
        return StatusFinding(
            severity: .warning, title: "The backup of \(member.name) \(report.isBackupFailing ? "fails" : "has no full snapshot")",
            text: "\(loss) \(cause)", commands: ["etcdutl backup verify DIRECTORY"])
    }

    private var repairFindings: [StatusFinding] {
        members.compactMap { member in
            guard let outcome = member.report?.lastRepair else { return nil }
            return StatusFinding(
                severity: .notice, title: "\(member.name) has repaired itself", text: "\(outcome). Look for errors of its disk:",
                commands: ["dmesg --ctime | tail"])
        }
    }

    private var quotaFindings: [StatusFinding] {
        // The alarm has the same remedy.
        if alarms.contains(where: { $0.alarm == .noSpace }) { return [] }
        let near = members.filter { ($0.report?.quotaPercent ?? 0) >= QuotaPolicy.warningPercent }
        guard let fullest = near.compactMap({ $0.report?.quotaPercent }).max() else { return [] }
        return [
            StatusFinding(
                severity: .warning, title: "The quota is nearly reached on \(list(near.map(\.name)))",
                text: "\(Int(fullest)) % are used. At 100 %, the cluster refuses writes. \(freeingSpace.text)",
                commands: freeingSpace.commands)
        ]
    }

    // MARK: Members

    private var contactFindings: [StatusFinding] {
        let lost = members.filter { $0.contact == .unreachable && $0.member.isStarted }
        guard !lost.isEmpty else { return [] }
        let quorum = quorum
        let rest =
            switch quorum.spare {
            case _ where quorum.responding < quorum.needed: "Too few voters are left for writes."
            case 0: "The cluster works, and stops if one more voter fails."
            default: "The cluster works, even if \(quorum.spare) more fail."
            }
        let replacements = lost.map { remedy(.memberSilent, $0) }.filter { $0.action != .startMembers }
        let advice = replacements.first?.text ?? Remedy.Action.startMembers.text
        return [
            StatusFinding(
                severity: .warning, title: "\(list(lost.map(\.name))) \(lost.count == 1 ? "does" : "do") not respond",
                text: "\(local?.name ?? "This member") has no connection there. \(rest) \(advice).",
                commands: ["etcdctl endpoint health --cluster"] + replacements.flatMap(\.commands))
        ]
    }

    private var progressFindings: [StatusFinding] {
        members.compactMap { member in
            if !member.member.isStarted {
                let remedy = remedy(.memberSilent, member)
                return StatusFinding(
                    severity: .notice, title: "\(member.name) has not started yet", text: "\(remedy.text).", commands: remedy.commands)
            }
            if let behind = member.entriesBehind, behind > Self.entriesBehindMax, member.contact != .unreachable {
                return StatusFinding(
                    severity: .warning, title: "\(member.name) is \(groupedDigits(behind)) entries behind",
                    text: "It catches up by itself, unless its disk or its network is too slow.",
                    commands: ["etcdctl endpoint status --cluster -w table"])
            }
            guard member.member.isLearner, !member.isReadReplica else { return nil }
            return StatusFinding(
                severity: .notice, title: "\(member.name) is a learner",
                text: "It gets all changes and has no vote. Promote it when it has caught up.",
                commands: ["etcdctl member promote \(hexadecimal(member.member.id))"])
        }
    }

    private func remedy(_ code: Finding.Code, _ shown: Member) -> Remedy {
        let voters = members.filter { !$0.member.isLearner && $0.member.id != shown.member.id }
        let others = Circumstances.Others(
            voters.map { ($0.contact != .unreachable, $0.report?.code != nil) },
            isSilentVoter: shown.contact == .unreachable && !shown.member.isLearner)
        var circumstances = Circumstances(name: shown.name, id: shown.member.id, peerURLs: shown.member.peerURLs, others: others)
        circumstances.isReadReplica = shown.isReadReplica
        if !shown.member.isStarted { circumstances.process = .neverStarted }
        let learners = members.map(\.member).filter { $0.isLearner && $0.id != shown.member.id }
        circumstances.hasLearnerPlace = Circumstances.hasLearnerPlace(startedLearners: learners.map(\.isStarted), limit: learnersMax)
        return Remedy(code, circumstances)
    }
}

extension StatusReport {
    /// How much of the quota is used; nil without a quota.
    var quotaPercent: Double? { quotaBytes == 0 ? nil : 100 * Double(sizeBytes) / Double(quotaBytes) }
}

/// The names in a sentence: `m1`, `m1 and m2`, or `m1, m2 and m3`.
private func list(_ names: [String]) -> String {
    guard let last = names.last, names.count > 1 else { return names.first ?? "" }
    return names.dropLast().joined(separator: ", ") + " and " + last
}
