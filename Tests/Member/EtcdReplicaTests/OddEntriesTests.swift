// Entries that only members of Go etcd propose. `test_differential_encodings.py` lets real ones judge.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Odd entries")
struct OddEntriesTests {
    private func field(_ number: Int, _ content: [UInt8]) -> [UInt8] {
        func varint(_ value: Int) -> [UInt8] { value < 0x80 ? [UInt8(value)] : [UInt8(value & 0x7f | 0x80)] + varint(value >> 7) }
        return varint(number << 3 | 2) + varint(content.count) + content
    }

    private func nested(_ innermost: [UInt8], levels: Int) -> Bytes {
        Bytes((0..<levels).reduce(innermost) { txn, _ in field(2, field(4, txn)) })
    }

    @Test("a permission and the options of a user may have known fields of another type")
    func otherWireType() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        _ = try member.request(.authRoleAdd, Bytes(field(1, [0xe9])))
        _ = try member.request(.authRoleGrantPermission, Bytes(field(1, [0xe9]) + field(2, field(2, [7]) + field(1, [1]) + [0x18, 1])))
        let permissions = member.replica?.apply.state.auth.role([0xe9])?.permissions
        #expect(permissions == [Permission(kind: .read, range: KeyRange(key: [7]))])
        // Go etcd stores the options as it gets them.
        #expect(try User(decoding: Bytes(field(4, [0x08, 1] + field(1, [])))).hasNoPassword == true)
    }

    @Test("transactions of any depth are applied")
    func depth() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        for levels in [147, 148, 149, 150, 298, 498, 20_000] {
            let key = Bytes("k\(levels)")
            let txn = TxnRequest(compare: [Compare(result: .greater, key: key)], failure: [.put(PutRequest(key: key, value: "v"))])
            let entry = InternalRaftRequest.encode(header: nil, kind: .txn, request: nested(txn.encoded().array, levels: levels))
            #expect(try InternalRaftRequest(decoding: entry).encoded() == entry)
            _ = try member.request(.txn, nested(txn.encoded().array, levels: levels))
            #expect(try member.value(key) == "v")
        }
    }

    @Test("the deepest put needs a permission and space, too")
    func deepChecks() throws {
        let put = nested(TxnRequest(success: [.put(PutRequest(key: "k"))]).encoded().array, levels: 400)
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        member.replica?.apply.state.auth = AuthStore(isEnabled: true, revision: 2, users: [User(name: "u")], roles: [])
        #expect(try member.request(.txn, put, user: "u", authRevision: 2) == .failure(.permissionDenied))
        _ = try member.request(.alarm, AlarmRequest(action: .activate, memberID: 1, alarm: .noSpace).encoded())
        #expect(try member.request(.txn, put) == .failure(.noSpace))
    }

    @Test("no malformed request is skipped in silence")
    func skipped() throws {
        let truncated: [UInt8] = [0x0a, 5]
        for (kind, request) in [(RaftRequestKind.put, Bytes(truncated)), (.txn, nested(truncated, levels: 400))] {
            let member = try SimulatedMember(SimulatedDisk(seed: 1))
            _ = member.propose(kind, request)
            try member.settle()
            let applied = member.replica?.apply.appliedIndex
            #expect(member.events.contains { if case .malformedEntry(let index, _) = $0 { index == applied } else { false } })
        }
    }
}
