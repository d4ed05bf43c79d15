// Tests the reads for the responses to write requests. The thread that applies entries leaves large ones to another thread.
// Members that do not respond to the client make none.

import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Reads for the responses to writes")
struct ResponseReadsTests {
    private static func filled(keys: Int) throws -> SimulatedMember {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        for begin in stride(from: 0, to: keys, by: 100) {
            let puts = (begin..<min(keys, begin + 100)).map { RequestOp.put(PutRequest(key: Bytes("k\(10_000 + $0)"), value: "v")) }
            let outcome = try #require(try member.request(.txn, TxnRequest(success: puts).encoded()))
            _ = try outcome.get()
        }
        return member
    }

    /// Returns the response, and whether it was complete when the entry was applied.
    private func respond(
        _ member: SimulatedMember, _ kind: RaftRequestKind, _ request: Bytes
    ) throws -> (body: Bytes, isWhole: Bool) {
        let outcome = try #require(try member.request(kind, request))
        let reply = try outcome.get()
        guard let unfinished = member.unfinished else { return (reply.body, true) }
        #expect(reply.body.isEmpty)
        return (try unfinished.finish(revision: 0, head: nil), false)
    }

    @Test("each read returns the state at its position in the transaction, even if it is made later", arguments: [30, 3000])
    func positions(keys: Int) throws {
        let member = try Self.filled(keys: keys)
        let all = RangeRequest(key: "k", rangeEnd: "l")
        let count = RangeRequest(key: "k", rangeEnd: "l", countOnly: true)
        let nested = TxnRequest(success: [.put(PutRequest(key: "k3", value: "2")), .range(all)])
        let request = TxnRequest(success: [
            .range(all), .put(PutRequest(key: "k10000", value: "new", prevKV: true)), .txn(nested), .range(all),
            .deleteRange(DeleteRangeRequest(key: "k10001", rangeEnd: "l", prevKV: true)), .range(all), .range(count),
        ])
        let (body, isWhole) = try respond(member, .txn, request.encoded())
        #expect(isWhole == (keys == 30))
        // Later changes are not visible.
        _ = try member.request(.deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded())
        let response = try TxnResponse(decoding: body)
        func pairs(_ index: Int, in response: TxnResponse) throws -> [KeyValue] {
            guard case .range(let range) = response.responses[index] else { return [] }
            #expect(range.header != nil)
            return try range.decodedKVs()
        }
        #expect(response.responses.count == 7)
        #expect(try pairs(0, in: response).map(\.value) == Array(repeating: "v", count: keys))
        guard case .put(let put) = response.responses[1], case .txn(let inner) = response.responses[2],
            case .deleteRange(let delete) = response.responses[4]
        else { throw EtcdError.unknownMethod }
        #expect(try KeyValue(decoding: try #require(put.prevKV)).value == "v")
        #expect(try pairs(1, in: inner).count == keys + 1 && pairs(1, in: inner)[0].value == "new")
        #expect(try pairs(3, in: response).count == keys + 1)
        #expect(delete.deleted == Int64(keys) && delete.prevKVs.count == keys)
        #expect(try pairs(5, in: response).map(\.key) == ["k10000"])
    }

    @Test("a large delete returns the removed pairs, and members that do not respond to the client make no reads")
    func deletes() throws {
        let member = try Self.filled(keys: 2000)
        let request = DeleteRangeRequest(key: "k", rangeEnd: "l", prevKV: true)
        let (body, isWhole) = try respond(member, .deleteRange, request.encoded())
        let response = try DeleteRangeResponse(decoding: body)
        #expect(!isWhole && response.deleted == 2000 && response.prevKVs.count == 2000)

        let entry = InternalRaftRequest(
            header: RequestHeader(id: 7),
            body: .txn(
                TxnRequest(success: [
                    .put(PutRequest(key: "a", value: "b")), .range(RangeRequest(key: "a")),
                ]))
        ).encoded()
        let index = member.replica?.apply.appliedIndex ?? 0
        let applied = try member.replica?.apply.state.apply(
            Entry(term: 9, index: index + 1, data: entry), respondingTo: 1, now: member.clock)
        let outcome = try #require(applied?.reply?.outcome)
        let reply = try outcome.get()
        guard case .range(let range) = try TxnResponse(decoding: reply.body).responses[1] else { throw EtcdError.unknownMethod }
        #expect(range.kvs.isEmpty && range.header?.revision == reply.revision)
    }
}
