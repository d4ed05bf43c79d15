// proto2 messages of the log: the WAL's metadata record, and the v2 store's request.

package import EtcdBase
package import EtcdWireFormat

/// The content of the WAL's metadata record: the member and the cluster that the log belongs to. etcd always writes both
/// fields.
package struct LogMetadata: WireMessage {
    package var memberID: MemberID
    package var clusterID: ClusterID

    package init(memberID: MemberID, clusterID: ClusterID) {
        self.memberID = memberID
        self.clusterID = clusterID
    }

    package init() { self.init(memberID: 0, clusterID: 0) }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }

    func write(to sink: inout some FieldSink) {
        sink.explicit(1, memberID)
        sink.explicit(2, clusterID)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): memberID = try reader.uint64(field)
            case (2, .varint): clusterID = try reader.uint64(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// A request of the v2 store, which members up to 3.5 put into an entry *instead of* an `InternalRaftRequest`. An entry that
/// cannot be decoded as an `InternalRaftRequest` contains one of these. Members propose a PUT of their attributes
/// (`/0/members/<id>/attributes`), a PUT of the cluster version (`/0/version`), and SYNC. With `--enable-v2` they also propose the
/// requests of clients, whose paths begin with `/1`.
package struct LegacyRequest: Sendable, Equatable {
    package var id: UInt64
    package var method: String
    package var path: String
    package var value: String
    package var isDirectory = false
    /// Whether the request is carried out only if the key has a certain value or index.
    package var hasComparison = false
    /// Whether the key must exist before; nil if that doesn't matter.
    package var previousExists: Bool?
    /// Whether the key vanishes some time after the request.
    package var expires = false
    package var isRecursive = false
    /// Whether the request changes only the key's time to live.
    package var isRefresh = false

    package init(id: UInt64 = 0, method: String = "", path: String = "", value: String = "") {
        self.id = id
        self.method = method
        self.path = path
        self.value = value
    }

    /// Nil for all other entries. A put of the v3 API has its bytes in the field of `value`, and reading binary data as text is slow.
    package init?(entry bytes: Bytes) {
        var reader = WireReader(bytes, isLenient: true)
        while let field = try? reader.next() {
            if field.number == 2 {
                guard let request = try? LegacyRequest(decoding: bytes) else { return nil }
                self = request
                return
            }
            guard (try? reader.skip(field)) != nil else { break }
        }
        return nil
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.uint64(field)
            case (2, .lengthDelimited): method = try reader.string(field)
            case (3, .lengthDelimited): path = try reader.string(field)
            case (4, .lengthDelimited): value = try reader.string(field)
            case (5, .varint): isDirectory = try reader.uint64(field) != 0
            case (6, .lengthDelimited): hasComparison = try !reader.bytes(field).isEmpty || hasComparison
            case (7, .varint): hasComparison = try reader.uint64(field) != 0 || hasComparison
            case (8, .varint): previousExists = try reader.uint64(field) != 0
            case (9, .varint): expires = try reader.uint64(field) != 0
            case (12, .varint): isRecursive = try reader.uint64(field) != 0
            case (17, .varint): isRefresh = try reader.uint64(field) != 0
            default: try reader.skip(field)
            }
        }
    }
}
