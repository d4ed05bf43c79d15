import EtcdBase
import EtcdMessages
import Testing

@Suite("Counting the fields of a message")
struct FieldCountTests {
    /// Twelve fields: three for the comparison, four for the first put, and five for the nested one.
    private static let txn = TxnRequest(
        compare: [Compare(result: .equal, target: .version, key: "a long key", targetUnion: .version(1))],
        success: [.put(PutRequest(key: "a", value: "a long value"))],
        failure: [.txn(TxnRequest(success: [.put(PutRequest(key: "b"))]))])

    @Test("the fields of nested messages count")
    func nested() {
        #expect(FieldCount.exceeds(11, in: Self.txn.encoded(), .txn))
        #expect(!FieldCount.exceeds(12, in: Self.txn.encoded(), .txn))
        let entry = InternalRaftRequest(body: .txn(Self.txn)).encoded()
        #expect(FieldCount.exceeds(12, in: entry, .entry))
        #expect(!FieldCount.exceeds(13, in: entry, .entry))
    }

    @Test("a value is one field, whatever it contains")
    func value() {
        let put = PutRequest(key: "k", value: Self.txn.encoded())
        #expect(!FieldCount.exceeds(4, in: TxnRequest(success: [.put(put)]).encoded(), .txn))
    }

    @Test("a group or a mistake may hide any number of fields", arguments: [[0x0b, 0x0c], [0x0a]] as [[UInt8]])
    func hidden(end: [UInt8]) {
        #expect(FieldCount.exceeds(20, in: Bytes(Self.txn.encoded().array + end), .txn))
    }
}
