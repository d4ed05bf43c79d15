// Checks that need only the request itself, and no data of the store. etcd makes the same checks in the same order.

import EtcdBase
import EtcdMVCC
package import EtcdMessages

package enum RequestChecks {
    package static func check(_ request: RangeRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
        if !request.sortOrder.isKnown || !request.sortTarget.isKnown { throw .invalidSortOption }
    }

    package static func checkStream(_ request: RangeRequest) throws(EtcdError) {
        try check(request)
        let isDefaultOrder =
            request.sortOrder == .none || (request.sortTarget == .key && request.sortOrder == .ascend)
        if !isDefaultOrder { throw .rangeStreamSort }
        if request.hasRevisionFilter { throw .rangeStreamFilter }
    }

    package static func check(_ request: PutRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
        if request.ignoreValue && !request.value.isEmpty { throw .valueProvided }
        if request.ignoreLease && request.lease != 0 { throw .leaseProvided }
    }

    package static func check(_ request: DeleteRangeRequest) throws(EtcdError) {
        if request.key.isEmpty { throw .emptyKey }
    }

    /// Checks each operation on its own. `WriteOverlap` finds operations that write the same key.
    /// - Parameter operationsMax: `--max-txn-ops`. For a nested transaction, this limit is reduced by the sizes of the transactions
    ///   around it.
    package static func check(_ request: TxnRequest, operationsMax: Int) throws(EtcdError) {
        try checkOperations(request, operationsMax: operationsMax)
    }

    /// Refuses a put that keeps the value or the lease of its key, if an operation before it may have deleted this key. Go etcd accepts
    /// such a transaction, and then each of its members stops when it applies the entry, and again after each start.
    ///
    /// Only deletes of all keys from a certain one on are considered: `WriteOverlap` refuses other deletes of a key that is put.
    package static func checkKeptKeys(_ request: TxnRequest) throws(EtcdError) { _ = try checkKeptKeys(request, deletedFrom: nil) }

    /// - Parameter deletedFrom: the first key from which on all keys may have been deleted before.
    /// - Returns: the same for the deletes of this transaction alone. If the result included `deletedFrom`, each nested transaction would
    ///   compare that key again, and it may have a megabyte.
    private static func checkKeptKeys(_ request: TxnRequest, deletedFrom: Bytes?) throws(EtcdError) -> Bytes? {
        var first: Bytes?
        for branch in [request.success, request.failure] {
            var deletedFrom = deletedFrom
            for operation in branch {
                var deleted: Bytes?
                switch operation {
                case .deleteRange(let delete) where KeyRange(key: delete.key, end: delete.rangeEnd).isUnbounded: deleted = delete.key
                case .put(let put) where put.ignoreValue || put.ignoreLease:
                    if let deletedFrom, deletedFrom <= put.key { throw .keyNotFound }
                case .txn(let nested): deleted = try checkKeptKeys(nested, deletedFrom: deletedFrom)
                default: break
                }
                guard let deleted else { continue }
                deletedFrom = min(deletedFrom ?? deleted, deleted)
                first = min(first ?? deleted, deleted)
            }
        }
        return first
    }

    private static func checkOperations(_ request: TxnRequest, operationsMax: Int) throws(EtcdError) {
        let count = max(request.compare.count, request.success.count, request.failure.count)
        if count > operationsMax { throw .tooManyOps }
        for compare in request.compare where compare.key.isEmpty { throw .emptyKey }
        for operation in request.success { try check(operation, operationsMax: operationsMax - count) }
        for operation in request.failure { try check(operation, operationsMax: operationsMax - count) }
    }

    private static func check(_ operation: RequestOp, operationsMax: Int) throws(EtcdError) {
        switch operation {
        case .range(let request): try check(request)
        case .put(let request): try check(request)
        case .deleteRange(let request): try check(request)
        case .txn(let request): try checkOperations(request, operationsMax: operationsMax)
        case .none: throw .keyNotFound
        }
    }
}
