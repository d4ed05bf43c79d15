// Tells clusters apart. Their IDs cannot: a restore must give the IDs that Go etcd gives, and those follow from the flags alone.

/// What a cluster began from.
package struct ClusterOrigin: Sendable, Hashable, Codable, CustomStringConvertible {
    /// The cluster began empty, or before origins were noted.
    package static let nothing: ClusterOrigin = ClusterOrigin(0)

    package let value: UInt64

    /// - Parameter value: a random number, or a digest of restored data.
    package init(_ value: UInt64) { self.value = value }

    /// Nil unless the text is a `description`.
    package init?(text: String?) {
        guard let value = text.flatMap({ UInt64($0, radix: 16) }), hexadecimal(value) == text else { return nil }
        self.value = value
    }

    package var description: String { hexadecimal(value) }
}

/// A cluster as far as one of its members knows it.
package struct ClusterIdentity: Sendable, Hashable, CustomStringConvertible {
    package var id: ClusterID
    /// Nil if it is unknown, as for Go etcd.
    package var origin: ClusterOrigin?

    package init(id: ClusterID, origin: ClusterOrigin?) { (self.id, self.origin) = (id, origin) }

    /// Whether the two may be one cluster. An unknown origin fits all, so this is not transitive.
    package func fits(_ other: ClusterIdentity) -> Bool {
        id == other.id && (origin == nil || other.origin == nil || origin == other.origin)
    }

    /// The positions of two that do not fit each other; nil if all do.
    package static func conflict(among all: [ClusterIdentity]) -> (Int, Int)? {
        for first in all.indices {
            if let second = all[first...].firstIndex(where: { !$0.fits(all[first]) }) { return (first, second) }
        }
        return nil
    }

    package var description: String { hexadecimal(id) + (origin.map { " (origin \($0))" } ?? "") }
}
