// What the tasks of a running member need from their host, which is the server or the simulator. They have no timer and no socket: the
// host calls them, and carries their questions.

package import EtcdBase
package import EtcdMember
package import EtcdMembership
import EtcdMessages

/// The answers to one round of questions.
package struct StandingRound: Sendable {
    package var answers: [ListedMember: Standing] = [:]
    /// Why the others gave none.
    package var failures: [ListedMember: String] = [:]

    package init() {}

    static let noVoter: String = "no voter answers that runs with --initial-cluster-state=auto or join"

    func admittingVoters(of cluster: ClusterIdentity, besides own: MemberID) -> [ListedMember] {
        answers.filter { $0.value.number != own && $0.value.cluster.map { $0.admits && $0.identity.fits(cluster) } == true }
            .sorted { ($0.value.number, $0.key.label) < ($1.value.number, $1.key.label) }.map(\.key)
    }

    /// `reason`, and why these members gave no answer.
    func adding(failuresOf members: [ListedMember], to reason: String) -> String {
        let texts: [String] = members.compactMap { member in failures[member].map { "\(member.name): \($0)" } }
        return texts.isEmpty ? reason : "\(reason) (\(texts.joined(separator: "; ")))"
    }
}

/// All calls and closures run on the member's thread. A closure is dropped if the member ends first.
package protocol TaskHost: AnyObject {
    var state: MemberState { get }
    var now: Instant { get }
    var isStopping: Bool { get }
    /// Whether a state of the member's history can be restored from its `--backup-to`.
    var isBackedUp: Bool { get }

    func request(_ request: HostRequest, _ finish: @escaping (HostResponse) -> Void)
    func post(_ event: MemberEvent)

    /// Asks all members at once.
    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void)
    /// - Parameter done: gets nil if there is no answer.
    func send(_ request: JoinRequest, to voter: ListedMember, _ done: @escaping (JoinAnswer?) -> Void)
    /// - Parameter done: gets one outcome for each member.
    func hashes(at revision: Int64, of members: [ClusterMember], _ done: @escaping ([HashOutcome]) -> Void)

    /// Closes the connections to this member, so that each side checks the other's origin again.
    func reconnect(to member: MemberID)
    /// Ends the member, whose removal is certain.
    func localMemberWasRemoved()
    func report(_ notice: KeeperNotice)
    func report(_ notice: HashCheckNotice)
}

extension TaskHost {
    var localID: MemberID { state.settings.services.memberID }

    /// - Parameter finish: gets the reason why the member could not catch up, or nil.
    func catchUp(_ finish: @escaping (EtcdError?) -> Void) {
        request(.readIndex) { response in
            guard case .current(let outcome) = response else { return }
            if case .failure(let error) = outcome { finish(error) } else { finish(nil) }
        }
    }

    /// Also waits for this member's disks. What it has applied may so far be stored only by others.
    func catchUpDurably(_ finish: @escaping (EtcdError?) -> Void) {
        catchUp { [weak self] error in
            guard error == nil else { return finish(error) }
            self?.request(.readDatabase) { _ in finish(nil) }
        }
    }
}

/// The flags that concern joining.
package struct JoinSettings: Sendable {
    /// The name and the advertised peer URLs.
    package let local: ListedMember
    package let token: String
    package let traits: MemberTraits
    package let electionTimeout: Duration
    /// Whether `--initial-cluster-state` is `auto` or `join`.
    package var isAutomatic: Bool = true
    /// Whether it is `auto` or `new`.
    package var mayFound: Bool = true
    /// `--no-bootstrap-reason`.
    package var noBootstrapReason: String?
    /// `--auto-restore`.
    package var restoresItself: Bool = false
    package var writesBackups: Bool = false
    package var isReadReplica: Bool = false
    /// Whether the start had `--force-new-cluster`, with or without an effect.
    package var forcesNewCluster: Bool = false
    /// Whether SRV records take the place of `--initial-cluster`.
    package var usesRecords: Bool = false
    /// Whether `--initial-cluster` names other members, or SRV records may.
    package var listsOthers: Bool = true
    /// Whether the peer port verifies certificates, or the operator has said that it need not.
    package var trustsPeers: Bool = false
    /// Hashes the password of `--initial-root-password-file`, which takes long. Nil without that flag.
    package var rootPassword: (@Sendable () -> Result<Bytes, RootPasswordProblem>)?

    package init(local: ListedMember, token: String, traits: MemberTraits, electionTimeout: Duration) {
        (self.local, self.token, self.traits, self.electionTimeout) = (local, token, traits, electionTimeout)
    }
}

package struct RootPasswordProblem: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

extension Standing {
    static func obstacle(ofCopy path: String) -> String {
        "has data of an earlier cluster in \(path); restore a backup, or to start empty, move that directory away and start the member again"
    }
}
