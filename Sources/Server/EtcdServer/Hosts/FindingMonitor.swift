// Watches the certificates, the settings and the backup, and logs the findings that are no damage. Damage is logged where it is found.

import EtcdBackup
import EtcdBackupThread
import EtcdBase
import EtcdCondition
import EtcdGoCompatibility
import EtcdMember
import EtcdMembership
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import FoundationEssentials
import NIOCore
import NIOPosix

/// A certificate file that a member uses, and the authorities that the same port trusts.
struct WatchedCertificate: Sendable {
    let flag: String, trustedFlag: String
    var ends: CertificateEnds

    var expiries: [CertificateExpiry] {
        [(flag, false, ends.certificate), (trustedFlag, true, ends.authority)].compactMap { flag, isAuthority, end in
            end.map { CertificateExpiry(flag: flag, isAuthority: isAuthority, end: $0) }
        }
    }
}

/// Confined to the member's event loop.
final class FindingMonitor {
    /// The time between two calls of `run`.
    static let interval: TimeAmount = .seconds(5)
    private static let reminderInterval: Duration = .seconds(24 * 3600)

    private unowned let member: MemberHost
    private var certificates: [WatchedCertificate]
    private var certificateFindings: [Finding] = []
    private var isReading: Bool = false
    /// The findings of the last call. One is logged when two calls have seen it, because a start or a join causes some for a moment.
    private var seen: [Finding] = []
    private var logged: [(finding: Finding, time: Instant)] = []

    init(_ member: MemberHost, _ certificates: [WatchedCertificate]) { (self.member, self.certificates) = (member, certificates) }

    var expiries: [CertificateExpiry] { certificates.flatMap(\.expiries) }

    func run() {
        readCertificates()
        member.state.hostFindings = hostFindings
        let (findings, now): ([Finding], Instant) = (member.state.otherFindings, MemberHost.now())
        for (finding, _) in logged where !findings.contains(where: { $0.code == finding.code && $0.cause == finding.cause }) {
            member.logger.info("a finding has ended", [.string("ended", finding.code.rawValue), .error(finding.cause)])
        }
        logged.removeAll { !findings.contains($0.finding) || now >= $0.time + Self.reminderInterval }
        for finding in findings where seen.contains(finding) && !logged.contains(where: { $0.finding == finding }) {
            logged.append((finding, now))
            let (message, fields): (String, [LogField]) = ("this member has a finding", [.error(finding.cause)] + finding.fields)
            if finding.code.isCritical { member.logger.error(message, fields) } else { member.logger.warn(message, fields) }
        }
        seen = findings
    }

    private var hostFindings: [Finding] {
        let rival: Finding? = member.backup?.rival.map { Finding(.historyContinued, cause: $0.cause, Circumstances(member.configuration)) }
        return [rival].compactMap(\.self) + certificateFindings + settingFindings
    }

    private var settingFindings: [Finding] {
        let (settings, names): (ServerConfiguration, [String]) = (member.configuration, member.state.membership.members.map(\.name))
        return [settings.backup.doubtAboutDirectory, names.isEmpty ? nil : settings.doubtAboutPriorities(members: names)]
            .compactMap { $0.map { Finding(.settingMisread, cause: $0) } }
    }

    private func readCertificates() {
        guard !certificates.isEmpty, let pool = member.peerComponents?.pool, !exchange(&isReading, with: true) else { return }
        let now: Int64 = Int64(Date().timeIntervalSince1970)
        pool.runIfActive(eventLoop: member.eventLoop) { [certificates] in
            var updated: [WatchedCertificate] = certificates
            for position in updated.indices { updated[position].ends.update(now: now) }
            return updated
        }.assumeIsolated().whenSuccess { [weak self] updated in
            guard let self else { return }
            (certificates, isReading) = (updated, false)
            certificateFindings = expiries.compactMap { expiry in
                // Certificates may end after the year 2262, which the nanoseconds do not reach.
                let seconds: Int64 = max(0, min(expiry.end, Int64.max / 1_000_000_000))
                return expiry.finding(now: now, date: WallTime(unixNanoseconds: seconds * 1_000_000_000).description)
            }
            member.state.hostFindings = hostFindings
        }
    }
}
