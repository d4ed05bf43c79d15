// The entry with which a cluster that was made from old data goes above every revision that clients have seen.
//
// Old data do not show what later clusters have handed out. So the new revision is a number that grows with the time, faster than any
// cluster writes. The entry is a header and one field that Go etcd does not know. Go ignores it if its database has applied it, and
// otherwise stops.

package import EtcdBase
import EtcdWireFormat

package struct RevisionRaise: Sendable, Equatable {
    /// 2026-01-01T00:00:00Z, in nanoseconds.
    package static let epoch: Int64 = 1_767_225_600_000_000_000
    /// 100,000 revisions in a second.
    private static let nanosecondsPerRevision: Int64 = 10_000
    /// Clients in Lua lose digits of larger numbers. The clock reaches it in 2057.
    private static let clockRevisionMax: Int64 = 100_000_000_000_000
    /// For data that have reached the clock's number. It is a part of the format, because each member adds it.
    private static let step: Int64 = 1_000_000_000
    private static let field: Int = 51_000
    /// The tag of the header begins with it. The frequent requests begin with another one.
    private static let firstByte: UInt8 = 0xA2

    /// Unique, because it names the history of the cluster's backups.
    package let requestID: UInt64
    /// 0 if the clock is obviously wrong.
    package let clockRevision: Int64

    /// - Parameter unixTime: in nanoseconds since 1970.
    package init(requestID: UInt64, unixTime: Int64) {
        let number: Int64 = (max(unixTime, Self.epoch) - Self.epoch) / Self.nanosecondsPerRevision
        self.requestID = requestID
        clockRevision = number <= Self.clockRevisionMax ? number : 0
    }

    /// Nil for the data of any other entry.
    package init?(decoding data: Bytes) {
        guard !data.isEmpty, data[0] == Self.firstByte else { return nil }
        var reader: WireReader = WireReader(data)
        guard let first = try? reader.next(), first.number == InternalRaftRequest.headerField, (try? reader.skip(first)) != nil,
            let second = try? reader.next(), second.number == Self.field, let number = try? reader.int64(second),
            let request = try? InternalRaftRequest(decoding: data)
        else { return nil }
        (requestID, clockRevision) = (request.requestID, number)
    }

    package var encoded: Bytes {
        var writer: WireWriter = WireWriter()
        writer.append(InternalRaftRequest(header: RequestHeader(id: requestID)).encoded())
        writer.explicit(Self.field, UInt64(clockRevision))
        return writer.bytes
    }

    /// The revision that follows `current`. It is the same only if no room is left.
    package func revision(after current: Int64) -> Int64 {
        current < clockRevision ? clockRevision : current < .max - Self.step ? current + Self.step : current
    }
}
