// What the status page shows, as a value. The member's thread only copies it; the event loop of the client's connection writes the
// page.

package import EtcdBase
package import EtcdClientListener
package import EtcdCondition
package import EtcdMembership

package struct StatusPageData: Sendable {
    /// A member of the cluster, as the member that serves the page sees it.
    package struct Member: Sendable {
        package enum Contact: Sendable {
            /// The member that serves the page.
            case local
            case reachable
            case unreachable
        }

        let member: ClusterMember
        package var contact = Contact.reachable
        /// Nil if the member did not say anything about itself, as those of Go etcd.
        package var report: StatusReport?
        /// Whether the request for the report has got any response.
        package var hasAnswered: Bool = true
        /// How many committed entries the member has not applied yet; nil if that is unknown.
        package var entriesBehind: UInt64?
        package var isReceivingSnapshot = false
        package var isReadReplica = false

        package init(member: ClusterMember, contact: Contact = .reachable) {
            self.member = member
            self.contact = contact
        }

        /// The member's name, or its identifier until it has started.
        var name: String { member.name.isEmpty ? hexadecimal(member.id) : member.name }
    }

    /// Seconds since 1970.
    var time: Int64
    package var audience = StatusPages.Audience.administrator
    package var clusterID: ClusterID = 0
    /// Nil until the leader has set it.
    package var clusterVersion: String?
    /// The leader that the member knows; 0 for none.
    package var leader: MemberID = 0
    package var term: Term = 0
    package var members: [Member] = []
    /// What the member knows without the others' reports.
    package var observed: ObservedCluster = ObservedCluster([])
    /// The last hour, the newest point last.
    package var samples: [StatusSample] = []
    package var queues = RecentQueues()
    /// Nil unless an administrator looks at the page.
    var usage: StatusUsage?

    package init(time: Int64) {
        self.time = time
    }

    var local: Member? { members.first { $0.contact == .local } }
    func member(_ id: MemberID) -> Member? { members.first { $0.member.id == id } }
}

extension StatusPageData {
    /// The voters, and how many of them have to respond.
    struct Quorum: Equatable {
        let voters: Int
        let responding: Int
        /// Those that respond, but store nothing.
        var stalled: Int = 0

        var needed: Int { voters / 2 + 1 }
        /// How many more voters can fail before the cluster stops.
        var spare: Int { max(0, responding - stalled - needed) }
    }

    var quorum: Quorum {
        let voters = members.filter { !$0.member.isLearner }
        let stalled = voters.count { $0.report?.own?.findings.contains { $0.code == Finding.Code.diskStalled.rawValue } == true }
        return Quorum(voters: voters.count, responding: voters.count { $0.contact != .unreachable }, stalled: stalled)
    }
}
