// Rejects transactions that write a key twice on one path through their branches, with two puts or with a put and a delete.
//
// etcd visits the deletes of a list first, then its nested transactions, then its puts. It compares each put with the writes
// that it has visited before on the same path. The two branches of a transaction exclude each other.
//
// This type visits the operations in the same order and records their writes by key. It visits the branch with fewer writes
// first, removes its writes from the record while it visits the other one, and then adds them again. So each of n writes is
// removed at most log n times, and the whole check costs n log² n, however the transactions are nested.

import EtcdBase
package import EtcdMessages

package struct WriteOverlap {
    /// The size of a nested transaction: for each branch, the number of writes and of transactions in it.
    private struct Shape {
        var writes = (success: 0, failure: 0)
        var transactions = (success: 0, failure: 0)
    }

    private enum Write {
        /// A put, with the position of its key in `keys`.
        case put(Int)
        /// A delete, with the positions of its range's keys in `keys`.
        case delete(Range<Int>)
    }

    private var shapes: [Shape] = []
    /// The keys of all puts, sorted.
    private var keys: [Bytes] = []
    /// All writes visited so far. `isPut` and `deletes` record only those with which the next put is compared.
    private var visited: [Write] = []
    private var isPut: [Bool] = []
    private var deletes = CoverCounts(count: 0)

    /// Throws `duplicateKey` if the transaction writes a key twice, and the error of `RequestChecks.checkKeptKeys`.
    package static func check(_ request: TxnRequest) throws(EtcdError) {
        var overlap = WriteOverlap()
        let operations = [RequestOp.txn(request)]
        // A single write cannot overlap with another one, or follow a delete.
        guard overlap.measure(operations) > 1 else { return }
        overlap.keys.sort()
        overlap.isPut = Array(repeating: false, count: overlap.keys.count)
        overlap.deletes = CoverCounts(count: overlap.keys.count)
        var next = 0
        try overlap.visit(operations, &next)
        try RequestChecks.checkKeptKeys(request)
    }

    /// Collects the keys of the puts and the sizes of nested transactions.
    /// - Returns: the number of writes.
    private mutating func measure(_ operations: [RequestOp]) -> Int {
        var writes = 0
        for operation in operations {
            switch operation {
            case .put(let put):
                keys.append(put.key)
                writes += 1
            case .deleteRange: writes += 1
            case .txn(let nested):
                let number = shapes.count
                var shape = Shape()
                shapes.append(shape)
                shape.writes.success = measure(nested.success)
                shape.transactions.success = shapes.count - number - 1
                shape.writes.failure = measure(nested.failure)
                shape.transactions.failure = shapes.count - number - 1 - shape.transactions.success
                shapes[number] = shape
                writes += shape.writes.success + shape.writes.failure
            case .range, .none: break
            }
        }
        return writes
    }

    /// Visits the operations of a list, and compares its puts with the writes before them.
    /// - Parameter next: the index in `shapes` of the next nested transaction.
    private mutating func visit(_ operations: [RequestOp], _ next: inout Int) throws(EtcdError) {
        for case .deleteRange(let delete) in operations { add(.delete(positions(delete))) }
        for case .txn(let nested) in operations {
            let shape = shapes[next]
            var (success, failure) = (next + 1, next + 1 + shape.transactions.success)
            next = failure + shape.transactions.failure
            let begin = visited.count
            let successIsSmaller = shape.writes.success <= shape.writes.failure
            if successIsSmaller { try visit(nested.success, &success) } else { try visit(nested.failure, &failure) }
            let smaller = begin..<visited.count
            for index in smaller { record(visited[index], isPresent: false) }
            if successIsSmaller { try visit(nested.failure, &failure) } else { try visit(nested.success, &success) }
            for index in smaller { record(visited[index], isPresent: true) }
        }
        for case .put(let put) in operations {
            let position = position(of: put.key)
            if isPut[position] || deletes.isCovered(position) { throw .duplicateKey }
            add(.put(position))
        }
    }

    private mutating func add(_ write: Write) {
        visited.append(write)
        record(write, isPresent: true)
    }

    private mutating func record(_ write: Write, isPresent: Bool) {
        switch write {
        case .put(let position): isPut[position] = isPresent
        case .delete(let positions): deletes.add(isPresent ? 1 : -1, to: positions)
        }
    }

    /// The position of the first key that is not less than `key`.
    private func position(of key: Bytes) -> Int {
        var (low, high) = (0, keys.count)
        while low < high {
            let middle = (low + high) >> 1
            if keys[middle] < key { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The positions of the keys that are deleted. As in etcd's own check, a range end of one zero byte is an ordinary key here,
    /// and does not mean "no end".
    private func positions(_ delete: DeleteRangeRequest) -> Range<Int> {
        let first = position(of: delete.key)
        let end = delete.rangeEnd.isEmpty ? Bytes(delete.key.array + [0]) : delete.rangeEnd
        return first..<max(first, position(of: end))
    }
}

/// Counts how many ranges cover each position, in a Fenwick tree of the differences between neighbours.
private struct CoverCounts {
    private var sums: [Int32]

    init(count: Int) {
        sums = Array(repeating: 0, count: count + 1)
    }

    mutating func add(_ change: Int32, to positions: Range<Int>) {
        if positions.isEmpty { return }
        add(change, from: positions.lowerBound)
        add(-change, from: positions.upperBound)
    }

    private mutating func add(_ change: Int32, from position: Int) {
        var index = position + 1
        while index < sums.count {
            sums[index] += change
            index += index & -index
        }
    }

    func isCovered(_ position: Int) -> Bool {
        var (index, sum): (Int, Int32) = (position + 1, 0)
        while index > 0 {
            sum += sums[index]
            index -= index & -index
        }
        return sum > 0
    }
}
