// The keys that writes on their way through the log will attach to leases. Without them, a crowd of writes would all be judged by the
// same state, and could carry a lease far beyond what the member can delete at once.

import EtcdBase
import EtcdLease
import EtcdMessages

struct ProposedLeaseKeys: Sendable {
    private(set) var sizes: [LeaseID: LeaseSize] = [:]
    private var total: LeaseSize = LeaseSize()

    init() {}

    /// Both branches of a transaction count, and so do keys that exist.
    init(_ operation: RequestOp) { add(operation) }

    /// About what the keys will take in the key index and in their leases.
    var memoryBytes: Int { 265 * total.keys + 9 * total.keyBytes / 4 }

    private mutating func add(_ operation: RequestOp) {
        switch operation {
        case .put(let put) where put.lease != 0: add(LeaseSize(keys: 1, keyBytes: put.key.count), to: put.lease, times: 1)
        case .txn(let txn): for branch in [txn.success, txn.failure] { for operation in branch { add(operation) } }
        case .put, .range, .deleteRange, .none: break
        }
    }

    /// - Parameter times: -1 takes the keys away.
    mutating func add(_ other: ProposedLeaseKeys, times: Int) {
        for (lease, size) in other.sizes { add(size, to: lease, times: times) }
    }

    private mutating func add(_ size: LeaseSize, to lease: LeaseID, times: Int) {
        let sum: LeaseSize = sizes[lease, default: LeaseSize()].adding(size, times: times)
        sizes[lease] = sum.keys == 0 ? nil : sum
        total = total.adding(size, times: times)
    }
}
