// The message that a member sends on a watch stream. Each event is encoded once and shared by all watchers. Events are the last
// field of the message, so a response consists of a few bytes of its own and the shared bytes after them.

package import EtcdBase
package import EtcdWireFormat

/// One message of the member on a watch stream.
package struct WatchResponse: WireMessage {
    package var header: ResponseHeader?
    package var watchID: Int64
    package var created: Bool
    package var canceled: Bool
    /// If not 0, the revisions that the watch needs next were compacted. This is the oldest revision that is left.
    package var compactRevision: Int64
    package var cancelReason: String
    /// Whether the next message continues this response with more events of the same revision.
    package var fragment: Bool
    /// Encoded `Event` messages.
    package var events: [Bytes]

    /// The number of the field that holds events.
    package static let eventsField = 11

    package init(
        header: ResponseHeader? = nil,
        watchID: Int64 = 0,
        created: Bool = false,
        canceled: Bool = false,
        compactRevision: Int64 = 0,
        cancelReason: String = "",
        fragment: Bool = false,
        events: [Bytes] = []
    ) {
        self.header = header
        self.watchID = watchID
        self.created = created
        self.canceled = canceled
        self.compactRevision = compactRevision
        self.cancelReason = cancelReason
        self.fragment = fragment
        self.events = events
    }

    package init() { self.init(header: nil) }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    /// Appends an encoded event together with its tag and length. The encoding of a response without events, followed by any
    /// number of such events, is a complete response. A batch of events can therefore be shared as one byte string.
    package static func frame(event: Bytes, into writer: inout WireWriter) {
        writer.explicit(eventsField, event)
    }

    /// The bytes that `frame(event:into:)` takes for an event of `length` bytes.
    package static func framedSize(ofEvent length: Int) -> Int {
        varintSize(eventsField << 3) + varintSize(length) + length
    }

    func write(to sink: inout some FieldSink) {
        sink.message(1, header)
        sink.field(2, watchID)
        sink.field(3, created)
        sink.field(4, canceled)
        sink.field(5, compactRevision)
        sink.field(6, cancelReason)
        sink.field(7, fragment)
        sink.encoded(Self.eventsField, events)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .varint): watchID = try reader.int64(field)
            case (3, .varint): created = try reader.bool(field)
            case (4, .varint): canceled = try reader.bool(field)
            case (5, .varint): compactRevision = try reader.int64(field)
            case (6, .lengthDelimited): cancelReason = try reader.string(field)
            case (7, .varint): fragment = try reader.bool(field)
            case (Self.eventsField, .lengthDelimited):
                events.append(try reader.checked(field, as: Event.self, rules: rules))
            default: try reader.skip(field)
            }
        }
    }
}
