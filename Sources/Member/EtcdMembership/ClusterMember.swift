// One member of the cluster: how its identifier is computed, and the JSON in which etcd stores and sends it.

import Crypto
package import EtcdBase

/// A voting member or a learner of the cluster.
package struct ClusterMember: Sendable, Equatable {
    package var id: MemberID
    /// The member's name; empty until the member has started once and published itself.
    package var name: String
    /// The URLs that the member advertises to other members, sorted.
    package var peerURLs: [String]
    /// The URLs that the member advertises to clients; empty until the member has published itself.
    package var clientURLs: [String]
    package var isLearner: Bool

    package init(id: MemberID, name: String = "", peerURLs: [String], clientURLs: [String] = [], isLearner: Bool = false) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
    }

    /// Whether the member has ever published itself.
    package var isStarted: Bool { !name.isEmpty }

    /// The identifier as etcd derives it: the first eight bytes of SHA-1 over the sorted peer URLs, the cluster's token and,
    /// for members added to a running cluster, the wall-clock time in seconds as decimal text.
    package static func identifier(peerURLs: [String], token: String, addedAt unixSeconds: Int64? = nil) -> MemberID {
        var material = peerURLs.sorted().joined() + token
        if let unixSeconds { material += String(unixSeconds) }
        return leadingDigest(of: Array(material.utf8))
    }

    /// The cluster's identifier: the first eight bytes of SHA-1 over the identifiers of its first members, in ascending order,
    /// eight bytes each.
    package static func clusterIdentifier(of members: [MemberID]) -> ClusterID {
        let material = members.sorted().flatMap { id in withUnsafeBytes(of: id.bigEndian) { Array($0) } }
        return leadingDigest(of: material)
    }

    private static func leadingDigest(of material: [UInt8]) -> UInt64 {
        Insecure.SHA1.hash(data: material).prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
    }
}

// MARK: - JSON

extension ClusterMember {
    /// The member as JSON. This form is used in the `members` bucket, in `/members` on the peer port and in the contexts of
    /// configuration changes.
    package var json: JSONValue {
        .object([.init(key: "id", value: .unsigned(id))] + raftAttributes + attributes)
    }

    /// The attributes that Raft depends on, `{"peerURLs":[…],"isLearner":true}`; `RaftAttributes` in etcd.
    package var raftAttributesJSON: JSONValue { .object(raftAttributes) }

    /// The attributes that the member publishes itself, `{"name":…,"clientURLs":[…]}`; `Attributes` in etcd.
    package var attributesJSON: JSONValue { .object(attributes) }

    private var raftAttributes: [JSONValue.Member] {
        [.init(key: "peerURLs", value: .array(peerURLs.map { .string($0) }))]
            + (isLearner ? [.init(key: "isLearner", value: .bool(true))] : [])
    }

    private var attributes: [JSONValue.Member] {
        (name.isEmpty ? [] : [.init(key: "name", value: .string(name))])
            + (clientURLs.isEmpty ? [] : [.init(key: "clientURLs", value: .array(clientURLs.map { .string($0) }))])
    }

    /// Reads a member from a JSON object; nil if the object has no `id`.
    package init?(json: JSONValue) {
        guard let id = json["id"]?.unsigned else { return nil }
        self.init(id: id, json: json)
    }

    private init(id: MemberID, json: JSONValue) {
        self.init(
            id: id,
            name: json["name"]?.string ?? "",
            peerURLs: Self.texts(json["peerURLs"]),
            clientURLs: Self.texts(json["clientURLs"]),
            isLearner: json["isLearner"]?.bool ?? false
        )
    }

    mutating func readAttributes(_ json: JSONValue) {
        name = json["name"]?.string ?? ""
        clientURLs = Self.texts(json["clientURLs"])
    }

    static func texts(_ json: JSONValue?) -> [String] {
        json?.array?.compactMap(\.string) ?? []
    }
}

/// The context of a configuration change that adds or promotes a member.
package struct ConfigurationChangeContext: Sendable, Equatable {
    package var member: ClusterMember
    package var isPromotion: Bool

    package init(member: ClusterMember, isPromotion: Bool = false) {
        self.member = member
        self.isPromotion = isPromotion
    }

    package init?(json: JSONValue) {
        guard let member = ClusterMember(json: json) else { return nil }
        self.init(member: member, isPromotion: json["isPromote"]?.bool ?? false)
    }

    package var json: JSONValue {
        .object((member.json.members ?? []) + [.init(key: "isPromote", value: .bool(isPromotion))])
    }
}
