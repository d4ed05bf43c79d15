// What `MemberStart` needs from its host, which is the server or the simulator.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
package import EtcdMember
package import EtcdReplica

/// Whether a backup shows that this is no first start. The texts are those of `Standing.obstacle`.
package enum BackupKnowledge: Sendable {
    case none
    case found(String, BackupSurvey)
    /// Nothing shows a client's data. That forbids no founding, but `--auto-restore` first looks for users and leases, which the files of
    /// earlier releases do not show.
    case unused(BackupSurvey)
    /// The files are there, but do not open, for instance without their key.
    case unreadable(String)
    /// A bucket has not answered yet. That never counts as an empty one.
    case unknown(String)
    /// It has failed to answer, perhaps also to the writers.
    case unreachable(String)

    /// - Parameter obstacle: what the member says if a client has written to the backed-up cluster.
    package init(_ survey: BackupSurvey, obstacle: String) {
        self = survey.isOfUsedCluster ? .found(obstacle, survey) : survey.hasHistory ? .unused(survey) : .none
    }
}

package protocol StartHost {
    associatedtype Running

    var now: Instant { get }
    /// Of `--initial-cluster`, or of the SRV records as they are now.
    func listedMembers() throws -> [ListedMember]
    /// Is asked in each round. The host has to keep reading until it has found a backup, and with `--auto-restore` after that, too.
    /// - Parameter mayBeOld: false if the member is about to found a cluster.
    func earlierBackup(mayBeOld: Bool) -> BackupKnowledge
    /// For one attempt to restore it.
    func openBackup() throws -> BackupDirectory
    /// What the flags say about the member.
    var circumstances: Circumstances { get }
    /// Nil if it is unknown.
    func room() -> DiskRoom?
    func randomNumber(in range: ClosedRange<UInt64>) -> UInt64
    /// With `new` and `existing`: the cluster of a member without data, from its flags, from discovery, or from another member.
    func firstCluster() throws -> FirstCluster
    /// Runs `Bootstrap`, which reads or creates the data.
    func bootstrap(_ settings: BootstrapSettings) throws -> StartOutcome<Running>
    func report(_ notice: StartNotice)
}

package enum StartStep<Running> {
    case running(Running)
    case waiting(StartWait)
}

package enum StartWait {
    /// The result is `standings`.
    case ask([ListedMember])
    /// The same for a member that does not wait, so the ports for clients stay as they are.
    case check([ListedMember])
    /// The result is `answer`.
    case send(JoinRequest, to: ListedMember, of: ClusterIdentity)
    case pause(Duration)
}

package enum StartStepResult: Sendable {
    /// For the first call, and after a pause.
    case nothing
    case standings(StandingRound)
    /// Nil if there was none.
    case answer(JoinAnswer?)
}

extension StartHost {
    /// Raft has no member 0, and uses the two highest IDs itself.
    func randomID() -> UInt64 { randomNumber(in: 1...UInt64.max - 2) }
}

/// The pause between two rounds of questions. It is short at first, because the others usually start at the same time.
enum StartPause {
    static let first: Duration = .milliseconds(400)
    static let later: Duration = .seconds(1)
    static let firstPeriod: Duration = .seconds(30)
}
