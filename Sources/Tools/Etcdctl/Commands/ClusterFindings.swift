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
        learnersMax = reports.compactMap { $0.own?.learnersMax }.min()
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
        readError = report.readError
        if let failure = report.failure {
            contact = Self.refusal(failure, report.page).map(Contact.refuses) ?? .silent(error: failure)
            hasLeader = report.page?.value(of: "etcd_server_has_leader").map { $0 == 1 }
            // The page tells more about the backup than its code.
            let codes: [String] = report.page?.findingCodes.filter { $0 != Finding.Code.backupFailing.rawValue } ?? []
            findings += codes.map { FindingReport(code: $0, cause: "its metrics show this finding") }
        } else {
            hasLeader = status.leader != 0
        }
        if let own = report.own {
            take(own)
            return
        }
        inferFindings(
            entriesBehind: report.failure == nil ? applied - min(applied, status.raftAppliedIndex) : 0, room: report.room,
            revision: MemberReport.revisionToCompact([report]), backupProblem: report.page?.backupProblem)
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

/// What `check cluster` could not find out about a member.
struct Unchecked {
    /// The raw values are in the command's JSON.
    enum Check: String {
        case read, report
    }

    let member: String
    let check: Check
    let cause: String

    static func all(in report: MemberReport) -> [Unchecked] {
        let causes: [(Check, String?)] = [
            (.report, report.status.hasUnreadableReport ? SelfReport.unreadableCause : nil), (.read, report.readRefusal),
        ]
        return causes.compactMap { check, cause in cause.map { Unchecked(member: report.name, check: check, cause: $0) } }
    }

    var text: String { "not checked: \(check == .read ? "reads at" : "the findings of") \(member) (\(cause))" }
    /// What the check lacks.
    var need: String { check == .read ? "a linearizable read of the key health" : "the etcdctl of the members' release" }
}

extension ClusterDiagnosis {
    private var memberCount: Int { cluster.members.count }

    private var outlooks: [(member: String, outlook: RestoreOutlook)] {
        cluster.members.compactMap { member in member.outlook.map { (member.name, $0) } }.sorted { $0.member < $1.member }
    }

    func text(_ unchecked: [Unchecked]) -> String {
        let gaps: [String] = unchecked.map { oneLine($0.text) }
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

    func json(_ unchecked: [Unchecked]) -> JSONValue {
        let findings: [JSONValue] = entries.map { entry in
            .object(
                (entry.report.json.members ?? []) + [JSONValue.Member(key: "members", value: .array(entry.members.map(JSONValue.string)))])
        }
        let restores: [JSONValue] = outlooks.map {
            .object([JSONValue.Member(key: "member", value: .string($0))] + ($1.json.members ?? []))
        }
        let gaps: [JSONValue] = unchecked.map {
            .object(["member": .string($0.member), "check": .string($0.check.rawValue), "cause": .string($0.cause)])
        }
        return .object([
            "members": .unsigned(UInt64(memberCount)), "findings": .array(findings), "totalLoss": .array(restores),
            "manual": .string(Finding.manual), "unchecked": .array(gaps),
        ])
    }
}

/// Names and causes come from other processes, and must not forge lines or control the terminal.
func oneLine(_ text: String) -> String { text.replacingDisplayControls() + "\n" }
