// Hands what `check cluster` has observed to the diagnosis, and prints its result.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages

extension ObservedCluster {
    /// - Parameters:
    ///   - reports: one for each member of the cluster.
    ///   - endpoints: the clusters that answer at the tool's endpoints.
    ///   - applied: an index that some member had applied before the reports were made.
    init(reports: [MemberReport], endpoints: [(address: String, cluster: ClusterIdentity)] = [], applied: LogIndex = 0) {
        self.init(reports.map { ObservedMember($0, applied: applied) })
        let responding: [MemberReport] = reports.filter { $0.failure == nil }
        let errors: [String] = responding.flatMap(\.status.errors)
        places = endpoints + responding.map { ($0.endpoint ?? $0.name, $0.status.cluster) }
        noSpaceAlarms = Set(errors.compactMap { KnownDamage.member(with: "NOSPACE", in: $0) })
        corruptAlarms = Set(errors.compactMap { KnownDamage.member(with: "CORRUPT", in: $0) })
        revision = MemberReport.revisionToCompact(responding)
        learnersMax = reports.flatMap { $0.status.extra(FindingReport.learnersMaxField) }.compactMap { Int($0.description) }.min()
    }
}

extension MemberReport {
    /// The newest revision; nil if it is compacted already, so that a compaction would be refused.
    static func revisionToCompact(_ reports: [MemberReport]) -> Int64? {
        let compacted: Double = reports.compactMap { $0.page?.value(of: "etcd_debugging_mvcc_compact_revision") }.max() ?? 0
        return reports.map(\.status.header.revision).filter { Double($0) > compacted }.max()
    }
}

extension ObservedMember {
    init(_ report: MemberReport, applied: LogIndex = 0) {
        let (member, status): (Etcdserverpb_Member, Etcdserverpb_StatusResponse) = (report.member, report.status)
        self.init(id: member.id, name: member.name, peerURLs: member.peerUrls, isLearner: member.isLearner)
        // Any learner may be one, and must not come back as a voter.
        isReadReplica = member.isLearner
        (isDamaged, findings, readError) = (report.code != nil, report.findings, report.readError)
        if let failure = report.failure {
            contact = Self.refusal(failure, report.page).map(Contact.refuses) ?? .silent(error: failure)
            hasLeader = report.page?.value(of: "etcd_server_has_leader").map { $0 == 1 }
            // The page tells more about the backup than its code.
            let codes: [String] = report.page?.findingCodes.filter { $0 != Finding.Code.backupFailing.rawValue } ?? []
            findings += codes.map { FindingReport(code: $0, cause: "its metrics show this finding") }
        } else {
            hasLeader = status.leader != 0
            outlook = status.extra(RestoreOutlook.statusField).first.flatMap(RestoreOutlook.init(decoding:))
            links = status.extra(MemberLinks.statusField).first.flatMap(MemberLinks.init(decoding:))
        }
        // The status of etcd 3.5 lacks the quota.
        let quota: UInt64? = report.page?.value(of: "etcd_server_quota_backend_bytes").flatMap(UInt64.init(exactly:))
        inferFindings(
            errors: status.errors, damage: report.code,
            room: StoreRoom(sizeBytes: UInt64(clamping: status.dbSize), quotaBytes: quota ?? UInt64(clamping: status.dbSizeQuota)),
            revision: MemberReport.revisionToCompact([report]), backupProblem: report.page?.backupProblem,
            entriesBehind: report.failure == nil ? applied - min(applied, status.raftAppliedIndex) : 0)
    }

    /// Nil if nothing shows that the member runs.
    private static func refusal(_ failure: String, _ page: MetricsPage?) -> Finding? {
        if let reason = page?.waitingReason {
            return Finding(page?.waitingCode == .memberRemoved ? .memberRemoved : .memberWaiting, cause: reason)
        }
        // A login needs a quorum, and a member with sound users.
        if page?.isOfMember == true { return Finding(.statusRefused, cause: "it runs, but refuses its status", detail: failure) }
        // Only a process that runs can show or refuse a certificate, so nobody must take it for lost.
        if failure.contains("x509: certificate has expired") { return Finding(.certificateExpired, cause: failure) }
        guard failure.contains("x509: ") || failure.contains("tls: ") else { return nil }
        var circumstances: Circumstances = Circumstances(name: "", others: .unknown)
        circumstances.isUnreachable = true
        let cause: String =
            failure.contains("x509: ") ? "it runs, but its certificate is refused" : "it runs, but refuses the TLS connection"
        return Finding(.statusRefused, cause: cause, detail: failure, circumstances)
    }
}

typealias UncheckedRead = (member: String, cause: String)

extension ClusterDiagnosis {
    private var memberCount: Int { cluster.members.count }

    private var outlooks: [(member: String, outlook: RestoreOutlook)] {
        cluster.members.compactMap { member in member.outlook.map { (member.name, $0) } }.sorted { $0.member < $1.member }
    }

    func text(_ unchecked: [UncheckedRead]) -> String {
        let gaps: [String] = unchecked.map { oneLine("not checked: reads at \($0) (\($1))") }
        let restores: [String] = outlooks.map { oneLine("after a total loss, from the backup of \($0): \($1.text)") }
        return findingsText(isComplete: unchecked.isEmpty) + (gaps + restores).joined()
    }

    private func findingsText(isComplete: Bool) -> String {
        guard !entries.isEmpty else {
            return "\(memberCount) member\(memberCount == 1 ? "" : "s") checked" + (isComplete ? ": no findings\n" : " only in part\n")
        }
        return entries.map { entry in
            let report: FindingReport = entry.report
            let lines: [(label: String, text: String)] =
                [("cause", report.cause), ("remedy", report.remedy)] + report.commands.map { ("run", $0) }
                + (report.loss.map { [("may lose", $0)] } ?? [])
            return oneLine("\(report.severity.uppercased())  \(entry.title)")
                + lines.map { oneLine("    \($0.label):" + String(repeating: " ", count: 9 - $0.label.count) + $0.text) }.joined()
        }.joined(separator: "\n") + "\nThe findings are explained in \(Finding.manual)\n"
    }

    func json(_ unchecked: [UncheckedRead]) -> JSONValue {
        let findings: [JSONValue] = entries.map { entry in
            .object(
                (entry.report.json.members ?? []) + [JSONValue.Member(key: "members", value: .array(entry.members.map(JSONValue.string)))])
        }
        let restores: [JSONValue] = outlooks.map {
            .object([JSONValue.Member(key: "member", value: .string($0))] + ($1.json.members ?? []))
        }
        let gaps: [JSONValue] = unchecked.map { .object(["member": .string($0), "check": .string("read"), "cause": .string($1)]) }
        return .object([
            "members": .unsigned(UInt64(memberCount)), "findings": .array(findings), "totalLoss": .array(restores),
            "manual": .string(Finding.manual), "unchecked": .array(gaps),
        ])
    }
}

/// Names and causes come from other processes, and must not forge lines or control the terminal.
func oneLine(_ text: String) -> String { text.replacingDisplayControls() + "\n" }
