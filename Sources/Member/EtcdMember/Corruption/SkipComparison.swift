// Finds out whether the other voters have applied an entry that this member has skipped.
//
// Members of Go etcd do not say to which entry their revisions belong. So the host first asks the voters, then waits as a linearizable
// read does, and then looks at this member. It has now applied all that they had, so none of their revisions may be higher.

package import EtcdBase
package import EtcdCondition
package import EtcdMVCC
import EtcdReplica
import EtcdStateMachine

/// What is known about the data of a member.
package struct DataSummary: Sendable {
    /// The newest revision of the keys; 0 if it is unknown.
    package var revision: Int64
    /// 0 if it is unknown.
    package var authRevision: UInt64
    package var hash: HashKVResult?

    package init(revision: Int64 = 0, authRevision: UInt64 = 0, hash: HashKVResult? = nil) {
        self.revision = revision
        self.authRevision = authRevision
        self.hash = hash
    }
}

package struct SkipComparison: Sendable {
    private var skipped: LogIndex?
    private var attempts = ComparisonAttempts()
    private var isRunning = false

    package init() {}

    /// Whether the host has to ask the voters now, and then to call `finish`. Equal data do not end the attempts, because the voters
    /// may not have reached the entry yet.
    /// - Parameter newest: the member's `lastSkippedIndex`.
    package mutating func begin(skipped newest: LogIndex?, now: Instant) -> Bool {
        guard !isRunning, let newest else { return false }
        if newest != skipped { (skipped, attempts) = (newest, ComparisonAttempts()) }
        isRunning = attempts.begin(now: now)
        return isRunning
    }

    /// Why this member is corrupt; nil if no majority differs from it.
    /// - Parameters:
    ///   - own: nil if this member could not catch up.
    ///   - others: the other voters.
    ///   - newest: as for `begin`. If it has changed, a leader's snapshot may have replaced the data of `own`.
    package mutating func finish(
        own: DataSummary?, others: [DataSummary], isVoter: Bool, clusterVersion: SemanticVersion?, skipped newest: LogIndex?
    ) -> MemberCorruption? {
        isRunning = false
        guard let own, newest == skipped else { return nil }
        let voters = others.count + (isVoter ? 1 : 0)
        if others.count(where: { $0.authRevision > own.authRevision }) > voters / 2 { return .authRevision }
        if others.count(where: { $0.revision > own.revision }) > voters / 2 { return MemberCorruption(revision: own.revision + 1) }
        // Until the first compaction, all releases compute the same hash.
        guard let hash = own.hash, let clusterVersion, hash.compactRevision < 0 || clusterVersion >= CompactionComparison.clusterVersionMin,
            CorruptionVerdict(own: hash, isVoter: isVoter, others: others.compactMap(\.hash), voters: voters) == .corrupt
        else { return nil }
        return MemberCorruption(revision: hash.revision)
    }

    /// The auth revision on a page of metrics, the only place where Go etcd shows it without a user. Nil if the page is not that of
    /// this member: a client URL may lead to a load balancer, or name `localhost`.
    package static func authRevision(of id: MemberID, inMetrics page: Bytes) -> UInt64? {
        let lines = page.array.split(separator: UInt8(ascii: "\n"))
        let (identity, name) = ("etcd_server_id{server_id=\"\(String(id, radix: 16))\"}".utf8, "etcd_debugging_auth_revision ".utf8)
        guard lines.contains(where: { $0.starts(with: identity) }), let line = lines.first(where: { $0.starts(with: name) }) else {
            return nil
        }
        return Double(String(decoding: line.dropFirst(name.count), as: UTF8.self)).flatMap { UInt64(exactly: $0) }
    }
}

extension MemberState {
    package var lastSkippedIndex: LogIndex? { replica.apply.state.lastSkippedIndex }
}
