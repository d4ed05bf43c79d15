// Finds out whether this member's keys are corrupt: compares the hash of its newest compaction with the hashes of the other voters.
// The host requests these hashes.

package import EtcdBase
package import EtcdCondition
package import EtcdMVCC

/// The result of comparing a member's keys with those of the voters.
package enum CorruptionVerdict: Sendable, Equatable {
    /// A majority of the voters has the same keys as this member.
    case sound
    /// A majority of the voters has equal keys, and this member's keys differ from them.
    case corrupt
    /// Too few hashes are known yet, or no majority of the voters has equal keys.
    case unknown

    /// - Parameters:
    ///   - isVoter: whether this member counts for the majority. Learners don't.
    ///   - others: the hashes of the other voters, as far as they are known.
    ///   - voters: the number of all voters.
    package init(own: HashKVResult, isVoter: Bool, others: [HashKVResult], voters: Int) {
        var members: [UInt32: Int] = isVoter ? [own.hash: 1] : [:]
        // Only hashes after the same compaction can be compared. After different compactions, equal keys have different hashes.
        for other in others where other.revision == own.revision && other.compactRevision == own.compactRevision {
            members[other.hash, default: 0] += 1
        }
        switch members.first(where: { $0.value > voters / 2 })?.key {
        case own.hash: self = .sound
        case nil: self = .unknown
        default: self = .corrupt
        }
    }
}

/// When the voters are asked: at once, and again after longer and longer pauses.
struct ComparisonAttempts: Sendable {
    /// The last attempt comes five minutes after the first, because a member with a large store needs minutes to compute its hash.
    private static let countMax = 7
    private static let firstDelay = Duration.seconds(5)

    private var count = 0
    private var next = Instant(nanoseconds: 0)

    /// Counts an attempt if one is due.
    mutating func begin(now: Instant) -> Bool {
        guard count < Self.countMax, now >= next else { return false }
        next = now + Self.firstDelay * (1 << count)
        count += 1
        return true
    }
}

/// Compares this member's hash after one compaction with those of the other voters. Voters that have not responded are asked again,
/// after longer and longer pauses.
package struct CompactionComparison: Sendable {
    /// Members of older releases compute other hashes, or compute the hash again for each request.
    static let clusterVersionMin = SemanticVersion(3, 6)

    private let localID: MemberID
    /// This member's hash at its newest compaction.
    package private(set) var own: HashKVResult?
    private var others: [MemberID: HashKVResult] = [:]
    private var attempts = ComparisonAttempts()
    private var isReported = false

    package init(localID: MemberID) {
        self.localID = localID
    }

    /// Begins anew if this member has another newest hash than before.
    /// - Parameter newest: this member's hash at its newest compaction; nil if there was no compaction since the start, or since a
    ///   leader's snapshot has replaced the keys.
    package mutating func update(newest: HashKVResult?) {
        if newest == own { return }
        self = CompactionComparison(localID: localID)
        own = newest
    }

    /// The voters that the host has to ask now for their hash at the revision of `own`.
    /// - Parameter newest: as for `update`.
    package mutating func votersToAsk(
        newest: HashKVResult?, voters: [MemberID], clusterVersion: SemanticVersion?, now: Instant
    ) -> [MemberID] {
        update(newest: newest)
        guard own != nil, let clusterVersion, clusterVersion >= Self.clusterVersionMin else { return [] }
        guard verdict(voters: voters) == .unknown else { return [] }
        let missing = voters.filter { $0 != localID && others[$0] == nil }
        return !missing.isEmpty && attempts.begin(now: now) ? missing : []
    }

    /// Records the hash of another voter.
    package mutating func received(_ hash: HashKVResult, from id: MemberID) {
        if hash.revision == own?.revision { others[id] = hash }
    }

    package func verdict(voters: [MemberID]) -> CorruptionVerdict {
        // A single voter is the majority.
        if voters == [localID] { return .sound }
        guard let own else { return .unknown }
        return CorruptionVerdict(
            own: own, isVoter: voters.contains(localID), others: voters.compactMap { others[$0] }, voters: voters.count)
    }

    /// The verdict, once. A later comparison of the newest keys may overrule it.
    package mutating func takeEvidence(voters: [MemberID]) -> Evidence? {
        guard let own, !isReported, case let verdict = verdict(voters: voters), verdict != .unknown else { return nil }
        isReported = true
        return verdict == .sound ? .agreed(revision: own.revision) : .outvoted(MemberCorruption(revision: own.revision))
    }
}
