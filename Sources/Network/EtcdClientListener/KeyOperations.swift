// The keys that calls have read or changed, for counts by prefix.

import EtcdBase
import EtcdMessages
import EtcdWireFormat

package enum KeyOperation: Int, Sendable, CaseIterable {
    case put, delete, read

    package var name: String {
        switch self {
        case .put: "put"
        case .delete: "delete"
        case .read: "read"
        }
    }
}

extension KeyOperation {
    /// Calls `body` for each operation of a successful call on a key or a range, with the key or the first key of the range.
    /// Transactions inside a transaction are left out.
    /// - Parameter response: only needed for transactions.
    static func forEach(of rpc: RPC, _ request: Bytes, _ response: Bytes, _ body: (KeyOperation, Bytes) -> Void) {
        switch rpc {
        case .put: if let key = key(of: request) { body(.put, key) }
        case .deleteRange: if let key = key(of: request) { body(.delete, key) }
        case .range, .rangeStream: if let key = key(of: request) { body(.read, key) }
        case .txn:
            // A malformed transaction would not have succeeded.
            try? forEach(inBranch: hasSucceeded(response) ? 2 : 3, of: request, body)
        default: break
        }
    }

    /// Reads only the keys, because decoding nested transactions may take long.
    /// - Parameter branch: the number of the branch's field.
    private static func forEach(inBranch branch: Int, of txn: Bytes, _ body: (KeyOperation, Bytes) -> Void) throws(WireError) {
        var reader = WireReader(txn)
        while let field = try reader.next() {
            guard field.number == branch, field.type == .lengthDelimited else {
                try reader.skip(field)
                continue
            }
            if let (operation, key) = try operation(in: reader.bytes(field)) { body(operation, key) }
        }
    }

    /// The operation and the key of an encoded `RequestOp`; nil for a transaction. As in protobuf, the last kind of operation counts, and
    /// fields of the same kind are merged. A client could otherwise hide what it does.
    private static func operation(in requestOp: Bytes) throws(WireError) -> (KeyOperation, Bytes)? {
        // By the numbers of the fields, beginning with 1.
        let kinds: [KeyOperation?] = [.read, .put, .delete, nil]
        var (kind, lastKey): (KeyOperation?, Bytes?)
        var reader = WireReader(requestOp)
        while let field = try reader.next() {
            guard field.number <= kinds.count, field.type == .lengthDelimited else {
                try reader.skip(field)
                continue
            }
            if kind != kinds[field.number - 1] { (kind, lastKey) = (kinds[field.number - 1], nil) }
            let request = try reader.bytes(field)
            if kind != nil { lastKey = key(of: request) ?? lastKey }
        }
        guard let kind, let lastKey else { return nil }
        return (kind, lastKey)
    }

    /// The key is field 1 of all these requests. If it is repeated, the last one counts, as in protobuf.
    private static func key(of request: Bytes) -> Bytes? {
        var key: Bytes?
        var reader = WireReader(request)
        do throws(WireError) {
            while let field = try reader.next() {
                if field.number == 1, field.type == .lengthDelimited { key = try reader.bytes(field) } else { try reader.skip(field) }
            }
        } catch {}
        return key
    }

    /// Whether all compares of the transaction were true.
    private static func hasSucceeded(_ response: Bytes) -> Bool {
        var reader = WireReader(response)
        do throws(WireError) {
            while let field = try reader.next(), field.number <= 2 {
                if field.number == 2 { return try reader.bool(field) }
                try reader.skip(field)
            }
        } catch {}
        return false
    }
}

/// Counts the operations on keys with the prefixes of `--prefix-metrics`. Confined to an event loop.
final class PrefixMeter {
    private let prefixes: [Bytes]
    /// One row for each prefix, with a column for each operation.
    private var numbers: [UInt64]

    init(_ prefixes: [String]) {
        self.prefixes = prefixes.map { Bytes($0) }
        numbers = Array(repeating: 0, count: prefixes.count * KeyOperation.allCases.count)
    }

    func count(_ operation: KeyOperation, _ key: Bytes) {
        for index in prefixes.indices where key.prefix(prefixes[index].count) == prefixes[index] {
            numbers[index * KeyOperation.allCases.count + operation.rawValue] += 1
        }
    }

    var counts: PrefixCounts { PrefixCounts(numbers: numbers) }
}

/// The number of operations on the keys with each prefix, in the order of `--prefix-metrics`.
package struct PrefixCounts: Sendable {
    fileprivate var numbers: [UInt64]

    init(numbers: [UInt64] = []) { self.numbers = numbers }

    package func count(_ operation: KeyOperation, prefix: Int) -> UInt64 {
        numbers[prefix * KeyOperation.allCases.count + operation.rawValue]
    }

    package mutating func add(_ other: PrefixCounts) {
        for index in numbers.indices { numbers[index] += other.numbers[index] }
    }
}
