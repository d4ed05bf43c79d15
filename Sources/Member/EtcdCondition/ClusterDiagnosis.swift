// The one verdict on a cluster. It puts together what the members say about themselves and what only a look at all of them shows.
// Metrics, the status page, `check cluster` and the simulator differ only in what they have observed.

package import EtcdBase

package struct ObservedCluster: Sendable {
    package var members: [ObservedMember]
    /// The members that each alarm names.
    package var noSpaceAlarms: Set<MemberID> = []
    package var corruptAlarms: Set<MemberID> = []
    /// The one to compact; nil if the newest is compacted already.
    package var revision: Int64?
    package var learnersMax: Int?
    /// The clusters that have answered at addresses which should all belong to this one.
    package var places: [(address: String, cluster: ClusterIdentity)] = []

    package init(_ members: [ObservedMember]) { self.members = members }
}

package struct ClusterDiagnosis: Sendable {
    package struct Entry: Sendable, Equatable {
        /// Those that have this finding. Empty if it is about the whole cluster.
        package var members: [String]
        package var report: FindingReport

        package var code: Finding.Code? { Finding.Code(rawValue: report.code) }
        package var title: String { "\(report.code): " + (members.isEmpty ? "the cluster" : members.joined(separator: ", ")) }
    }

    /// The codes that no member has by itself.
    package static let derivedCodes: [Finding.Code] = [.corruptAlarm, .memberSilent, .noLeader, .noSpaceAlarm]

    /// The critical ones first.
    package private(set) var entries: [Entry] = []
    package let cluster: ObservedCluster

    package init(_ cluster: ObservedCluster) {
        self.cluster = cluster
        if let (one, other) = ClusterIdentity.conflict(among: cluster.places.map(\.cluster)) {
            let texts: [String] = [cluster.places[one], cluster.places[other]].map { "\($0.address) is in the cluster \($0.cluster)" }
            add(Finding(.twoClusters, cause: texts.joined(separator: ", but ")))
        }
        judgeLeaders()
        for member in cluster.members {
            for report in member.findings { add(report, [member.name]) }
            judgeContact(with: member)
        }
        judgeLinks()
        judgeAlarm("NOSPACE", .noSpaceAlarm, cluster.noSpaceAlarms)
        judgeAlarm("CORRUPT", .corruptAlarm, cluster.corruptAlarms)
        judgeStalls()
        judgeReads()
        // These judge one of the clusters, and their commands may reach the other one.
        if has(.twoClusters) { entries.removeAll { [.memberSilent, .noLeader, .linkDown].contains($0.code) } }
        if has(.noSpaceAlarm) { entries.removeAll { [.storeFull, .storeFilling].contains($0.code) } }
        entries = entries.filter(\.report.isCritical) + entries.filter { !$0.report.isCritical }
    }

    package var criticalCount: Int { entries.count(where: \.report.isCritical) }

    package func has(_ code: Finding.Code) -> Bool { entries.contains { $0.report.code == code.rawValue } }

    private mutating func judgeLeaders() {
        let leaderless: [String] = cluster.members.filter { $0.hasLeader == false }.map(\.name)
        guard !leaderless.isEmpty else { return }
        guard cluster.members.contains(where: { $0.hasLeader == true }) else {
            return add(Finding(.noLeader, cause: "no member has a leader, so writes and linearizable reads fail"))
        }
        let cause: String = "it has no leader, although others have one. Check its network, and its log for refused certificates"
        add(Finding(.noLeader, cause: cause), leaderless)
    }

    private mutating func judgeContact(with member: ObservedMember) {
        switch member.contact {
        case .runs: break
        case .refuses(let finding): add(finding, [member.name])
        case .silent(let error):
            var circumstances: Circumstances = member.circumstances(among: cluster.members, learnersMax: cluster.learnersMax)
            guard member.isStarted, let witness = cluster.members.first(where: { $0.links?.heard.contains(member.id) == true }) else {
                return add(Finding(.memberSilent, cause: "it does not respond", detail: error, circumstances), [member.name])
            }
            circumstances.isUnreachable = true
            let cause: String = "it runs and talks to \(witness.name), but does not respond here"
            add(Finding(.statusRefused, cause: cause, detail: error, circumstances), [member.name])
        }
    }

    private mutating func judgeLinks() {
        let running: [ObservedMember] = cluster.members.filter { $0.contact == .runs }
        for (position, one) in running.enumerated() {
            for other in running[(position + 1)...] {
                let errors: [String] = [one.links?.lost[other.id], other.links?.lost[one.id]].compactMap(\.self)
                // A member that has just started misses nobody yet, and the others are about to hear it.
                guard errors.count == [one, other].count(where: { $0.links != nil }), let error = errors.max() else { continue }
                add(Finding(linkBetween: one.name, other.name, error: error), [one.name, other.name])
            }
        }
    }

    private mutating func judgeAlarm(_ alarm: String, _ code: Finding.Code, _ ids: Set<MemberID>) {
        let names: [String] = ids.sorted().map { id in cluster.members.first { $0.id == id }?.name ?? "member \(hexadecimal(id))" }
        guard !names.isEmpty else { return }
        let cause: String = "the alarm \(alarm) stops writes. It names " + names.joined(separator: ", ")
        add(Finding(code, cause: cause, Circumstances(revision: cluster.revision)))
    }

    /// Stalled disks are critical if the other voters are no quorum.
    private mutating func judgeStalls() {
        let voters: [ObservedMember] = cluster.members.filter { !$0.isLearner }
        let storing: Int = voters.count { !$0.isSilent && !$0.findings.contains { $0.code == Finding.Code.diskStalled.rawValue } }
        guard storing <= voters.count / 2 else { return }
        for position in entries.indices where entries[position].code == .diskStalled { entries[position].report.isCritical = true }
    }

    /// A read that has failed is a finding unless another one explains it.
    private mutating func judgeReads() {
        let critical: [Entry] = entries.filter { $0.report.isCritical && $0.code != .noSpaceAlarm }
        for member in cluster.members {
            guard let error = member.readError, !critical.contains(where: { $0.members.isEmpty || $0.members.contains(member.name) })
            else { continue }
            add(Finding(.callsFail, cause: "a linearizable read fails there", detail: error), [member.name])
        }
    }

    private mutating func add(_ finding: Finding, _ members: [String] = []) { add(FindingReport(finding), members) }

    private mutating func add(_ report: FindingReport, _ members: [String]) {
        guard let position = entries.firstIndex(where: { $0.report == report }) else {
            return entries.append(Entry(members: members, report: report))
        }
        entries[position].members += members
    }
}
