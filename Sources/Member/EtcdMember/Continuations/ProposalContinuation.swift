// The requests that wait in `ProposalTracker`, except those whose client gets the response of the state machine.

import EtcdBase
import EtcdMembership
import EtcdMessages
import EtcdStateMachine

/// What follows when a proposal is applied or has failed.
indirect enum ProposalContinuation {
    /// - Parameter revision: the auth revision at which the password was compared.
    case login(Login, revision: UInt64)
    case memberAdded(ClusterMember, any ResponseWriter)
    /// A member is removed or gets new URLs.
    case memberChanged(any ResponseWriter)
    case promotion(Promotion)
    /// The leader of `term` has renewed a lease for `ttl` seconds, and the entry removes its checkpoint.
    case renewal(Renewal, ttl: Int64, term: Term)
    case downgrade(clusterVersion: SemanticVersion, any ResponseWriter)
    case unlock(any ResponseWriter)
    case keyQueueLease(KeyQueueOperation, KeyQueueOperation.Entry, LeaseID)
    case keyQueueTxn(KeyQueueOperation, KeyQueueOperation.AfterTxn)
    case queueKeyDeleted(QueueKeys.SharedKey, modRevision: Int64)
    /// The entry raises or ends the NOSPACE alarm.
    /// - Parameter refused: the recipient of the request that has exceeded the quota.
    case alarm(refused: ProposalTracker.Recipient?)
    case alarmList(any ResponseWriter)
    case host(token: UInt64)
    /// Nothing follows. Unlike a proposal without a recipient, this one waits for a leader.
    case nothing

    /// The client for which the entry counts: its turn in the log, and its processor time.
    var caller: CallerName { writer?.caller ?? .unknown }

    /// The call of the client whose request the entry is; nil for the member's own requests and for changes of the members.
    var writer: (any ResponseWriter)? {
        switch self {
        case .login(let login, _): login.writer
        case .unlock(let writer), .downgrade(_, let writer), .alarmList(let writer): writer
        case .keyQueueLease(let operation, _, _), .keyQueueTxn(let operation, _): operation.writer
        default: nil
        }
    }

    /// Whether the step also follows if the entry is applied after its timeout. The key of a failed call must then leave its queue.
    var needsLateOutcome: Bool { if case .keyQueueTxn(_, .entered) = self { true } else { false } }
}

extension MemberServices {
    func resume(_ continuation: ProposalContinuation, _ outcome: Result<Reply, EtcdError>) {
        switch continuation {
        case .login(let login, let revision): auth.issueToken(for: login, checkedAt: revision, outcome)
        case .memberAdded(let added, let writer): cluster.added(added, writer, outcome)
        case .memberChanged(let writer): cluster.changed(writer, outcome)
        case .promotion(let promotion): cluster.promoted(promotion, outcome)
        case .renewal(let renewal, let ttl, let term): leases.checkpointRemoved(for: renewal, in: term, outcome.map { _ in ttl })
        case .downgrade(let version, let writer): maintenance.respond(toDowngradeFrom: version, writer, outcome)
        case .unlock(let writer): locks.unlocked(writer, outcome)
        case .keyQueueLease(let operation, let entry, let lease): operation.granted(lease, for: entry, outcome)
        case .keyQueueTxn(let operation, let next): operation.transacted(outcome, then: next)
        case .queueKeyDeleted(let key, let revision): queues.keys.deleted(key, modRevision: revision, outcome)
        case .alarm(let refused): shared.proposer.alarmChanged(refusing: refused)
        case .alarmList(let writer): maintenance.alarmsListed(writer, outcome)
        case .host(let token): member.respond(toHost: token, .applied(outcome))
        case .nothing: break
        }
    }
}
