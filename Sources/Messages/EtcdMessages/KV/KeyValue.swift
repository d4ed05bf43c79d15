// A key-value pair. The database stores pairs in the same encoding, in the bucket `key`.

package import EtcdBase
package import EtcdWireFormat

/// A key with its value, and the revisions of its changes.
package struct KeyValue: WireMessage {
    package var key: Bytes
    /// The revision of the put that created the key.
    package var createRevision: Int64
    /// The revision of the last put.
    package var modRevision: Int64
    /// 1 at creation, one more with every put.
    package var version: Int64
    package var value: Bytes
    /// The lease whose end deletes the key; 0 for none.
    package var lease: LeaseID

    package init(
        key: Bytes = Bytes(),
        createRevision: Int64 = 0,
        modRevision: Int64 = 0,
        version: Int64 = 0,
        value: Bytes = Bytes(),
        lease: LeaseID = 0
    ) {
        self.key = key
        self.createRevision = createRevision
        self.modRevision = modRevision
        self.version = version
        self.value = value
        self.lease = lease
    }

    package init() {
        self.init(key: Bytes())
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.field(1, key)
        sink.field(2, createRevision)
        sink.field(3, modRevision)
        sink.field(4, version)
        sink.field(5, value)
        sink.field(6, lease)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): key = try reader.bytes(field)
            case (2, .varint): createRevision = try reader.int64(field)
            case (3, .varint): modRevision = try reader.int64(field)
            case (4, .varint): version = try reader.int64(field)
            case (5, .lengthDelimited): value = try reader.bytes(field)
            case (6, .varint): lease = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}
