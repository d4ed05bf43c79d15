// The request to write one key, and its response.

package import EtcdBase
package import EtcdWireFormat

/// A request to write one key.
package struct PutRequest: WireMessage {
    package var key: Bytes
    package var value: Bytes
    /// The lease whose end deletes the key; 0 for none.
    package var lease: LeaseID
    /// Whether to return the previous pair.
    package var prevKV: Bool
    /// Whether the key keeps its value. Then `value` must be empty.
    package var ignoreValue: Bool
    /// Whether the key keeps its lease. Then `lease` must be 0.
    package var ignoreLease: Bool

    package init(
        key: Bytes = Bytes(),
        value: Bytes = Bytes(),
        lease: LeaseID = 0,
        prevKV: Bool = false,
        ignoreValue: Bool = false,
        ignoreLease: Bool = false
    ) {
        self.key = key
        self.value = value
        self.lease = lease
        self.prevKV = prevKV
        self.ignoreValue = ignoreValue
        self.ignoreLease = ignoreLease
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
        sink.field(2, value)
        sink.field(3, lease)
        sink.field(4, prevKV)
        sink.field(5, ignoreValue)
        sink.field(6, ignoreLease)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): key = try reader.bytes(field)
            case (2, .lengthDelimited): value = try reader.bytes(field)
            case (3, .varint): lease = try reader.int64(field)
            case (4, .varint): prevKV = try reader.bool(field)
            case (5, .varint): ignoreValue = try reader.bool(field)
            case (6, .varint): ignoreLease = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a put.
package struct PutResponse: WireMessage {
    package var header: ResponseHeader?
    /// The previous pair, an encoded `KeyValue`.
    package var prevKV: Bytes?

    package init(header: ResponseHeader? = nil, prevKV: Bytes? = nil) {
        self.header = header
        self.prevKV = prevKV
    }

    package init() {
        self.init(header: nil)
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.message(1, header)
        if let prevKV { sink.explicit(2, prevKV) }
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .lengthDelimited):
                prevKV = joined(prevKV, try reader.checked(field, as: KeyValue.self, rules: rules))
            default: try reader.skip(field)
            }
        }
    }
}
