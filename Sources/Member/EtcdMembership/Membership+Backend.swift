// Membership as rows of the backend's buckets `members`, `members_removed` and `cluster`, which etcd has had since 3.5.

package import EtcdBase

/// The rows of the three buckets.
package struct MembershipRows: Sendable {
    package var members: [(key: Bytes, value: Bytes)] = []
    package var removed: [Bytes] = []
    package var clusterVersion: Bytes?
    package var downgrade: Bytes?

    package init() {}
}

/// A row of `members` without a valid member, or a version that cannot be parsed.
package struct MembershipRowError: Error, Sendable, Equatable {
    package var bucket: String
    package var key: String
    package var reason: String
}

extension ClusterMember {
    /// The row's key: the identifier in lower-case hexadecimal, unpadded.
    package static func rowKey(_ id: MemberID) -> Bytes { Bytes(hexadecimal(id)) }
    package var rowKey: Bytes { Self.rowKey(id) }
    package var rowValue: Bytes { Bytes(json.encoded) }
}

extension Membership {
    package static let clusterVersionKey: Bytes = "clusterVersion"
    package static let downgradeKey: Bytes = "downgrade"
    /// The value of every row of `members_removed`.
    package static let removedValue: Bytes = "removed"

    /// Reads the membership from its rows. The identifiers come from the WAL's metadata.
    package init(clusterID: ClusterID, localID: MemberID, rows: MembershipRows) throws(MembershipRowError) {
        self.init(clusterID: clusterID, localID: localID)
        for (key, value) in rows.members {
            // Every release writes the field for the peer URLs, so only damage can take it away.
            guard let json = try? JSONValue(parsing: value), json["peerURLs"] != nil, let member = ClusterMember(json: json),
                member.rowKey == key
            else {
                throw MembershipRowError(bucket: "members", key: key.description, reason: "not a member's JSON")
            }
            insert(member)
        }
        for key in rows.removed {
            guard let id = UInt64(key.description, radix: 16) else {
                throw MembershipRowError(bucket: "members_removed", key: key.description, reason: "not an identifier")
            }
            remove(id)
        }
        if let text = rows.clusterVersion {
            guard let version = SemanticVersion(text.description) else {
                throw MembershipRowError(bucket: "cluster", key: "clusterVersion", reason: "not a version: \(text)")
            }
            clusterVersion = version
        }
        if let text = rows.downgrade {
            guard let json = try? JSONValue(parsing: text) else {
                throw MembershipRowError(bucket: "cluster", key: "downgrade", reason: "not JSON")
            }
            downgrade = DowngradeState(
                targetVersion: json["target-version"]?.string ?? "",
                isEnabled: json["enabled"]?.bool ?? false
            )
        }
    }
}

extension DowngradeState {
    package var rowValue: Bytes {
        Bytes(
            JSONValue.object([
                "target-version": .string(targetVersion), "enabled": .bool(isEnabled),
            ]).encoded
        )
    }
}
