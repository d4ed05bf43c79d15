// What an observer knows of one member: the member itself, another one, or a tool.

package import EtcdBase

package struct ObservedMember: Sendable {
    package enum Contact: Sendable, Equatable {
        case runs
        /// It runs, but has not told its status for this reason.
        case refuses(Finding)
        case silent(error: String)
    }

    /// The leader may soon have to send a snapshot to a member that lacks more.
    private static let entriesBehindMax: UInt64 = 5000

    package let id: MemberID
    /// Its ID until it has started.
    package let name: String
    let isStarted: Bool
    let peerURLs: [String]
    package let isLearner: Bool
    package var isReadReplica: Bool = false
    package var contact: Contact = .runs
    /// Nil if it is unknown.
    package var hasLeader: Bool?
    package var links: MemberLinks?
    /// Nil without `--backup-to`, and for Go etcd.
    package var outlook: RestoreOutlook?
    package var isDamaged: Bool = false
    /// What the member says of itself.
    package var findings: [FindingReport] = []
    /// The error of a linearizable read that the observer has tried there.
    package var readError: String?

    package init(id: MemberID, name: String, peerURLs: [String], isLearner: Bool) {
        (self.id, self.peerURLs, self.isLearner) = (id, peerURLs, isLearner)
        (self.name, isStarted) = (name.isEmpty ? hexadecimal(id) : name, !name.isEmpty)
    }

    var isSilent: Bool { if case .silent = contact { true } else { false } }

    /// - Parameter members: all members of the cluster.
    package func circumstances(among members: [ObservedMember], learnersMax: Int?) -> Circumstances {
        let rest: [ObservedMember] = members.filter { $0.id != id }
        let others: Circumstances.Others = Circumstances.Others(
            rest.filter { !$0.isLearner }.map { ($0.contact == .runs, $0.isDamaged) }, isSilentVoter: contact != .runs && !isLearner)
        var circumstances: Circumstances = Circumstances(name: isStarted ? name : "NAME", id: id, peerURLs: peerURLs, others: others)
        circumstances.isReadReplica = isReadReplica
        if !isStarted, contact != .runs { circumstances.process = .neverStarted }
        circumstances.hasLearnerPlace = Circumstances.hasLearnerPlace(
            startedLearners: rest.filter(\.isLearner).map(\.isStarted), limit: learnersMax)
        return circumstances
    }

    package mutating func take(_ report: SelfReport) {
        findings = report.findings
        links = report.links
        outlook = report.outlook
        isDamaged = report.damage != nil
    }

    /// Adds what the figures of a member without a report show, such as one of Go etcd.
    package mutating func inferFindings(entriesBehind: UInt64, room: StoreRoom? = nil, revision: Int64? = nil, backupProblem: String? = nil)
    {
        let inferred: [Finding?] = [
            room?.finding(refusesWrites: false, revision: revision),
            backupProblem.map { Finding(.backupFailing, cause: $0) },
            entriesBehind > Self.entriesBehindMax ? Finding(entriesBehind: entriesBehind) : nil,
        ]
        findings += inferred.compactMap { $0.map(FindingReport.init) }
    }
}

extension Finding {
    package init(entriesBehind: UInt64) {
        self.init(.memberLags, cause: "it lags behind the other members in applying writes", detail: "\(entriesBehind) behind")
    }

    /// The names are sorted, so that both members have the same cause.
    package init(linkBetween one: String, _ other: String, error: String) {
        self.init(
            .linkDown, cause: "the link between \(min(one, other)) and \(max(one, other)) is down", detail: error.isEmpty ? nil : error)
    }
}
