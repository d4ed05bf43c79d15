// SRV records in a DNS response (RFC 1035, RFC 2782). For `--discovery-srv`, they name the members of a new cluster.

/// One SRV record: a host and a port.
package struct ServiceRecord: Sendable, Equatable {
    package var host: String
    package var port: UInt16

    /// The number that stands for SRV records among the types of DNS records.
    package static let type: UInt16 = 33

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// The SRV records in a response, ordered by priority and weight, then by name, so that every member sees the same order.
    package static func list(inResponse message: [UInt8]) throws(ServiceRecordError) -> [ServiceRecord] {
        try weightedList(inResponse: message).map(\.record)
    }

    /// Like `list(inResponse:)`, but also returns the priorities and weights. A proxy needs them to choose a server.
    package static func weightedList(
        inResponse message: [UInt8]
    ) throws(ServiceRecordError) -> [(priority: UInt16, weight: UInt16, record: ServiceRecord)] {
        var reader = ResponseReader(message)
        try reader.skip(4)
        let questions = try reader.number()
        let responses = try reader.number()
        try reader.skip(4)
        for _ in 0..<questions {
            _ = try reader.name()
            try reader.skip(4)
        }
        var found: [(priority: UInt16, weight: UInt16, record: ServiceRecord)] = []
        for _ in 0..<responses {
            _ = try reader.name()
            let type = try reader.number()
            try reader.skip(6)
            let length = Int(try reader.number())
            let end = reader.position + length
            if type == Self.type {
                let (priority, weight, port) = (try reader.number(), try reader.number(), try reader.number())
                found.append((priority, weight, ServiceRecord(host: try reader.name(), port: port)))
            }
            try reader.move(to: end)
        }
        return found.sorted { ($0.priority, $1.weight, $0.record.host) < ($1.priority, $0.weight, $1.record.host) }
    }
}

/// The DNS response is cut off, or a name in it refers to itself.
package struct ServiceRecordError: Error, Equatable {}

struct ResponseReader {
    private let bytes: [UInt8]
    private(set) var position = 0
    /// The end of a name may be a reference to an earlier name, which may end with a reference, too. A chain of more references
    /// than this is treated as a loop.
    private static let referencesMax = 32

    init(_ bytes: [UInt8]) { self.bytes = bytes }

    mutating func number() throws(ServiceRecordError) -> UInt16 {
        guard position + 2 <= bytes.count else { throw ServiceRecordError() }
        defer { position += 2 }
        return UInt16(bytes[position]) << 8 | UInt16(bytes[position + 1])
    }

    mutating func skip(_ count: Int) throws(ServiceRecordError) { try move(to: position + count) }

    mutating func move(to offset: Int) throws(ServiceRecordError) {
        guard offset <= bytes.count else { throw ServiceRecordError() }
        position = offset
    }

    mutating func name() throws(ServiceRecordError) -> String {
        var labels: [String] = []
        var offset = position
        var references = 0
        while true {
            guard offset < bytes.count else { throw ServiceRecordError() }
            let length = Int(bytes[offset])
            if length & 0xc0 == 0xc0 {
                guard offset + 1 < bytes.count, references < Self.referencesMax else { throw ServiceRecordError() }
                if references == 0 { position = offset + 2 }
                references += 1
                offset = (length & 0x3f) << 8 | Int(bytes[offset + 1])
            } else if length == 0 {
                if references == 0 { position = offset + 1 }
                return labels.joined(separator: ".")
            } else {
                guard length < 64, offset + 1 + length <= bytes.count else { throw ServiceRecordError() }
                labels.append(String(decoding: bytes[offset + 1..<offset + 1 + length], as: UTF8.self))
                offset += 1 + length
            }
        }
    }
}
