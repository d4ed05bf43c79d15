// What a member tells another one about itself on the peer port, for `--initial-cluster-state=auto` and `join`.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
package import EtcdMembership
package import EtcdReplica

/// A member of `--initial-cluster`.
package struct ListedMember: Sendable, Hashable {
    package let name: String
    package let peerURLs: [String]

    package init(name: String, peerURLs: [String]) {
        self.name = name
        self.peerURLs = peerURLs
    }

    package init(_ member: ClusterMember) { self.init(name: member.name, peerURLs: member.peerURLs) }

    /// The name and the URLs, for messages.
    package var label: String { (name.isEmpty ? "" : name + " at ") + peerURLs.joined(separator: ",") }

    /// Whether one of the URLs is among `urls`, even if an IPv6 address in it is spelled differently.
    package func sharesURL(with urls: [String]) -> Bool {
        let own = Set(peerURLs.map { IPAddress.normalized(inURL: $0) })
        return urls.contains { own.contains(IPAddress.normalized(inURL: $0)) }
    }

    package func hasSameURLs(as urls: [String]) -> Bool {
        Set(peerURLs.map { IPAddress.normalized(inURL: $0) }) == Set(urls.map { IPAddress.normalized(inURL: $0) })
    }
}

/// The settings of a member that decide about learners.
package struct MemberTraits: Sendable, Equatable {
    package var learnersMax: Int
    /// Whether the member asks for its promotion while it is a learner. A read replica does not, nor does a member that was started
    /// with `new` or `existing`.
    package var wantsVote: Bool

    package init(learnersMax: Int, wantsVote: Bool) {
        self.learnersMax = learnersMax
        self.wantsVote = wantsVote
    }
}

/// A cluster as one of its members sees it.
package struct ClusterView: Sendable, Equatable {
    package var id: ClusterID
    package var members: [ClusterMember]
    /// 0 if there is none, or if it is unknown.
    package var leader: MemberID
    /// Whether this member is a voter that was started with `auto` or `join`.
    package var admits: Bool
    /// Nil if this member does not know it.
    package var origin: ClusterOrigin?
    /// False for Go etcd, and while the member has just bootstrapped and is about to find the origin.
    package var notesOrigins: Bool = true

    package init(id: ClusterID, members: [ClusterMember], leader: MemberID = 0, admits: Bool = false) {
        self.id = id
        self.members = members
        self.leader = leader
        self.admits = admits
    }

    package var identity: ClusterIdentity { ClusterIdentity(id: id, origin: origin) }
}

package struct Standing: Sendable, Equatable {
    package enum Holding: Sendable, Equatable {
        /// No data. Also the answer of a learner that never asked for its promotion and holds no client's write.
        case nothing
        /// A log that is damaged.
        case damagedLog
        /// The data of a member that was removed.
        case removedMember
        case cluster(ClusterView)
    }

    /// Empty for a member of Go etcd.
    package var name: String
    /// The member's ID, or the random number of a waiting member. 0 for a member of Go etcd.
    package var number: UInt64
    package var holding: Holding
    /// Nil for a member of Go etcd.
    package var traits: MemberTraits?
    /// Whether the member has no data, and is the first in its own list.
    package var wouldFound = false
    /// What this member has that forbids a new cluster, as the end of a sentence that begins with its name.
    package var obstacle: String?
    /// The newest revision in its backup, if that is the obstacle and can be read.
    package var backupRevision: Int64?
    /// The newest state in that backup, if it can be restored without asking anybody.
    package var backupEnd: BackupEnd?
    /// Whether the member is going to restore the cluster from its backup, so that nobody else should.
    package var willRestore: Bool = false
    /// Whether a running member has `--backup-to`. True for one that does not run yet.
    package var writesBackups: Bool = true
    /// The gate of its cluster. Of a member without data, only `needsRoot` counts. Nil for Go etcd.
    package var gate: Gate?
    /// The size of the member's database; nil if it does not tell.
    package var databaseBytes: UInt64?
    /// Nil without a log, and for Go etcd.
    package var log: LogStanding?
    /// The traits that this member has last heard from others, so that they outlive a restart of the one who needs them.
    package var heard: [MemberID: MemberTraits] = [:]

    package init(name: String, number: UInt64, holding: Holding, traits: MemberTraits?) {
        self.name = name
        self.number = number
        self.holding = holding
        self.traits = traits
    }

    package var cluster: ClusterView? { if case .cluster(let view) = holding { view } else { nil } }
}
