// The questions that a member asks the others about their data. The host only carries them there and back.

package import EtcdBase
import EtcdMembership
import EtcdReplica
import EtcdStateMachine

package enum PeerQuery: Sendable, Equatable {
    /// The answer is `digest`. The host of the other member passes it on as `HostRequest.digest`.
    case digest(DigestRequest)
    /// The hash of the keys at a revision, or at the newest one for 0. The answer is `hash`.
    case hash(revision: Int64, wantsAuthRevision: Bool)
    /// The answer is `copy`. The host of the other member passes it on as `HostRequest.sendCopy`.
    case copy(CopyRequest)
}

package enum PeerAnswer: Sendable, Equatable {
    case digest(DigestAnswer)
    case hash(DataSummary)
    case copy(CopyAnswer)
    /// The member is not reachable, or its answer cannot be read.
    case none
}

/// A query on its way. The host reports its answer with `MemberEvent.peerAnswered`.
package struct AddressedQuery: Sendable {
    package let target: MemberID
    /// Tells the answer from those to earlier queries.
    let number: UInt64
    package let query: PeerQuery
}

/// A damaged member's request for a copy of the database. It is repeated until the copy has arrived.
package struct CopyRequest: Sendable, Equatable {
    package let from: MemberID
    package let number: UInt64
    /// The index that the copy must have reached. Nil only asks whether there can be a copy.
    package let indexMin: LogIndex?
    /// The peer URLs of each member, as the asker knows them. Without a database, it has them from its log.
    package let peerURLs: [MemberID: Set<String>]

    package init(from: MemberID, number: UInt64, indexMin: LogIndex?, peerURLs: [MemberID: Set<String>] = [:]) {
        self.peerURLs = peerURLs
        self.from = from
        self.number = number
        self.indexMin = indexMin
    }
}

extension Membership {
    var peerURLsByID: [MemberID: Set<String>] { members.reduce(into: [:]) { $0[$1.id] = Set($1.peerURLs) } }
}

/// The raw values are those on the wire.
package enum CopyAnswer: String, Sendable {
    case ready, sending
    /// The source has not reached the index yet, or is busy with another transfer.
    case later
    case failed, damaged, unconfirmed, stranger
    /// Another voter disputes these parts of the source's data.
    case otherPasswords = "other-passwords", otherMembers = "other-members", otherLeases = "other-leases"
    /// The member is one of Go etcd.
    case unsupported

    /// Continues a sentence that begins with the source's name.
    var reason: String {
        switch self {
        case .ready, .sending, .later: "has sent no copy in time"
        case .failed: "could not transfer its copy"
        case .damaged: "is damaged, too"
        case .unconfirmed: "has data that no majority has confirmed"
        case .otherPasswords: "has different password hashes than another voter"
        case .otherMembers: "has other members or peer URLs than another voter"
        case .otherLeases: "has other leases than another voter"
        case .stranger: "does not know this member"
        case .unsupported: "cannot send copies, because it runs Go etcd"
        }
    }
}

extension MemberState {
    func ask(_ target: MemberID, _ query: PeerQuery, number: UInt64) {
        effects.queries.append(AddressedQuery(target: target, number: number, query: query))
    }
}
