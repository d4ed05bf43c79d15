import EtcdBase
import EtcdMessages
import EtcdWireFormat
import Testing

/// Protobuf merges the occurrences of a field with a message. Each one used to copy all earlier ones, so that these requests took many
/// minutes instead of milliseconds.
@Suite("Requests that repeat a field", .timeLimit(.minutes(1)))
struct RepeatedFieldTests {
    private static let count = 300_000

    private func repeated(_ field: [UInt8]) -> Bytes { Bytes(Array(repeatElement(field, count: Self.count).joined())) }

    @Test("an operation that is a transaction again and again")
    func transaction() throws {
        var writer = WireWriter()
        writer.explicit(2, repeated([0x22, 2, 0x12, 0]))
        guard case .txn(let nested)? = try TxnRequest(decoding: writer.bytes).success.first else { throw WireError.truncated }
        #expect(nested.success.count == Self.count)
    }

    @Test("an entry that is a transaction again and again")
    func entry() throws {
        guard case .txn(let txn) = try InternalRaftRequest(decoding: repeated([0x32, 2, 0x12, 0])).body else { throw WireError.truncated }
        #expect(txn.success.count == Self.count)
    }

    @Test("a watch that is created again and again, with further filters")
    func watch() throws {
        guard case .create(let create) = try WatchRequest(decoding: repeated([0x0a, 6, 0x2a, 4, 0, 1, 0, 1])) else {
            throw WireError.truncated
        }
        #expect(create.filters.count == 4 * Self.count)
    }
}
