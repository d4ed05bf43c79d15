// What becomes of proposals that are in flight when a leader is lost.
//
// A client's request is bound to the current term, so that only the leader of this term appends it. Terms never decrease along the log.
// So once an entry of a later term is applied here and the request is not, it can never be committed, and is proposed again.
//
// Nothing else is repeated. The member's own requests rest on what it knew when it made them, such as the expiry of a lease. Leaders of
// Go etcd pass proposals on to the next leader. And a snapshot or a repair hides which entries it contains.

import EtcdBase
import EtcdRaft
import EtcdReplica

extension ProposalTracker {
    /// How far a proposal has come.
    enum Attempt {
        /// Raft does not have it, or it is applied. Changes of the members stay in this state, because one may have to wait at the
        /// next leader.
        case none
        case bound(Proposal)
        /// Raft got it in this term, and nothing will show whether it was lost.
        case unbound(Term)
        /// Its term is over, and it is not repeated.
        case abandoned

        fileprivate var isBound: Bool { if case .bound = self { true } else { false } }
    }

    /// Binds the proposals that Raft is about to get. Those of clients stay here while an earlier one may have to be repeated.
    func beginAttempts(_ status: RaftBasicStatus, canBind: Bool) {
        if let term = boundTerm, term < status.term {
            if pending.values.contains(where: \.attempt.isBound) {
                holdRequestsOfClients()
            } else {
                boundTerm = nil
                release(status)
            }
        }
        for position in requests.proposals.indices {
            guard let index = pending.index(forKey: requests.proposals[position].requestID) else { continue }
            if canBind, pending.values[index].kind != nil {
                (requests.proposals[position].term, boundTerm) = (status.term, status.term)
                pending.values[index].attempt = .bound(requests.proposals[position])
            } else {
                pending.values[index].attempt = .unbound(status.term)
            }
        }
    }

    private func holdRequestsOfClients() {
        let proposals: [Proposal] = exchange(&requests.proposals, with: [])
        for proposal in proposals {
            if pending[proposal.requestID]?.kind == nil { requests.proposals.append(proposal) } else { parked.append(.proposal(proposal)) }
        }
    }

    /// To be called when an entry of a new term is applied, after the outcomes of all earlier entries.
    func termApplied(_ term: Term, _ status: RaftBasicStatus, now: Instant) {
        for (id, call) in pending {
            switch call.attempt {
            case .bound(let lost) where lost.term < term && call.recipient.isAwaited:
                pending[id]?.attempt = .none
                parked.append(.proposal(Proposal(requestID: id, data: lost.data)))
            case .bound(let lost) where lost.term < term: pending[id]?.abandon(at: now)
            // The former leader may have passed it on, which takes a few round trips.
            case .unbound(let sent) where sent < term: pending[id]?.abandon(at: now + electionTimeout / 2)
            default: break
            }
        }
        release(status)
    }

    /// To be called when a snapshot or a copy has replaced the store. It may contain any proposal that is in flight.
    func storeReplaced() {
        for (id, call) in pending {
            if case .bound(let proposal) = call.attempt { pending[id]?.attempt = .unbound(proposal.term) }
        }
    }
}

extension ProposalTracker.Pending {
    fileprivate mutating func abandon(at end: Instant) { (attempt, deadline) = (.abandoned, min(deadline, end)) }
}
