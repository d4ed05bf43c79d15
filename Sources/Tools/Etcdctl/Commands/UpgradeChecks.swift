// The checks of `check upgrade`: pure functions from the members' reports to findings. `UpgradeCheckCommand` collects the reports.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages

enum UpgradeChecks {
    /// - Parameters:
    ///   - reports: one for each member of the cluster.
    ///   - target: the version to upgrade to.
    static func findings(_ reports: [MemberReport], target: SemanticVersion) -> [CheckFinding] {
        let responding = reports.filter { $0.failure == nil }
        let diagnosis: ClusterDiagnosis = ClusterDiagnosis(ObservedCluster(reports: reports))
        return [
            responses(reports, diagnosis), members(reports), versions(responding, target: target),
            hashes(reports), failure(of: .alarms, diagnosis) ?? .passed("alarms", "none"), space(responding, diagnosis),
            clocks(responding), permissions(responding),
        ] + others(diagnosis) + reports.filter(\.status.hasUnreadableReport).map(unreadable)
    }

    // MARK: The diagnosis

    /// The checks that show a part of the diagnosis. Each of their findings forbids an upgrade.
    private enum Part: String {
        case responses, alarms, space

        init?(_ entry: ClusterDiagnosis.Entry) {
            switch entry.code {
            case .memberSilent, .memberWaiting, .statusRefused, .noLeader: self = .responses
            case .noSpaceAlarm, .corruptAlarm: self = .alarms
            case .storeFilling, .storeFull: self = .space
            default: return nil
            }
        }
    }

    private static func failure(of part: Part, _ diagnosis: ClusterDiagnosis) -> CheckFinding? {
        let entries: [ClusterDiagnosis.Entry] = diagnosis.entries.filter { Part($0) == part }
        guard !entries.isEmpty else { return nil }
        return .failed(part.rawValue, entries.map(text).joined(separator: "; "), repair: distinct(entries.map(\.report.remedyLine)))
    }

    private static func responses(_ reports: [MemberReport], _ diagnosis: ClusterDiagnosis) -> CheckFinding {
        if let failed = failure(of: .responses, diagnosis) { return failed }
        // The diagnosis names some causes of silence, such as an expired certificate, under their own codes.
        let silent: [String] = reports.compactMap { report in report.failure.map { "\(report.name): it does not respond (\($0))" } }
        guard silent.isEmpty else { return .failed("responses", silent.joined(separator: "; "), repair: "etcdctl check cluster") }
        return .passed("responses", reports.count == 1 ? "the member responds" : "all \(reports.count) members respond")
    }

    /// The rest of the diagnosis, with the codes as the names of the checks.
    private static func others(_ diagnosis: ClusterDiagnosis) -> [CheckFinding] {
        let voters: [String] = diagnosis.cluster.members.filter { !$0.isLearner }.map(\.name)
        return diagnosis.entries.filter { Part($0) == nil }.map { entry in
            // An upgrade stops a voter, and the quorum cannot spare a second one.
            let forbidsUpgrade: Bool =
                entry.report.isCritical || entry.code == .diskStalled && entry.members.contains(where: voters.contains)
            return (forbidsUpgrade ? CheckFinding.failed : CheckFinding.warned)(entry.report.code, text(entry), entry.report.remedyLine)
        }
    }

    private static func space(_ reports: [MemberReport], _ diagnosis: ClusterDiagnosis) -> CheckFinding {
        if let failed = failure(of: .space, diagnosis) { return failed }
        if diagnosis.has(.noSpaceAlarm) { return .skipped("space", "the alarm NOSPACE is on") }
        guard let fullest = reports.compactMap(\.room.percent).max() else { return .skipped("space", "the quota is unknown") }
        return .passed("space", "at most \(Int(min(100, fullest))) % of the quota is used")
    }

    /// The member may have a finding that forbids the upgrade.
    private static func unreadable(_ report: MemberReport) -> CheckFinding {
        .failed("report", "\(report.name): \(SelfReport.unreadableCause)", repair: "run the etcdctl of that member's release")
    }

    private static func text(_ entry: ClusterDiagnosis.Entry) -> String {
        (entry.members.isEmpty ? "" : entry.members.joined(separator: ", ") + ": ") + entry.report.cause
    }

    private static func distinct(_ remedies: [String]) -> String {
        var seen: Set<String> = []
        return remedies.filter { seen.insert($0).inserted }.joined(separator: "; ")
    }

    private static func names(_ reports: [MemberReport]) -> String { reports.map(\.name).joined(separator: ", ") }

    // MARK: Members

    /// The properties of a member that Raft depends on. Names and client URLs are left out, because members may publish them
    /// slightly later.
    private struct RaftMember: Hashable {
        let id: UInt64
        let isLearner: Bool
        let peerURLs: [String]
    }

    /// Compares the lists of members.
    static func members(_ reports: [MemberReport]) -> CheckFinding {
        let listing: [MemberReport] = reports.filter { $0.members != nil }
        if listing.isEmpty { return .skipped("members", "no member lists the others") }
        let agreement: MemberAgreement = MemberAgreement(of: listing) { report in
            Set((report.members ?? []).map { RaftMember(id: $0.id, isLearner: $0.isLearner, peerURLs: $0.peerUrls.sorted()) })
        }
        switch agreement {
        case .all: return .passed("members", "the members agree on who belongs to the cluster")
        case .except(let others):
            return .failed(
                "members", "\(names(others)) lists other members than the majority",
                repair: distinct(others.map { $0.remedy($0.code ?? .dataDiffer, among: reports).line }))
        case .noMajority:
            return .failed(
                "members", "the members list different members",
                repair: "compare: etcdctl member list --consistency=s, at each of the --endpoints")
        }
    }

    // MARK: Versions

    /// The oldest patch release from which etcd's upgrade guides allow the step to the next minor version.
    private static let firstPatch = [5: SemanticVersion(3, 5, 26), 6: SemanticVersion(3, 6, 11)]

    static func versions(_ reports: [MemberReport], target: SemanticVersion) -> CheckFinding {
        let versions = reports.compactMap { report in report.version.map { (name: report.name, version: $0) } }
        guard let oldest = versions.map(\.version).min(), let newest = versions.map(\.version).max() else {
            return .skipped("versions", "no member says its version")
        }
        let goal = target.withoutPatch, (from, to) = (oldest.minorDescription, target.minorDescription)
        if newest.withoutPatch > goal { return downgrade(reports, newest, to: goal) }
        guard target.major == oldest.major, target.minor <= oldest.minor + 1 else {
            let next = "\(oldest.major).\(oldest.minor + 1)"
            return .failed(
                "versions", "etcd upgrades by one minor version at a time, and the cluster has \(from)",
                repair: "upgrade to \(next) first: etcdctl check upgrade --to \(next)")
        }
        if target.minor > oldest.minor, let first = firstPatch[oldest.minor] {
            let early = versions.filter { $0.version < first }
            if !early.isEmpty {
                return .failed(
                    "versions",
                    early.map { "\($0.name) has \($0.version)" }.joined(separator: ", ") + ", and the way to \(to) begins at \(first)",
                    repair: "upgrade to the newest \(from) first: etcdctl check upgrade --to \(first)")
            }
        }
        return .passed("versions", "from \(oldest) to \(to)")
    }

    /// Checks a downgrade: a member can open its data only if the cluster's version is not above the member's own version.
    private static func downgrade(_ reports: [MemberReport], _ newest: SemanticVersion, to goal: SemanticVersion) -> CheckFinding {
        let cluster = reports.compactMap { $0.page?.clusterVersion }
            .compactMap { SemanticVersion($0, minorIsEnough: true)?.withoutPatch }.max()
        let to = goal.minorDescription
        if let cluster, cluster <= goal {
            return .passed("versions", "from \(newest) back to \(to), as the cluster's version is \(cluster.minorDescription)")
        }
        return .failed(
            "versions", "\(newest) is newer than \(to)",
            repair: "etcdctl downgrade validate \(to) && etcdctl downgrade enable \(to)")
    }

    // MARK: Data

    static func hashes(_ reports: [MemberReport]) -> CheckFinding {
        let voters = reports.filter { $0.failure == nil && !$0.member.isLearner }
        let missing = voters.filter { $0.hash == nil }.map(\.name)
        if !missing.isEmpty {
            return .failed(
                "hashes", "\(missing.joined(separator: ", ")) did not hash its keys in time",
                repair: "repeat the check with --command-timeout=5m")
        }
        guard let first = voters.first?.hash else { return .skipped("hashes", "no member has hashed its keys") }
        switch KeyComparison(voters) {
        case .otherCompactions: return .failed("hashes", "the history was compacted meanwhile", repair: "repeat the check")
        case .otherVersions: return .skipped("hashes", "after a compaction, etcd 3.5 computes other hashes than later versions")
        case .compared(.all):
            // etcd 3.5 does not say up to which revision it has hashed.
            let revision: String = voters.compactMap(\.hash?.hashRevision).first { $0 > 0 }.map { " up to revision \($0)" } ?? ""
            return .passed("hashes", "the keys\(revision) have the hash \(first.hash) on all voters")
        case .compared(.except(let others)):
            return .failed(
                "hashes", "\(names(others)) has other keys than the majority",
                repair: distinct(others.map { $0.remedy($0.codeIfOutvoted, among: reports).line }))
        case .compared(.noMajority):
            return .failed(
                "hashes", "the members have different keys, and none of them is in a majority",
                repair: Remedy(.dataUndecided, Circumstances(name: "", others: .unknown)).line)
        }
    }

    // MARK: Permissions

    /// Finds permissions that only Go etcd before 3.5.8 grants. A newer member refuses the same entry, so its auth revision would lag.
    static func permissions(_ reports: [MemberReport]) -> CheckFinding {
        var invalid: Set<String> = []
        // Members report a permission with an empty key for the role root, which is not stored.
        for role in reports.flatMap(\.roles) where role.name != "root" {
            for permission in role.permissions {
                let range = KeyRange(key: Bytes(permission.key), end: Bytes(permission.rangeEnd))
                if !range.key.isEmpty, range.isSingleKey || range.isUnbounded || range.end > range.key { continue }
                let (key, end) = (range.key.description.debugDescription, range.end.description.debugDescription)
                invalid.insert("role \(role.name.debugDescription) from \(key) to \(end)")
            }
        }
        if !invalid.isEmpty {
            return .warned(
                "permissions", "etcd 3.5.8 and newer refuse to grant these empty ranges: " + invalid.sorted().joined(separator: ", "),
                repair: "etcdctl role revoke-permission ROLE KEY END, and grant none during the upgrade: the members would differ")
        }
        if let failure = reports.compactMap(\.rolesFailure).first { return .skipped("permissions", "roles cannot be read (\(failure))") }
        return reports.isEmpty ? .skipped("permissions", "no member lists its roles") : .passed("permissions", "all ranges are valid")
    }

    // MARK: Clocks

    /// The largest accepted difference between clocks, in seconds. Members log warnings above the same value.
    private static let clockDifferenceMax = 1.0

    static func clocks(_ reports: [MemberReport]) -> CheckFinding {
        let clocks = reports.compactMap { report in report.page?.clock.map { (name: report.name, reading: $0) } }
        guard let fast = clocks.max(by: { $0.reading.offsetMin < $1.reading.offsetMin }),
            let slow = clocks.min(by: { $0.reading.offsetMax < $1.reading.offsetMax })
        else { return .skipped("clocks", "no member says its time") }
        let difference = fast.reading.offsetMin - slow.reading.offsetMax
        if difference <= clockDifferenceMax {
            return .passed("clocks", clocks.count == 1 ? "there is only one" : "they agree, as far as whole seconds tell")
        }
        return .failed(
            "clocks", "\(fast.name) is at least \(Int(difference)) s ahead of \(slow.name)",
            repair: "chronyc makestep, on the machine whose clock is wrong")
    }
}
