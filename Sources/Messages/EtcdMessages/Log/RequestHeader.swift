// The header of a request in the Raft log.

package import EtcdBase
package import EtcdWireFormat

/// Ties an entry to the request that caused it.
package struct RequestHeader: WireMessage {
    /// The identifier by which the proposer recognizes its request when the entry is applied.
    package var id: UInt64
    /// The user who sent the request; empty if authentication is off. In entries of Go etcd before 3.7, it need not be UTF-8.
    package var username: Bytes
    /// The revision of the auth store when the request was proposed.
    package var authRevision: UInt64

    package init(id: UInt64 = 0, username: Bytes = Bytes(), authRevision: UInt64 = 0) {
        self.id = id
        self.username = username
        self.authRevision = authRevision
    }

    package init() {
        self.init(id: 0)
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.field(1, id)
        sink.field(2, username)
        sink.field(3, authRevision)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.uint64(field)
            case (2, .lengthDelimited): username = try rules.isLenient ? reader.bytes(field).detached() : Bytes(reader.string(field))
            case (3, .varint): authRevision = try reader.uint64(field)
            default: try reader.skip(field)
            }
        }
    }
}
