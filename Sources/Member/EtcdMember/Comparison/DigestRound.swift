// One comparison of digests at one index.

import EtcdBase
import EtcdCondition
import EtcdStateMachine

struct DigestRound: Sendable {
    let localID: MemberID
    let voters: [MemberID]
    let request: DigestRequest
    var hasConfirmedRows: Bool = true
    var own: DataDigest?
    var answers: [MemberID: DigestAnswer] = [:]

    private var others: [MemberID] { voters.filter { $0 != localID } }
    private var digests: [MemberID: DataDigest] { answers.compactMapValues { if case .digest(let digest) = $0 { digest } else { nil } } }

    /// Whether only hashes can bring a majority together.
    var needsHashes: Bool { keys.isUndecided && answers.values.contains(.refused(.unsupported)) }
    /// Whether all other voters either have this member's data, or can say nothing until they get a copy. No majority could ever agree
    /// then, so nobody would give one.
    var hasOnlyCopy: Bool {
        voters.contains(localID)
            && others.allSatisfy { id in
                answers[id] == .refused(.noDatabase) || digests[id].map { hasSameData($0) && $0.compaction == own?.compaction } == true
            }
    }

    /// Rows after different compactions cannot be compared. Go etcd 3.5 can lose a compaction in a crash, and the next one mends that.
    var keys: Verdict {
        let revisions: Verdict = self.revisions
        if revisions.isOutvoted { return revisions }
        // A flipped bit can give a later compaction than the majority's, whose copy then has more history.
        // An alarm may prevent the next compaction, which would mend it.
        if !hasConfirmedRows, case .outvoted(let majority) = verdict(\.compaction),
            majority.allSatisfy({ digests[$0]?.compaction ?? .max < own?.compaction ?? 0 })
        {
            return .outvoted(by: majority)
        }
        return verdict { digest in
            digest.compaction == own?.compaction || digest.mark.revision != own?.mark.revision
                ? [UInt64(bitPattern: digest.mark.revision), digest.rows] : nil
        }
    }
    var revisions: Verdict { verdict(\.mark.revision) }
    /// Whether a majority has this member's revision, or had it when this member loaded its database. Members that were restored from
    /// different files never had.
    var showsSameHistory: Bool { revisions == .agreed || verdict(\.earlierRevision) == .agreed }
    var users: Verdict { verdict(\.mark.users) }
    var passwords: Verdict { verdict(\.mark.passwords) }
    var members: Verdict { verdict(\.mark.members) }
    var peerURLs: Verdict { verdict(\.mark.peerURLs) }
    var leases: Verdict { verdict(\.mark.leases) }
    /// Whether no further answer could outvote this member's passwords. Those of etcd 3.4 differ on every member. A voter without a
    /// database must not get one side of a difference, because that side would then be the majority.
    var arePasswordsJudged: Bool {
        let verdict: Verdict = passwords
        return !verdict.isUndecided
            || others.allSatisfy {
                digests[$0] != nil || answers[$0] == .refused(.unsupported)
                    || answers[$0] == .refused(.noDatabase) && verdict.opponents.isEmpty
            }
    }

    /// The most severe difference beside equal keys and users.
    var mismatch: Finding.Code? {
        let parts: [(Finding.Code, Verdict)] = [
            (.membersDiffer, members), (.membersDiffer, peerURLs), (.passwordsDiffer, passwords), (.leasesDiffer, leases),
        ]
        return parts.first { !$0.1.opponents.isEmpty }?.0
    }

    /// Whether every voter has this member's keys and users, and nobody knows of damage.
    var areAllEqual: Bool { all { $0.isSound && hasSameData($0) } }
    /// The other voters that have this member's keys and users.
    var equalVoters: Set<MemberID> { Set(others.filter { digests[$0].map(hasSameData) == true }) }
    var haveAllRoom: Bool { all(\.hasRoom) }

    /// Whether the voter has told its data, or that it has none.
    func hasAnswered(_ id: MemberID) -> Bool { digests[id] != nil || answers[id] == .refused(.noDatabase) }

    private func hasSameData(_ other: DataDigest) -> Bool {
        other.rows == own?.rows && other.mark.revision == own?.mark.revision && other.mark.users == own?.mark.users
    }

    private func all(_ holds: (DataDigest) -> Bool) -> Bool {
        own.map(holds) == true && others.allSatisfy { digests[$0].map(holds) == true }
    }

    /// - Parameter part: nil if a digest cannot be compared with this member's.
    private func verdict<Value: Equatable>(_ part: (DataDigest) -> Value?) -> Verdict {
        guard let own = own.flatMap(part) else { return .undecided(differing: []) }
        return Verdict(own: own, of: localID, others: digests.compactMapValues(part), voters: voters)
    }
}

extension DataDigest {
    /// 0 without a compaction, as on the wire.
    fileprivate var compaction: Int64 { max(mark.compactRevision, 0) }
}
