// The response to a read. Pairs stay encoded, because the store keeps them in the same form.

package import EtcdBase
package import EtcdWireFormat

/// The pairs found, each an encoded `KeyValue`.
package struct RangeResponse: WireMessage {
    package var header: ResponseHeader?
    /// Encoded `KeyValue` messages.
    package var kvs: [Bytes]
    /// Whether the limit left out some pairs.
    package var more: Bool
    /// The number of keys in the range at the revision, including those that the limit or the filters left out.
    package var count: Int64

    package init(header: ResponseHeader? = nil, kvs: [Bytes] = [], more: Bool = false, count: Int64 = 0) {
        self.header = header
        self.kvs = kvs
        self.more = more
        self.count = count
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
        sink.encoded(2, kvs)
        sink.field(3, more)
        sink.field(4, count)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .lengthDelimited): kvs.append(try reader.checked(field, as: KeyValue.self, rules: rules))
            case (3, .varint): more = try reader.bool(field)
            case (4, .varint): count = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}
