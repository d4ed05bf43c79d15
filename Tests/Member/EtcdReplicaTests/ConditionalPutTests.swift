// The short way for a comparison and a put, compared with the way of all other transactions.
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Transactions that compare a key and put it")
struct ConditionalPutTests {
    private var random = SeededRandom(seed: 1)

    private mutating func pick<Value>(_ values: Value...) -> Value { values[Int.random(in: values.indices, using: &random)] }

    private mutating func txn(at revision: Int64) -> TxnRequest {
        let key: Bytes = pick("a", "b", Bytes("new \(revision)"))
        let number = pick(0, 1, 7, revision - 1, revision)
        let (target, union): (CompareTarget, Compare.TargetUnion) = pick(
            (.mod, .modRevision(number)), (.create, .createRevision(number)), (.version, .version(number)), (.lease, .lease(number)),
            (.value, .value("v")), (.mod, .version(number)))
        let compare = Compare(
            result: pick(.equal, .notEqual, .less, .greater), target: target, key: pick(key, key, key, "a"), targetUnion: union,
            rangeEnd: pick("", "", "", "z"))
        let put = PutRequest(key: key, value: pick("v", "w"), lease: pick(0, 0, 0, 7, 7, 8), prevKV: pick(false, false, false, true))
        let failure: RequestOp = pick(.range(RangeRequest(key: key)), .deleteRange(DeleteRangeRequest(key: key)))
        return TxnRequest(compare: [compare], success: [.put(put)], failure: [failure])
    }

    @Test("the responses, rows and leases are those of the same transaction with its comparison twice")
    mutating func equality() throws {
        let (short, long) = (try SimulatedMember(SimulatedDisk(seed: 1)), try SimulatedMember(SimulatedDisk(seed: 1)))
        for member in [short, long] { _ = try member.request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 7).encoded()) }
        for _ in 0..<400 {
            var txn = txn(at: short.revision)
            let reply = try short.request(.txn, txn.encoded())
            txn.compare += txn.compare
            try #require(try long.request(.txn, txn.encoded()) == reply, "\(txn)")
            let attached = [short, long].map { $0.replica?.apply.state.lessor.keys(of: 7).sorted() }
            try #require(attached[0] == attached[1], "\(txn)")
        }
        #expect(short.revision > 128, "revisions of two bytes occur")
        #expect(short.changes.flatMap(\.changes).map(\.row) == long.changes.flatMap(\.changes).map(\.row))
    }
}
