// One comparison by etcd's HashKV, for voters that know no digest. Each of them reads its whole database for it.
//
// They do not say to which entry their revisions belong. So a member that seems to lag waits as a linearizable read does. It has then
// applied all that they had, and none of their revisions may be higher.

package import EtcdBase
import EtcdCondition
package import EtcdMVCC

/// What a member of any release tells about its data.
package struct DataSummary: Sendable, Equatable {
    /// The newest revision of the keys; 0 if it is unknown.
    package var revision: Int64
    /// 0 if it is unknown.
    package var authRevision: UInt64
    package var hash: HashKVResult?

    package init(revision: Int64 = 0, authRevision: UInt64 = 0, hash: HashKVResult? = nil) {
        (self.revision, self.authRevision, self.hash) = (revision, authRevision, hash)
    }

    /// The auth revision on a page of metrics, the only place where Go etcd shows it without a user. Nil if the page is not that of
    /// this member: a client URL may lead to a load balancer, or name `localhost`.
    package static func authRevision(of id: MemberID, inMetrics page: Bytes) -> UInt64? {
        let lines: [ArraySlice<UInt8>] = page.array.split(separator: UInt8(ascii: "\n"))
        let (identity, name): (String, String) = ("etcd_server_id{server_id=\"\(String(id, radix: 16))\"}", "etcd_debugging_auth_revision ")
        guard lines.contains(where: { $0.starts(with: identity.utf8) }), let line = lines.first(where: { $0.starts(with: name.utf8) })
        else { return nil }
        return Double(String(decoding: line.dropFirst(name.utf8.count), as: UTF8.self)).flatMap { UInt64(exactly: $0) }
    }
}

struct HashRound: Sendable {
    enum Scope: Sendable {
        /// The hash that each member has kept from a compaction, which costs nothing more.
        case compaction
        /// A hash leaves out the rows that the last compaction has kept and that were overwritten since. Clients can still read them, so
        /// they are compared first, at the oldest revision that all members hash alike.
        case oldRows
        case newest
    }

    /// After a compaction, members of etcd 3.5 compute other hashes.
    static let clusterVersionMin: SemanticVersion = SemanticVersion(3, 6)

    /// The round that has found no majority.
    let digests: DigestRound
    let scope: Scope
    /// What the members are asked for. For the newest keys it is 0 instead of the revision of a compaction: for that one, members return
    /// a hash from before the compaction, unless they have restarted since.
    let revision: Int64
    let clusterVersion: SemanticVersion?
    var own: HashKVResult?
    var answers: [MemberID: DataSummary] = [:]

    var keys: Verdict {
        guard let own, own.compactRevision < 0 || clusterVersion.map({ $0 >= Self.clusterVersionMin }) == true else {
            return .undecided(differing: [])
        }
        // After different compactions, equal keys have different hashes.
        let hashes: [MemberID: HashKVResult] = answers.compactMapValues(\.hash).filter {
            ($0.value.revision, $0.value.compactRevision) == (own.revision, own.compactRevision)
        }
        return Verdict(own: own, of: digests.localID, others: hashes, voters: digests.voters)
    }

    /// What a member with these revisions lacks, if it has applied all committed entries.
    func lag(revision: Int64, authRevision: UInt64) -> MemberCorruption? {
        let half: Int = digests.voters.count / 2
        let hasOtherRevision: Bool = answers.values.count { $0.revision > revision } > half
        if answers.values.count(where: { $0.authRevision > authRevision }) > half {
            return MemberCorruption(revision: MemberCorruption.users.revision, hasOtherRevision: hasOtherRevision)
        }
        return hasOtherRevision ? MemberCorruption(revision: revision + 1, hasOtherRevision: true) : nil
    }
}
