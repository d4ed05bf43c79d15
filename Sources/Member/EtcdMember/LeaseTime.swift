// Requests about one lease and their responses, in the formats of the client API and of requests that members forward to the
// leader.

package import EtcdBase
package import EtcdLease
import EtcdMessages
package import EtcdWireFormat

/// The fields that all requests about one lease have in common: the lease's ID and, for TimeToLive, whether the
/// response should contain its keys.
package struct LeaseQuery {
    package var id: LeaseID = 0
    package var wantsKeys = false

    package init(_ id: LeaseID, wantsKeys: Bool) {
        self.id = id
        self.wantsKeys = wantsKeys
    }

    package init(_ bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .varint): id = try reader.int64(field)
            case (2, .varint): wantsKeys = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

extension LeaseQuery {
    /// The encoded TimeToLive request. If `wantsKeys` is false, a request that keeps the lease alive has the same encoding.
    package var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, id)
        writer.field(2, wantsKeys)
        return writer.bytes
    }

    /// Decodes the body of a request to `/leases/internal`, which wraps the query in another message.
    package init(internalRequest bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        var inner = Bytes()
        while let field = try reader.next() {
            if field.number == 1 { inner = try reader.bytes(field) } else { try reader.skip(field) }
        }
        try self.init(inner)
    }

    /// The body of a request to `/leases/internal`.
    package var internalRequest: Bytes {
        var writer = WireWriter()
        writer.explicit(1, encoded)
        return writer.bytes
    }
}

/// The data of a TimeToLive response.
package struct LeaseTime: Sendable {
    private let id: LeaseID
    /// The remaining and the granted time to live in seconds. Nil if the lease does not exist. The response then contains a
    /// remaining time of -1 and is no error.
    private let times: (left: Int64, granted: Int64)?
    /// The lease's keys, unordered.
    private let keys: [Bytes]

    package init(_ query: LeaseQuery, _ lessor: Lessor, now: Instant) {
        id = query.id
        if let lease = lessor.leases[query.id], let left = lessor.remainingTTL(query.id, now: now) {
            times = (left, lease.grantedTTL)
            keys = query.wantsKeys ? lessor.keys(of: query.id) : []
        } else {
            (times, keys) = (nil, [])
        }
    }

    package var isKnown: Bool { times != nil }
    var keyCount: Int { keys.count }

    /// The encoded fields of the response after its header. Sorts the keys, which takes long if there are many.
    package var fields: Bytes {
        guard let times else { return Self.unknown(id) }
        var writer = WireWriter()
        writer.field(2, id)
        writer.field(3, times.left)
        writer.field(4, times.granted)
        for key in keys.sorted() { writer.explicit(5, key) }
        return writer.bytes
    }

    /// The encoded fields after the header of a keepalive response.
    /// - Parameter ttl: in seconds.
    package static func renewed(_ id: LeaseID, ttl: Int64) -> Bytes {
        var writer = WireWriter()
        writeRenewed(id, ttl: ttl, into: &writer)
        return writer.bytes
    }

    static func writeRenewed(_ id: LeaseID, ttl: Int64, into writer: inout WireWriter) {
        writer.field(2, id)
        writer.field(3, ttl)
    }

    static func unknown(_ id: LeaseID) -> Bytes {
        var writer = WireWriter()
        writer.field(2, id)
        writer.field(3, Int64(-1))
        return writer.bytes
    }

    /// The response to `/leases/internal` with these fields.
    static func forwarded(_ fields: Bytes) -> Bytes {
        var (writer, inner) = (WireWriter(), WireWriter())
        inner.explicit(1, Bytes())
        inner.append(fields)
        writer.explicit(1, inner.bytes)
        return writer.bytes
    }

    /// Extracts the fields after the header, and the keys in them, from another member's response to `/leases/internal`. Nil
    /// if that response is malformed.
    static func fields(inForwarded bytes: Bytes) -> (fields: Bytes, keys: [Bytes])? {
        do throws(WireError) {
            var outer = WireReader(bytes)
            while let field = try outer.next() {
                guard field.number == 1 else {
                    try outer.skip(field)
                    continue
                }
                var (writer, keys) = (WireWriter(), [Bytes]())
                var inner = WireReader(try outer.bytes(field))
                while let field = try inner.next() {
                    switch field.number {
                    case 2, 3, 4: writer.field(field.number, try inner.int64(field))
                    case 5:
                        let key = try inner.bytes(field)
                        writer.explicit(5, key)
                        keys.append(key)
                    default: try inner.skip(field)
                    }
                }
                return (writer.bytes, keys)
            }
        } catch {}
        return nil
    }

    /// The time to live in seconds from another member's response to `/leases`; nil if that response is malformed.
    package static func renewedTTL(_ bytes: Bytes) -> Int64? {
        do throws(WireError) {
            var ttl: Int64 = 0
            var reader = WireReader(bytes)
            while let field = try reader.next() {
                if field.number == 3 { ttl = try reader.int64(field) } else { try reader.skip(field) }
            }
            return ttl
        } catch {
            return nil
        }
    }
}

extension LeaseDeadline {
    /// The response to LeaseLeases.
    static func list(_ leases: [LeaseDeadline], revision: Int64, head: MessageHead) -> Bytes {
        let overhead = 14
        var writer = head.begin(revision: revision, capacity: leases.count * overhead)
        for lease in sorted(leases) {
            writer.header(2, length: lease.id == 0 ? 0 : 1 + varintSize(lease.id))
            writer.field(1, lease.id)
        }
        return writer.bytes
    }
}
