// Puts together what the members say about themselves and what only a look from outside shows.

import EtcdBase
import EtcdCondition
import EtcdMessages

struct ClusterFindings {
    struct Entry: Equatable {
        /// Those that have this finding. Empty if it is about the whole cluster.
        var members: [String]
        let report: FindingReport
    }

    /// The critical ones first.
    private(set) var entries: [Entry] = []
    private let memberCount: Int

    /// - Parameters:
    ///   - reports: one for each member of the cluster.
    ///   - endpoints: the clusters that answer at the tool's endpoints.
    init(_ reports: [MemberReport], endpoints: [(address: String, cluster: ClusterIdentity)] = []) {
        memberCount = reports.count
        let responding: [MemberReport] = reports.filter { $0.failure == nil }
        let places: [(address: String, cluster: ClusterIdentity)] =
            endpoints + responding.map { ($0.endpoint ?? $0.name, $0.status.cluster) }
        if let (one, other) = ClusterIdentity.conflict(among: places.map(\.cluster)) {
            let texts: [String] = [places[one], places[other]].map { "\($0.address) is in the cluster \($0.cluster)" }
            add(FindingReport(Finding(.twoClusters, cause: texts.joined(separator: ", but "))), nil)
        }
        let leaders: [Bool] =
            responding.map { $0.status.leader != 0 } + reports.compactMap { $0.page?.value(of: "etcd_server_has_leader") }.map { $0 == 1 }
        if !leaders.isEmpty, !leaders.contains(true) {
            add(FindingReport(Finding(.noLeader, cause: "no member has a leader, so writes and linearizable reads fail")), nil)
        } else {
            let cause: String = "it has no leader, although others have one. Check its network, and its log for refused certificates"
            for report in responding where report.status.leader == 0 { add(FindingReport(Finding(.noLeader, cause: cause)), report.name) }
        }
        for report in reports { for finding in Self.findings(of: report, among: reports) { add(finding, report.name) } }
        for (alarm, code) in [("NOSPACE", Finding.Code.noSpaceAlarm), ("CORRUPT", .corruptAlarm)] {
            let ids: Set<UInt64> = Set(responding.flatMap(\.status.errors).compactMap { KnownDamage.member(with: alarm, in: $0) })
            let names: [String] = ids.sorted().map { id in reports.first { $0.member.id == id }?.name ?? "member \(hex(id))" }
            guard !names.isEmpty else { continue }
            var circumstances: Circumstances = Circumstances(name: "", others: .unknown)
            circumstances.revision = responding.map(\.status.header.revision).max()
            let cause: String = "the alarm \(alarm) stops writes. It names " + names.joined(separator: ", ")
            add(FindingReport(Finding(code, cause: cause, circumstances)), nil)
        }
        // These judge one of the clusters, and their commands may reach the other one.
        if entries.contains(where: { $0.report.code == Finding.Code.twoClusters.rawValue }) {
            entries.removeAll { [.memberSilent, .noLeader].contains(Finding.Code(rawValue: $0.report.code)) }
        }
        entries = entries.filter(\.report.isCritical) + entries.filter { !$0.report.isCritical }
    }

    private static func findings(of report: MemberReport, among reports: [MemberReport]) -> [FindingReport] {
        var found: [FindingReport] = report.findings
        if let failure = report.failure {
            let finding: Finding =
                switch report.page {
                case let page? where page.waitingReason != nil: Finding(.memberWaiting, cause: page.waitingReason ?? "")
                // A login needs a quorum, and a member with sound users.
                case let page? where page.isOfMember:
                    Finding(.statusRefused, cause: "it runs, but refuses its status (\(failure))")
                // Only a process that runs can show a certificate, so nobody must take it for lost.
                case _ where failure.contains("x509: certificate has expired"): Finding(.certificateExpired, cause: failure)
                case _ where failure.contains("x509: "):
                    Finding(.statusRefused, cause: "it runs, but its certificate is refused (\(failure))")
                default: Finding(.memberSilent, cause: "it does not respond (\(failure))", report.circumstances(among: reports))
                }
            found.append(FindingReport(finding))
            for code in report.page?.findingCodes ?? [] {
                // The remedy for damage or another peer URL depends on what only the member knows.
                let known: Finding.Code? = Finding.Code(rawValue: code).flatMap {
                    $0 == .twoClusters || !$0.isCritical && $0 != .peerURLDiffers ? $0 : nil
                }
                var shown: FindingReport = FindingReport(Finding(known ?? .memberWaiting, cause: "its metrics show this finding"))
                shown.code = code
                found.append(shown)
            }
        } else if report.code == nil, let error = report.status.errors.first(where: KnownDamage.isReportOfDamage) {
            // The texts of Go etcd and of earlier releases do not show whether the member has the only right data.
            found.append(FindingReport(Finding(.dataDisputed, cause: error)))
        }
        if let problem = report.page?.backupProblem { found.append(FindingReport(Finding(.backupFailing, cause: problem))) }
        return found
    }

    private mutating func add(_ report: FindingReport, _ member: String?) {
        let names: [String] = member.map { [$0] } ?? []
        guard let position = entries.firstIndex(where: { $0.report == report }) else {
            return entries.append(Entry(members: names, report: report))
        }
        entries[position].members += names
    }

    var criticalCount: Int { entries.count(where: \.report.isCritical) }

    var text: String {
        guard !entries.isEmpty else { return "\(memberCount) member\(memberCount == 1 ? "" : "s") checked: no findings\n" }
        return entries.map { entry in
            let report: FindingReport = entry.report
            let lines: [(label: String, text: String)] =
                [("cause", report.cause), ("remedy", report.remedy)] + report.commands.map { ("run", $0) }
                + (report.loss.map { [("may lose", $0)] } ?? [])
            let subject: String = entry.members.isEmpty ? "the cluster" : entry.members.joined(separator: ", ")
            return oneLine("\(report.severity.uppercased())  \(report.code): \(subject)")
                + lines.map { oneLine("    \($0.label):" + String(repeating: " ", count: 9 - $0.label.count) + $0.text) }.joined()
        }.joined(separator: "\n") + "\nThe findings are explained in \(Finding.manual)\n"
    }

    /// Names and causes come from other processes, and must not forge lines or control the terminal.
    private func oneLine(_ text: String) -> String {
        String(String.UnicodeScalarView(text.unicodeScalars.map { $0.properties.generalCategory == .control ? "\u{fffd}" : $0 })) + "\n"
    }

    var json: JSONValue {
        let findings: [JSONValue] = entries.map { entry in
            .object(
                (entry.report.json.members ?? []) + [JSONValue.Member(key: "members", value: .array(entry.members.map(JSONValue.string)))])
        }
        return .object(["members": .unsigned(UInt64(memberCount)), "findings": .array(findings), "manual": .string(Finding.manual)])
    }
}
