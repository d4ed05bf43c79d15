// Finds what would keep a cluster from looking after itself, before it has to.

package struct Readiness: Sendable {
    package enum Part: Sendable {
        case voter, learner, readReplica
    }

    package struct Participant: Sendable {
        let name: String
        let part: Part
        /// Whether it is connected, and runs a release that gives copies for repairs.
        let givesCopies: Bool
        /// By the flags' names. Empty if it is down, or runs a release that does not tell them.
        let settings: [String: String]

        package init(name: String, part: Part, givesCopies: Bool, settings: [String: String]) {
            (self.name, self.part, self.givesCopies, self.settings) = (name, part, givesCopies, settings)
        }
    }

    package static let learnersMaxFlag: String = "max-learners"

    private let local: Participant
    private let others: [Participant]
    package var repairsDatabase: Bool = true
    /// Whether the member runs with `--initial-cluster-state=auto` or `join`.
    package var heals: Bool = false
    /// False with authentication, if the peer port lets anybody in.
    package var mayAdmit: Bool = true

    package init(local: Participant, others: [Participant]) { (self.local, self.others) = (local, others) }

    /// Every member names them in the same order, so that tools can tell that two findings are one.
    private var all: [Participant] { ([local] + others).sorted { $0.name < $1.name } }

    package func findings(_ condition: Condition) -> [Finding] {
        guard !others.isEmpty else { return [] }
        var found: [(Finding.Code, String)] = settingDifferences.map { (.settingsDiffer, $0) } + healingObstacles.map { (.cannotHeal, $0) }
        if !repairsDatabase {
            found.append((.repairOff, "it runs with --auto-repair=false"))
        } else if !others.contains(where: \.givesCopies) {
            found.append((.cannotRepair, "no member that could give it a copy of the database is connected"))
        }
        if !condition.isConfirmed, condition.code == nil {
            found.append((.dataUnconfirmed, "no majority has confirmed its keys and users yet, so it gives no copy for a repair"))
        }
        return found.map { Finding($0, cause: $1) }
    }

    private var settingDifferences: [String] {
        local.settings.keys.sorted().compactMap { flag in
            let values: [String] = Set(all.compactMap { $0.settings[flag] }).sorted()
            let groups: [String] = values.map { value in
                "\(value) on " + all.filter { $0.settings[flag] == value }.map(\.name).joined(separator: ", ")
            }
            return values.count > 1 ? "--\(flag) is " + groups.joined(separator: "; ") : nil
        }
    }

    private var healingObstacles: [String] {
        guard heals, local.part == .voter else { return [] }
        var obstacles: [String] = []
        if !mayAdmit {
            obstacles.append(
                "authentication is enabled, and the peer port verifies no certificates: the voters need --peer-client-cert-auth with https "
                    + "peer URLs, or --allow-unverified-join")
        }
        let replicas: Int = all.count { $0.part == .readReplica }
        if let limit = all.compactMap({ $0.settings[Self.learnersMaxFlag].flatMap { Int($0) } }).min(), replicas >= limit {
            obstacles.append("the limit of learners is reached: all members need --max-learners=\(replicas + 1)")
        }
        // A learner may be about to become the third.
        if all.count(where: { $0.part == .voter }) == 2, !all.contains(where: { $0.part == .learner }) {
            obstacles.append("with only two voters, losing one loses the quorum: the cluster needs a third voter")
        }
        return obstacles
    }
}
