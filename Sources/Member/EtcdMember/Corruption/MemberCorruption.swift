// A member whose data are corrupt serves no reads. Writes that don't depend on its keys go on, because Raft replicates them to
// the other members. There is no alarm, which would make the whole cluster refuse writes.

import EtcdBase
import EtcdMessages

/// Why a member serves no reads.
package struct MemberCorruption: Sendable, Equatable {
    /// A majority of the voters had other keys at this revision.
    package let revision: Int64

    package init(revision: Int64) { self.revision = revision }

    /// A majority had a higher auth revision. No hash of keys can disprove that, so its revision is one that no compaction reaches.
    package static let authRevision = MemberCorruption(revision: .max)
}

extension MemberCorruption: CustomStringConvertible {
    package var description: String {
        "this member serves no reads until it is repaired, or replaced with `etcdctl member replace`, because \(cause)"
    }

    var cause: String {
        "its " + (self == .authRevision ? "users and roles" : "keys at revision \(revision)") + " differ from those of a majority"
    }
}

extension Member {
    func corruptionChanged(_ corruption: MemberCorruption?) {
        guard corruption != state.corruption else { return }
        state.corruption = corruption
        // Clients continue their watches at another member.
        if corruption != nil { services.watches.endStreams(.unhealthy) }
        state.record(.corruptionChanged(corruption))
    }
}

extension MemberServices {
    /// Refuses calls whose response would contain this member's keys or depend on them. This includes transactions with writes:
    /// Raft replicates them, but the member that received the call computes the response from its own keys.
    ///
    /// etcd's clients repeat reads and watches at another member only after errors with the code `unavailable`. etcd's error
    /// for a corrupt cluster has another code.
    func checkCorruptMemberServes(_ request: CheckedRequest) throws(EtcdError) {
        switch request.rpc {
        case .range, .rangeStream, .txn, .deleteRange, .watch, .snapshot, .lock, .electionCampaign, .electionProclaim, .electionLeader,
            .electionObserve:
            throw .unhealthy
        case .put:
            guard case .put(let put) = try request.decoded() else { return }
            if put.prevKV || put.ignoreValue || put.ignoreLease { throw .unhealthy }
        default: return
        }
    }
}
