// The command check upgrade: collects reports from all members for the checks in `UpgradeChecks`. It changes nothing.

import EtcdBase
import EtcdCertificates
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

enum UpgradeCheckCommand {
    static let command = Command(
        "upgrade",
        "--to VERSION",
        "Checks whether the cluster is ready for a rolling upgrade",
        long: """
            Queries every member, and changes nothing. Prints a line for each check, and how to repair each problem. The exit
            code is 1 if a check fails. The members hash all their keys. If this takes too long, raise --command-timeout.
            """,
        example: "  etcdctl check upgrade --to 3.8",
        flags: [
            Flag("to", nil, .string, "", "the version to upgrade to, such as 3.8 or 3.7.2"), CertificateEnd.flag,
        ]
    ) { call in
        let text = call.string("to")
        if text.isEmpty { throw badArguments("--to is not provided") }
        guard call.arguments.isEmpty, let target = SemanticVersion(text, minorIsEnough: true) else {
            throw badArguments("check upgrade expects --to MAJOR.MINOR, or with a patch version")
        }
        guard target.major >= SemanticVersion.server.major else {
            throw badArguments(
                "--to expects a version of etcd. This release of swift-etcd is --to \(SemanticVersion.server.minorDescription)")
        }
        let context = try await connect(call)
        let members = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.memberList, .with { $0.linearizable = true }).members
        }
        // This request passes through the Raft log, so it shows that the cluster commits entries. The statuses name the alarms, too.
        _ = try await Context.exitOnError { () async throws(ClientError) in try await context.listAlarms() }
        let reports = await MemberQueries.addHashes(await inParallel(members) { await ask($0, context) }, context)
        var findings = UpgradeChecks.findings(reports, target: target)
        findings.append(
            CertificateEnd.finding(
                certificates(reports, context), now: Int64(Date().timeIntervalSince1970),
                margin: call.duration("certificate-validity").components.seconds,
                repair: "write renewed ones to the same files, which members read again for new connections"))
        findings += await CertificateRulesCheck.findings(members, security: context.client.configuration.security)
        Terminal.out(try findings.text(format: context.printer.format.rawValue))
        try findings.requireSuccess()
    }

    private static func ask(_ member: Etcdserverpb_Member, _ context: Context) async -> MemberReport {
        var report = MemberReport(member)
        report.failure = "it has not started yet"
        for endpoint in member.clientUrls where report.endpoint == nil {
            do {
                report.status = try await context.client.call(.status, .withReport, at: endpoint)
                report.endpoint = endpoint
                report.failure = nil
            } catch {
                report.failure = failed(error).message ?? ""
            }
        }
        guard let endpoint = report.endpoint else { return report }
        if !member.isLearner {
            report.members = try? await context.client.call(.memberList, .with { $0.linearizable = false }, at: endpoint).members
            do {
                for name in try await context.client.call(.roleList, .init(), at: endpoint).roles {
                    let role = try await context.client.call(.roleGet, .with { $0.role = name }, at: endpoint)
                    report.roles.append((name, role.perm))
                }
            } catch {
                report.rolesFailure = failed(error).message ?? ""
            }
        }
        report.page = try? await MetricsPage.fetch(at: endpoint, security: context.client.configuration.security)
        return report
    }

    /// The certificates of the members that responded, and the client certificate of this command.
    private static func certificates(_ reports: [MemberReport], _ context: Context) -> [CertificateEnd] {
        var certificates = reports.compactMap { report in
            report.page?.certificateEnd.map { CertificateEnd(owner: report.name, seconds: $0) }
        }
        if let path = context.client.configuration.security?.certificateFile,
            let own = try? ParsedCertificate(TLSIdentity.certificates(path: path)[0])
        {
            certificates.append(CertificateEnd(owner: path, seconds: own.notAfter))
        }
        return certificates
    }
}
