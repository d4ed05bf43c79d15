// The identity and the first log of a cluster that is bootstrapped or restored. The log is as if a leader of term 1 had added the members,
// so all members with the same list get the same one.

package import EtcdBase
package import EtcdMembership
package import EtcdMessages
package import EtcdRaftMessages
import EtcdWireFormat

package struct NewCluster: Sendable {
    package static let term: Term = 1

    package let members: [ClusterMember]
    /// The IDs of the cluster, and of the member whose directory is written.
    package let identity: LogMetadata

    package init(_ listed: [(name: String, peerURLs: [String])], token: String, localName: String) throws(DirectoryError) {
        members = listed.map { name, urls in
            ClusterMember(id: ClusterMember.identifier(peerURLs: urls, token: token), name: name, peerURLs: urls.sorted())
        }.sorted { $0.id < $1.id }
        guard let local = members.first(where: { $0.name == localName }) else { throw .unlistedName(localName) }
        identity = LogMetadata(memberID: local.id, clusterID: ClusterMember.clusterIdentifier(of: members.map(\.id)))
    }

    package var lastIndex: LogIndex { LogIndex(members.count) }

    package var entries: [Entry] {
        members.enumerated().map { position, member in
            let change = ConfChange(type: .addNode, nodeID: member.id, context: Bytes(member.json.encoded))
            return Entry(term: Self.term, index: LogIndex(position) + 1, type: .confChange, data: change.encoded())
        }
    }
}

/// Why no member is written into a directory. The texts are those of Go etcd, where it has one.
package enum DirectoryError: Error, Equatable, CustomStringConvertible {
    case unlistedName(String)
    case notEmpty(String)
    case hasLog(String)
    case locked(String)
    case deadLink(String)

    package var description: String {
        switch self {
        case .unlistedName(let name): "couldn't find local name \"\(name)\" in the initial cluster configuration"
        case .notEmpty(let path): "data-dir \"\(path)\" not empty or could not be read"
        case .hasLog(let path): "wal-dir \"\(path)\" exists"
        case .deadLink(let path): "\(path) is a link whose target does not exist: create that directory, or mount its volume"
        case .locked(let path): "another restore is writing to data-dir \"\(path)\""
        }
    }
}
