// The JSON of messages that only members and tools of this project exchange. `JSONValue` writes what Go etcd reads, or what is stored.

package import EtcdBase

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

extension Encodable {
    /// The value must have no infinite number, which JSON cannot express.
    package var jsonBytes: Bytes {
        let encoder: JSONEncoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do {
            return Bytes([UInt8](try encoder.encode(self)))
        } catch {
            preconditionFailure("\(Self.self) has no JSON: \(error)")
        }
    }
}

extension Decodable {
    package init?(jsonBytes: Bytes) {
        guard let value = try? JSONDecoder().decode(Self.self, from: jsonBytes.data) else { return nil }
        self = value
    }
}
