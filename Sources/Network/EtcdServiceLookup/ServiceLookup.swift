// Finds the servers of a service in DNS, by querying the system's resolver for SRV records.

import CEtcdSystem

/// A DNS query that failed.
package struct ServiceLookupError: Error, Equatable, CustomStringConvertible {
    package let description: String
}

package enum ServiceLookup {
    /// The size of the buffer for a response. No DNS message is longer.
    private static let responseBytesMax = 64 << 10
    private static let internetClass: Int32 = 1

    /// Queries the system's resolver for the SRV records of a name, with the search list of resolv.conf. Blocks.
    /// - Returns: the records, ordered by priority and weight, then by name, so that all callers see the same order.
    package static func lookUp(_ name: String) throws(ServiceLookupError) -> [ServiceRecord] {
        try lookUpWeighted(name).map(\.record)
    }

    /// Like `lookUp(_:)`, but also returns the priorities and weights. A proxy needs them to choose a server.
    package static func lookUpWeighted(
        _ name: String
    ) throws(ServiceLookupError) -> [(priority: UInt16, weight: UInt16, record: ServiceRecord)] {
        var response = [UInt8](repeating: 0, count: responseBytesMax)
        let length = resolver_query(name, internetClass, Int32(ServiceRecord.type), &response, Int32(response.count))
        guard length > 0 else { throw ServiceLookupError(description: "lookup \(name): no such host") }
        do throws(ServiceRecordError) {
            return try ServiceRecord.weightedList(inResponse: Array(response.prefix(Int(length))))
        } catch {
            throw ServiceLookupError(description: "lookup \(name): the answer is malformed")
        }
    }
}
