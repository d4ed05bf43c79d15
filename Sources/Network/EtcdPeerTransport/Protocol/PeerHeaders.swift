// The HTTP headers by which members identify themselves, and the checks on them.

package import EtcdBase
package import NIOHTTP1

enum PeerHeader {
    static let from = "X-Server-From"
    static let version = "X-Server-Version"
    static let minimumVersion = "X-Min-Cluster-Version"
    static let cluster = "X-Etcd-Cluster-ID"
    /// The sender's `ClusterOrigin`, if it knows it. Go's members ignore this header.
    static let origin = "X-Etcd-Cluster-Origin"
    static let to = "X-Raft-To"
    static let peerURLs = "X-PeerURLs"
    /// Identifies a snapshot that may continue over another connection. Go's members ignore this header.
    static let snapshotTransfer = "X-Snapshot-Transfer"
    /// How many bytes of the database the receiver already has.
    static let snapshotOffset = "X-Snapshot-Offset"
    /// In the response to a probe that names a transfer: how many bytes of its database have arrived, or "none". It is missing while
    /// the receiver waits for its disk.
    static let snapshotReceived = "X-Snapshot-Received"
    /// In the response to a request for a stream: the member supports checkpoints of leases, whatever its flags are. Go's members do
    /// not send this header.
    static let leaseCheckpoints = "X-Lease-Checkpoints"
    /// In each request, and in the response to a request for a stream: `PeerTransportSettings.role`. Go's members do not send this header.
    static let role = "X-Member-Role"
    /// In a request for a stream: the member knows proposals that are bound to a term. Go's members do not send this header.
    static let boundProposals: String = "X-Bound-Proposals"
    /// The same for the vitals of members.
    static let vitals: String = "X-Member-Vitals"

    /// The version of a member that sends no version header: the first release had none.
    static let oldestVersion = SemanticVersion(2, 0, 0)

    /// A hexadecimal identifier as Go's `strconv.ParseUint` reads it: no sign.
    static func identifier(_ text: some StringProtocol) -> UInt64? {
        guard text.utf8.first != UInt8(ascii: "+"), text.utf8.first != UInt8(ascii: "-") else { return nil }
        return UInt64(text, radix: 16)
    }
}

/// The sender of a request, according to its headers.
struct PeerIdentity {
    var from: MemberID?
    var version: SemanticVersion
    var minimumVersion: SemanticVersion
    /// The cluster's identifier as the sender wrote it, because identifiers are compared as text.
    var clusterID: String
    var origin: ClusterOrigin?
    var raftTo: String
    var peerURLs: [String]
    var role: String?

    init(_ headers: HTTPHeaders) {
        from = headers.first(name: PeerHeader.from).flatMap { PeerHeader.identifier($0) }
        // Malformed values count as missing.
        version = headers.first(name: PeerHeader.version).flatMap { SemanticVersion($0) } ?? PeerHeader.oldestVersion
        minimumVersion = headers.first(name: PeerHeader.minimumVersion).flatMap { SemanticVersion($0) } ?? PeerHeader.oldestVersion
        clusterID = headers.first(name: PeerHeader.cluster) ?? ""
        origin = ClusterOrigin(text: headers.first(name: PeerHeader.origin))
        raftTo = headers.first(name: PeerHeader.to) ?? ""
        role = headers.first(name: PeerHeader.role)
        let urls = headers.first(name: PeerHeader.peerURLs) ?? ""
        peerURLs = urls.isEmpty ? [] : urls.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }
}

/// The reason why two members cannot work together. The texts are part of the protocol.
enum PeerMismatch: String, Error {
    case incompatibleVersion = "incompatible version"
    case clusterID = "cluster ID mismatch"
    case origin = "cluster origin mismatch"
}

extension ClusterIdentity {
    /// Names the cluster in a request or a response on the peer port.
    package var headers: HTTPHeaders {
        var headers: HTTPHeaders = [PeerHeader.cluster: hexadecimal(id)]
        if let origin { headers.add(name: PeerHeader.origin, value: origin.description) }
        return headers
    }

    /// Nil if the headers name no cluster.
    package init?(headers: HTTPHeaders) {
        guard let id = headers.first(name: PeerHeader.cluster).flatMap({ PeerHeader.identifier($0) }) else { return nil }
        self.init(id: id, origin: ClusterOrigin(text: headers.first(name: PeerHeader.origin)))
    }

    package func isNamed(in headers: HTTPHeaders) -> Bool { ClusterIdentity(headers: headers)?.fits(self) == true }
}

extension PeerTransportSettings {
    private var cluster: ClusterIdentity { ClusterIdentity(id: clusterID, origin: origin) }

    /// The reason why the sender cannot be a member of this cluster; nil if it can.
    func check(_ identity: PeerIdentity) -> PeerMismatch? {
        let remoteIsTooOld = identity.version.withoutPatch < minimumClusterVersion.withoutPatch
        let localIsTooOld = serverVersion.withoutPatch < identity.minimumVersion.withoutPatch
        if remoteIsTooOld || localIsTooOld { return .incompatibleVersion }
        guard identity.clusterID == hexadecimal(clusterID) else { return .clusterID }
        return cluster.fits(ClusterIdentity(id: clusterID, origin: identity.origin)) ? nil : .origin
    }

    /// The headers of every request between members.
    func requestHeaders(contentType: String? = nil, to remote: MemberID? = nil) -> HTTPHeaders {
        var headers = HTTPHeaders()
        if let contentType { headers.add(name: "Content-Type", value: contentType) }
        headers.add(name: PeerHeader.from, value: hexadecimal(localID))
        headers.add(name: PeerHeader.version, value: serverVersion.description)
        headers.add(name: PeerHeader.minimumVersion, value: minimumClusterVersion.description)
        headers.add(contentsOf: cluster.headers)
        if !role.isEmpty { headers.add(name: PeerHeader.role, value: role) }
        if let remote { headers.add(name: PeerHeader.to, value: hexadecimal(remote)) }
        if !peerURLs.isEmpty { headers.add(name: PeerHeader.peerURLs, value: peerURLs.joined(separator: ",")) }
        return headers
    }
}
