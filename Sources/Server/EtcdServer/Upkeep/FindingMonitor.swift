// Watches the certificates, the settings, the backup and the log outputs, and logs the member's findings. Damage is logged where it is
// found.

import EtcdBackupThread
import EtcdBackupWriter
import EtcdBase
import EtcdCondition
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import FoundationEssentials
import NIOCore
import NIOPosix

/// Confined to the member's event loop.
final class FindingMonitor {
    /// The time between two calls of `run`.
    static let interval: TimeAmount = .seconds(5)
    private static let reminderInterval: Duration = .seconds(24 * 3600)
    /// A log output or the database may pause for less without a finding, because no client waits for them.
    private static let pauseSecondsMax: UInt64 = 5

    private unowned let member: MemberHost
    private var certificates: [WatchedCertificate]
    private var certificateFindings: [Finding] = []
    private var settingFindings: [Finding] = []
    private var isReading: Bool = false
    /// The findings of the last call. One is logged when two calls have seen it, because a start or a join causes some for a moment.
    private var seen: [Finding] = []
    private var logged: [(finding: Finding, time: Instant)] = []

    init(_ member: MemberHost, _ certificates: [WatchedCertificate]) {
        (self.member, self.certificates) = (member, certificates)
    }

    var expiries: [CertificateExpiry] { certificates.flatMap(\.expiries) }

    func run() {
        readCertificates()
        judgeSettings()
        tellMember()
        let (findings, now): ([Finding], Instant) = (member.state.otherFindings + member.state.linkFindings, MemberHost.now())
        for (finding, _) in logged where !findings.contains(where: { $0.subject == finding.subject }) {
            member.logger.info("a finding has ended", [.string("ended", finding.code.rawValue), .error(finding.fullCause)])
        }
        logged.removeAll { !findings.contains(where: $0.finding.isSame) || now >= $0.time + Self.reminderInterval }
        for finding in findings where seen.contains(where: finding.isSame) && !logged.contains(where: { finding.isSame(as: $0.finding) }) {
            logged.append((finding, now))
            let (message, fields): (String, [LogField]) = ("this member has a finding", [.error(finding.fullCause)] + finding.fields)
            if finding.code.isCritical { member.logger.error(message, fields) } else { member.logger.warn(message, fields) }
        }
        seen = findings
    }

    /// Called with every tick, and for each page, whose findings must agree with its figures.
    func tellMember() {
        member.state.linkErrors = member.transport?.dialErrors ?? [:]
        member.state.restoreOutlook = member.backup.map { backup in
            let verdict = backup.meter.all.isUnreadable ? nil : backup.watch.verdict
            return RestoreOutlook(
                own: verdict?.own, chosen: verdict?.chosen, ageSeconds: backup.meter.all.age(now: Date().timeIntervalSince1970),
                isAutomatic: member.configuration.backup.restoresItself, hasCopies: !member.configuration.backup.commandText.isEmpty)
        }
        member.state.hostFindings =
            [restoreFinding, keyFinding, backupFinding].compactMap(\.self) + certificateFindings + blockedOutputs
            + settingFindings
    }

    private var restoreFinding: Finding? {
        guard let verdict = member.backup?.watch.verdict, let problem = verdict.problem else { return nil }
        var circumstances = Circumstances(member.configuration)
        circumstances.rivals = verdict.rivals
        return Finding(verdict.mayBeSplit ? .historyContinued : .restoreDiffers, cause: problem, detail: verdict.detail, circumstances)
    }

    private var keyFinding: Finding? {
        if let error = member.backup?.meter.all.keyError {
            return Finding(.backupKeyDiffers, cause: "its --backup-key-file is not usable, so it keeps the earlier key", detail: error)
        }
        guard member.backup?.watch.keysDiffer == true else { return nil }
        return Finding(.backupKeyDiffers, cause: "another member writes to its backup with another --backup-key-file")
    }

    private var backupFinding: Finding? {
        guard let measured = member.backup?.meter.all else { return nil }
        let age: Double = measured.age(now: Date().timeIntervalSince1970)
        let problem: String? = BackupAge.problem(isFailing: measured.isFailing, hasFullSnapshot: measured.hasFullSnapshot, seconds: age)
        return problem.map { Finding(.backupFailing, cause: $0, detail: measured.error) }
    }

    private var blockedOutputs: [Finding] {
        member.logger.outputs.filter { $0.blockedSeconds >= Self.pauseSecondsMax }.map {
            Finding(.logBlocked, cause: "its log output \($0.name) is blocked", detail: $0.lostLines > 0 ? "\($0.lostLines) lost" : nil)
        }
    }

    private func judgeSettings() {
        let (settings, names): (ServerConfiguration, [String]) = (member.configuration, member.state.membership.members.map(\.name))
        let doubt: String? = names.isEmpty ? nil : settings.doubtAboutPriorities(members: names)
        settingFindings = doubt.map { [Finding(.settingMisread, cause: $0)] } ?? []
    }

    private func readCertificates() {
        guard !certificates.isEmpty, let pool = member.peerComponents?.pool, !exchange(&isReading, with: true) else { return }
        let now: Int64 = Int64(Date().timeIntervalSince1970)
        pool.runIfActive(eventLoop: member.eventLoop) { [certificates] in
            var updated: [WatchedCertificate] = certificates
            for position in updated.indices { updated[position].files.update(now: now) }
            return updated
        }.assumeIsolated().whenSuccess { [weak self] updated in
            guard let self else { return }
            (certificates, isReading) = (updated, false)
            certificateFindings = updated.flatMap { $0.findings(now: now) }
            tellMember()
        }
    }
}

extension Finding {
    /// The cause of a late backup has its age.
    fileprivate var subject: (Code, String?) { (code, code == .backupFailing ? nil : cause) }

    /// The commands for a full store have the newest revision.
    fileprivate func isSame(as other: Finding) -> Bool { subject == other.subject && remedy.action == other.remedy.action }
}
