// The counts by prefix read keys without decoding requests. They must find the keys that the member uses.

import EtcdBase
import EtcdMessages
import EtcdWireFormat
import Testing

@testable import EtcdClientListener

@Suite("Keys of requests")
struct KeyOperationTests {
    private func operations(_ rpc: RPC, _ request: Bytes, succeeded: Bool = true) -> [String] {
        var found: [String] = []
        let response = TxnResponse(header: ResponseHeader(revision: 3), succeeded: succeeded).encoded()
        KeyOperation.forEach(of: rpc, request, response) { found.append("\($0.name) \($1)") }
        return found
    }

    /// A message with up to four fields of random numbers, in any order and perhaps repeated.
    private func message(_ rng: inout SeededRandom, numbers: [Int], content: (inout SeededRandom) -> Bytes) -> Bytes {
        var writer = WireWriter()
        for _ in 0..<Int.random(in: 0...4, using: &rng) {
            let number = numbers[Int.random(in: numbers.indices, using: &rng)]
            if Int.random(in: 0..<8, using: &rng) == 0 { writer.field(number, true) } else { writer.explicit(number, content(&rng)) }
        }
        return writer.bytes
    }

    private func request(_ rng: inout SeededRandom) -> Bytes {
        message(&rng, numbers: [1, 1, 2, 99]) { Bytes("key-\(Int.random(in: 0..<100, using: &$0))") }
    }

    private func operation(_ rng: inout SeededRandom) -> Bytes {
        let nested = Bytes([4 << 3 | 2, 0])
        let parts = (0..<2).map { _ in message(&rng, numbers: [1, 2, 3, 99], content: request) }
        return Bytes(parts[0].array + (Bool.random(using: &rng) ? nested.array : []) + parts[1].array)
    }

    @Test("of a repeated key, the last one counts, as for the member")
    func repeatedKey() {
        let request = Bytes(PutRequest(key: "shown", value: "v").encoded().array + PutRequest(key: "written").encoded().array)
        #expect(operations(.put, request) == ["put written"])
    }

    @Test("transactions with repeated and unknown fields have the operations that decoding finds")
    func randomTransactions() throws {
        var rng = SeededRandom(seed: 1)
        for _ in 0..<500 {
            let request = message(&rng, numbers: [2, 3, 99], content: operation)
            let txn = try TxnRequest(decoding: request)
            for (succeeded, branch) in [(true, txn.success), (false, txn.failure)] {
                let expected = branch.compactMap { operation -> String? in
                    switch operation {
                    case .range(let range) where !range.key.isEmpty: "read \(range.key)"
                    case .put(let put) where !put.key.isEmpty: "put \(put.key)"
                    case .deleteRange(let delete) where !delete.key.isEmpty: "delete \(delete.key)"
                    default: nil
                    }
                }
                try #require(operations(.txn, request, succeeded: succeeded) == expected, "\(request.array)")
            }
        }
    }
}
