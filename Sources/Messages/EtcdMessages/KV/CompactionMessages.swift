// The request to delete old revisions, and its response.

package import EtcdBase
package import EtcdWireFormat

/// Deletes the history of all keys before `revision`.
package struct CompactionRequest: WireMessage {
    package var revision: Int64
    /// Whether to respond only after the old revisions are removed from the database.
    package var physical: Bool

    package init(revision: Int64 = 0, physical: Bool = false) {
        self.revision = revision
        self.physical = physical
    }

    package init() {
        self.init(revision: 0)
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.field(1, revision)
        sink.field(2, physical)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): revision = try reader.int64(field)
            case (2, .varint): physical = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a compaction.
package struct CompactionResponse: WireMessage {
    package var header: ResponseHeader?

    package init(header: ResponseHeader? = nil) {
        self.header = header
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
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            default: try reader.skip(field)
            }
        }
    }
}
