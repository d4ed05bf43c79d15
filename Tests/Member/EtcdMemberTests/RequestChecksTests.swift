import EtcdBase
import EtcdMember
import EtcdMessages
import Testing

@Suite("Request checks")
struct RequestChecksTests {
    private func put(_ key: Bytes) -> RequestOp { .put(PutRequest(key: key)) }
    private func delete(_ key: Bytes, _ end: Bytes = Bytes()) -> RequestOp {
        .deleteRange(DeleteRangeRequest(key: key, rangeEnd: end))
    }

    private func outcome(_ success: [RequestOp], _ failure: [RequestOp] = [], max: Int = 128) -> EtcdError? {
        do throws(EtcdError) {
            let request = TxnRequest(success: success, failure: failure)
            try RequestChecks.check(request, operationsMax: max)
            try WriteOverlap.check(request)
            return nil
        } catch {
            return error
        }
    }

    @Test("a key may be written only once on each path through a transaction")
    func duplicates() {
        #expect(outcome([put("a"), put("a")]) == .duplicateKey)
        #expect(outcome([put("a")], [put("a")]) == nil)
        #expect(outcome([put("b"), delete("a", "c")]) == .duplicateKey)
        #expect(outcome([delete("a", "c"), delete("b")]) == nil)
        #expect(outcome([put("c"), delete("a", "c")]) == nil)
        let nested = RequestOp.txn(TxnRequest(success: [put("a")], failure: [put("a"), put("b")]))
        #expect(outcome([nested]) == nil)
        #expect(outcome([nested, put("b")]) == .duplicateKey)
        #expect(outcome([nested, nested]) == .duplicateKey)
        #expect(outcome([nested, delete("a")]) == .duplicateKey)
    }

    @Test("a put cannot keep the value of a key that may have been deleted before, because Go etcd's members would stop")
    func keptKeys() {
        func isRefused(_ operations: [RequestOp]) -> Bool {
            do throws(EtcdError) { try RequestChecks.checkKeptKeys(TxnRequest(success: operations)) } catch {
                return error == .keyNotFound
            }
            return false
        }
        let keep = RequestOp.put(PutRequest(key: "b", ignoreValue: true))
        let deleteAll = delete("a", [0])
        #expect(isRefused([deleteAll, keep]) && !isRefused([keep, deleteAll]) && !isRefused([delete("c", [0]), keep]))
        #expect(!isRefused([deleteAll, put("b")]))
        #expect(outcome([deleteAll, keep]) == .keyNotFound)
        #expect(isRefused([.txn(TxnRequest(failure: [deleteAll])), keep]))
        #expect(!isRefused([.txn(TxnRequest(success: [deleteAll], failure: [keep]))]))
    }

    /// This would compare terabytes, which takes minutes.
    @Test("a long deleted key is not compared again for each nested transaction", .timeLimit(.minutes(1)))
    func longDeletedKey() throws {
        let delete = RequestOp.deleteRange(DeleteRangeRequest(key: Bytes([UInt8](repeating: 97, count: 16 << 20)), rangeEnd: [0]))
        try RequestChecks.checkKeptKeys(TxnRequest(success: [delete] + Array(repeating: .txn(TxnRequest()), count: 200_000)))
    }

    @Test("operations are counted per list, and nested transactions share the rest of the limit")
    func counts() {
        #expect(outcome([put("a"), put("b")], max: 2) == nil)
        #expect(outcome([put("a"), put("b"), put("c")], max: 2) == .tooManyOps)
        let nested = RequestOp.txn(TxnRequest(success: [put("a")]))
        #expect(outcome([nested], max: 1) == .tooManyOps)
        #expect(outcome([nested], max: 2) == nil)
        #expect(outcome([.none]) == .keyNotFound)
    }

    @Test("single requests")
    func single() {
        #expect(throws: EtcdError.emptyKey) { try RequestChecks.check(RangeRequest()) }
        #expect(throws: EtcdError.valueProvided) {
            try RequestChecks.check(PutRequest(key: "a", value: "v", ignoreValue: true))
        }
        #expect(throws: EtcdError.leaseProvided) {
            try RequestChecks.check(PutRequest(key: "a", lease: 1, ignoreLease: true))
        }
        #expect(throws: EtcdError.invalidSortOption) {
            try RequestChecks.check(RangeRequest(key: "a", sortOrder: SortOrder(rawValue: 9)))
        }
        #expect(throws: EtcdError.rangeStreamSort) {
            try RequestChecks.checkStream(RangeRequest(key: "a", sortOrder: .descend))
        }
    }
}
