// Finds all names of an address in DNS, by querying the system's resolver for PTR records (RFC 1035, section 3.5; RFC 3596).

import CEtcdSystem

package enum PointerRecords {
    private static let type: UInt16 = 12
    private static let internetClass: Int32 = 1
    /// No DNS message is longer.
    private static let responseBytesMax = 64 << 10

    /// Blocks.
    /// - Parameter bytes: four or sixteen.
    /// - Returns: the names without a final dot; empty if there are none or the query fails.
    package static func names(ofAddress bytes: [UInt8]) -> [String] {
        var response = [UInt8](repeating: 0, count: responseBytesMax)
        let length = resolver_query(question(bytes), internetClass, Int32(type), &response, Int32(response.count))
        return (try? names(inResponse: Array(response.prefix(max(0, Int(length)))))) ?? []
    }

    static func question(_ bytes: [UInt8]) -> String {
        if bytes.count == 4 { return bytes.reversed().map { "\($0)." }.joined() + "in-addr.arpa." }
        return bytes.reversed().map { "\(String($0 & 15, radix: 16)).\(String($0 >> 4, radix: 16))." }.joined() + "ip6.arpa."
    }

    private static func names(inResponse message: [UInt8]) throws(ServiceRecordError) -> [String] {
        var reader = ResponseReader(message)
        try reader.skip(4)
        let (questions, answers) = (try reader.number(), try reader.number())
        try reader.skip(4)
        for _ in 0..<questions {
            _ = try reader.name()
            try reader.skip(4)
        }
        var found: [String] = []
        for _ in 0..<answers {
            _ = try reader.name()
            let isPointer = try reader.number() == type
            try reader.skip(6)
            let length = Int(try reader.number())
            let end = reader.position + length
            if isPointer { found.append(try reader.name()) }
            try reader.move(to: end)
        }
        return found
    }
}
