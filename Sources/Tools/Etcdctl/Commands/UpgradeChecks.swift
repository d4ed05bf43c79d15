// The checks of `check upgrade`: pure functions from the members' reports to findings. `UpgradeCheckCommand` collects the reports.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages

/// One member's report about itself and the cluster.
struct MemberReport: Sendable {
    /// The member as the cluster lists it.
    let member: Etcdserverpb_Member
    /// The address at which the member responded.
    var endpoint: String?
    /// The reason why the member did not respond; nil if it did.
    var failure: String?
    var status = Etcdserverpb_StatusResponse()
    /// The member's own list of the cluster's members; nil if it is unavailable, as on learners.
    var members: [Etcdserverpb_Member]?
    /// The hash of the member's keys at a revision that all members have; nil if it is unavailable, as on learners.
    var hash: Etcdserverpb_HashKVResponse?
    var page: MetricsPage?
    /// The error of a linearizable read; nil if it has succeeded or was not tried.
    var readError: String?
    /// Why that read could not be tried, for a reason that says nothing against the member.
    var readRefusal: String?
    /// The permissions of each role. Learners report none.
    var roles: [(name: String, permissions: [Authpb_Permission])] = []
    /// The reason why not all roles could be read; nil if they could.
    var rolesFailure: String?

    init(_ member: Etcdserverpb_Member) { self.member = member }

    var name: String { member.name.isEmpty ? hex(member.id) : member.name }
    var version: SemanticVersion? { SemanticVersion(status.version) }
}

enum UpgradeChecks {
    /// - Parameters:
    ///   - reports: one for each member of the cluster.
    ///   - target: the version to upgrade to.
    static func findings(_ reports: [MemberReport], alarms: [Etcdserverpb_AlarmMember], target: SemanticVersion) -> [CheckFinding] {
        let responding = reports.filter { $0.failure == nil }
        return [
            responses(reports), members(reports), versions(responding, target: target), hashes(reports),
            Self.alarms(alarms, reports), space(responding), clocks(responding), permissions(responding),
        ]
    }

    /// The members' own findings, with their codes as the names of the checks.
    static func reported(_ reports: [MemberReport]) -> [CheckFinding] {
        reports.flatMap { report in
            report.findings.map { found in
                let script = found.commands.isEmpty ? "" : ": " + found.commands.joined(separator: " && ")
                let repair = found.remedy + (found.loss.map { ". This may lose \($0)" } ?? "") + script
                // An upgrade stops a voter, and the quorum cannot spare a second one.
                let forbidsUpgrade = found.isCritical || found.code == Finding.Code.diskStalled.rawValue && !report.member.isLearner
                return (forbidsUpgrade ? CheckFinding.failed : CheckFinding.warned)(found.code, "\(report.name): \(found.cause)", repair)
            }
        }
    }

    private static func advice(for names: [String], _ reports: [MemberReport], _ code: (MemberReport) -> Finding.Code) -> String {
        var seen: Set<String> = []
        return reports.filter { names.contains($0.name) }.map { $0.remedy(code($0), among: reports).line }
            .filter { seen.insert($0).inserted }.joined(separator: "; ")
    }

    // MARK: Members

    static func responses(_ reports: [MemberReport]) -> CheckFinding {
        let away = reports.filter { $0.failure != nil }
        if !away.isEmpty {
            return .failed(
                "responses", away.map { "\($0.name) does not respond (\($0.failure ?? ""))" }.joined(separator: ", "),
                repair: advice(for: away.map(\.name), reports) { _ in .memberSilent })
        }
        let leaderless = reports.filter { $0.status.leader == 0 }.map(\.name)
        if !leaderless.isEmpty {
            return .failed(
                "responses", "no leader at \(leaderless.joined(separator: ", "))",
                repair: "look at the network between the members, and at their logs")
        }
        return .passed("responses", reports.count == 1 ? "the member responds" : "all \(reports.count) members respond")
    }

    /// Whether all members report the same value.
    enum Agreement: Equatable {
        case all
        /// A majority reports the same value. The members with these names report another one.
        case except([String])
        case none

        init<Value: Hashable>(_ values: [(name: String, value: Value)]) {
            let groups = Dictionary(grouping: values, by: \.value)
            if groups.count <= 1 {
                self = .all
            } else if let majority = groups.first(where: { $0.value.count * 2 > values.count })?.key {
                self = .except(values.filter { $0.value != majority }.map(\.name))
            } else {
                self = .none
            }
        }
    }

    /// The properties of a member that Raft depends on. Names and client URLs are left out, because members may publish them
    /// slightly later.
    private struct RaftMember: Hashable {
        let id: UInt64
        let isLearner: Bool
        let peerURLs: [String]
    }

    /// Compares the lists of members.
    static func members(_ reports: [MemberReport]) -> CheckFinding {
        let lists = reports.compactMap { report in
            report.members.map { members in
                let set = Set(members.map { RaftMember(id: $0.id, isLearner: $0.isLearner, peerURLs: $0.peerUrls.sorted()) })
                return (name: report.name, value: set)
            }
        }
        if lists.isEmpty { return .skipped("members", "no member lists the others") }
        switch Agreement(lists) {
        case .all: return .passed("members", "the members agree on who belongs to the cluster")
        case .except(let names):
            return .failed(
                "members", "\(names.joined(separator: ", ")) lists other members than the majority",
                repair: advice(for: names, reports) { $0.code ?? .dataDiffer })
        case .none:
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
        let hashes = voters.compactMap { report in report.hash.map { (name: report.name, value: $0) } }
        guard let first = hashes.first?.value else { return .skipped("hashes", "no member has hashed its keys") }
        // Hashes after different compactions cannot be compared.
        if hashes.contains(where: { $0.value.compactRevision != first.compactRevision }) {
            return .failed("hashes", "the history was compacted meanwhile", repair: "repeat the check")
        }
        switch Agreement(hashes.map { (name: $0.name, value: $0.value.hash) }) {
        case .all:
            return .passed("hashes", "the keys up to revision \(first.hashRevision) have the hash \(first.hash) on all voters")
        case .except(let names):
            return .failed(
                "hashes", "\(names.joined(separator: ", ")) has other keys than the majority",
                repair: advice(for: names, reports, \.codeIfOutvoted))
        case .none:
            return .failed(
                "hashes", "the members have different keys, and none of them is in a majority",
                repair: Remedy(.dataUndecided, Circumstances(name: "", others: .unknown)).line)
        }
    }

    static func alarms(_ alarms: [Etcdserverpb_AlarmMember], _ reports: [MemberReport]) -> CheckFinding {
        if alarms.isEmpty { return .passed("alarms", "none") }
        func name(_ id: UInt64) -> String { reports.first { $0.member.id == id }?.name ?? hex(id) }
        let texts = alarms.map { $0.alarm.name + " at " + name($0.memberID) }
        let corrupt = alarms.filter { $0.alarm == .corrupt }.map { name($0.memberID) }
        // The alarm of a former member, or of the whole cluster, may mean any of them.
        let meant = reports.contains { corrupt.contains($0.name) } ? corrupt : reports.map(\.name)
        let cause = corrupt.isEmpty ? freeing(reports) : advice(for: meant, reports) { $0.code ?? .corruptAlarm }
        return .failed("alarms", texts.joined(separator: ", "), repair: "\(cause); then etcdctl alarm disarm")
    }

    private static func freeing(_ reports: [MemberReport]) -> String {
        var circumstances = Circumstances(name: "", others: .unknown)
        circumstances.revision = MemberReport.revisionToCompact(reports)
        return Remedy(.noSpaceAlarm, circumstances).line
    }

    /// The share of the quota above which an upgrade should not begin. Members refuse writes when the quota is reached.
    private static let spaceShareMax = 0.8

    static func space(_ reports: [MemberReport]) -> CheckFinding {
        let shares = reports.compactMap { report -> (name: String, share: Double)? in
            // Members before 3.6 don't have the quota in their status.
            let quota = report.page?.value(of: "etcd_server_quota_backend_bytes") ?? Double(report.status.dbSizeQuota)
            return quota > 0 ? (report.name, Double(report.status.dbSize) / quota) : nil
        }
        guard let fullest = shares.map(\.share).max() else { return .skipped("space", "the quota is unknown") }
        func percent(_ share: Double) -> String { "\(Int(share * 100)) %" }
        let full = shares.filter { $0.share > spaceShareMax }
        if full.isEmpty { return .passed("space", "at most \(percent(fullest)) of the quota is used") }
        return .failed(
            "space", full.map { "\($0.name) uses \(percent($0.share)) of its quota" }.joined(separator: ", "), repair: freeing(reports))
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
