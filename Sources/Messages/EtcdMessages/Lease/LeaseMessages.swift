// Leases: the requests that go through the log, keep-alive, and the stored form.

package import EtcdBase
package import EtcdWireFormat

/// The request to create a lease.
package struct LeaseGrantRequest: WireMessage {
    /// The requested time to live in seconds.
    package var ttl: Int64
    /// The identifier of the new lease; 0 to let the member choose one.
    package var id: LeaseID

    package init(ttl: Int64 = 0, id: LeaseID = 0) {
        self.ttl = ttl
        self.id = id
    }

    package init() {
        self.init(ttl: 0)
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.field(1, ttl)
        sink.field(2, id)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): ttl = try reader.int64(field)
            case (2, .varint): id = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a `LeaseGrantRequest`.
package struct LeaseGrantResponse: WireMessage {
    package var header: ResponseHeader?
    package var id: LeaseID
    /// The granted time to live in seconds.
    package var ttl: Int64
    /// The server never sets this field.
    package var error: String

    package init(header: ResponseHeader? = nil, id: LeaseID = 0, ttl: Int64 = 0, error: String = "") {
        self.header = header
        self.id = id
        self.ttl = ttl
        self.error = error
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
        sink.field(2, id)
        sink.field(3, ttl)
        sink.field(4, error)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .varint): id = try reader.int64(field)
            case (3, .varint): ttl = try reader.int64(field)
            case (4, .lengthDelimited): error = try reader.string(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// Ends a lease and deletes its keys.
package struct LeaseRevokeRequest: WireMessage {
    package var id: LeaseID

    package init(id: LeaseID = 0) {
        self.id = id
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
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a revocation.
package struct LeaseRevokeResponse: WireMessage {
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

/// The remaining time of a lease.
package struct LeaseCheckpoint: WireMessage {
    package var id: LeaseID
    /// The remaining time to live in seconds.
    package var remainingTTL: Int64

    package init(id: LeaseID = 0, remainingTTL: Int64 = 0) {
        self.id = id
        self.remainingTTL = remainingTTL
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
        sink.field(2, remainingTTL)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.int64(field)
            case (2, .varint): remainingTTL = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// Records the remaining times of leases in the log, so that the next leader knows them.
package struct LeaseCheckpointRequest: WireMessage {
    package var checkpoints: [LeaseCheckpoint]

    package init(checkpoints: [LeaseCheckpoint] = []) {
        self.checkpoints = checkpoints
    }

    package init() {
        self.init(checkpoints: [])
    }

    package init(decoding bytes: Bytes) throws(WireError) { self = try .parsed(bytes) }
    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    package func encode(into writer: inout WireWriter) { write(to: &writer) }

    func write(to sink: inout some FieldSink) {
        sink.messages(1, checkpoints)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): checkpoints.append(try reader.element(field, rules: rules))
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a checkpoint.
package struct LeaseCheckpointResponse: WireMessage {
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

/// Renews a lease.
package struct LeaseKeepAliveRequest: WireMessage {
    package var id: LeaseID

    package init(id: LeaseID = 0) {
        self.id = id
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
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}

/// The response to a renewal. A TTL of 0 means that the lease does not exist.
package struct LeaseKeepAliveResponse: WireMessage {
    package var header: ResponseHeader?
    package var id: LeaseID
    /// The time to live in seconds.
    package var ttl: Int64

    package init(header: ResponseHeader? = nil, id: LeaseID = 0, ttl: Int64 = 0) {
        self.header = header
        self.id = id
        self.ttl = ttl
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
        sink.field(2, id)
        sink.field(3, ttl)
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (2, .varint): id = try reader.int64(field)
            case (3, .varint): ttl = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}
