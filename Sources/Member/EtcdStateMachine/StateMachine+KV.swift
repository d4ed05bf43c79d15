// Puts and the quota. Deletes and transactions are in files of their own.

import EtcdBackend
import EtcdBase
import EtcdLease
import EtcdMVCC
package import EtcdMessages
import EtcdWireFormat

extension StateMachine {
    /// - Returns: nil if the entry waits for a job.
    mutating func applyPut(_ request: PutRequest, wantsReply: Bool) throws(RequestFailure) -> Reply? {
        if needsJob(request), mayRequestJob {
            self.request(.loadRows([request.key], view))
            return nil
        }
        let hadCapacity = hasCapacity(for: Quota.cost(request))
        try check(request)
        var reads = ResponseReads(isWanted: wantsReply)
        store.begin()
        let response: PutResponse
        do throws(RequestFailure) {
            response = try put(request, &reads)
        } catch {
            _ = store.end()
            throw error
        }
        endTransaction()
        operations.add(ranges: request.previousReads, puts: 1)
        try recordQuota(hadCapacity)
        let unfinished = reads.unfinished(.put(response))
        progress.response = unfinished
        return Reply(revision: store.currentRevision, body: unfinished == nil ? response.encoded() : Bytes())
    }

    /// Checks that the lease exists, and that the key exists if its value or lease is to be kept.
    func check(_ request: PutRequest) throws(RequestFailure) {
        if request.lease != 0, !lessor.contains(request.lease) { throw .response(.leaseNotFound) }
        if request.ignoreValue || request.ignoreLease, !view.contains(request.key) { throw .response(.keyNotFound) }
    }

    /// Stores a pair. Call this within a transaction of the store.
    mutating func put(_ request: PutRequest, _ reads: inout ResponseReads) throws(RequestFailure) -> PutResponse {
        var response = PutResponse()
        if request.prevKV { response.prevKV = try reads.run(RangeRequest(key: request.key), on: view)?.kvs.first }
        var value = request.value
        var lease = request.lease
        if request.ignoreValue || request.ignoreLease {
            let previous = try mapStoreError { () throws(MVCCError) in try view.pair(request.key) }
            guard let previous, let pair = try? KeyValue(decoding: previous) else { throw .response(.keyNotFound) }
            if request.ignoreValue { value = pair.value }
            if request.ignoreLease { lease = pair.lease }
        }
        store.put(request.key, value: value, lease: lease, to: &backend)
        if lessor.lease(of: request.key) != (lease == 0 ? nil : lease) {
            let key = request.key.detached()
            lessor.detach(key)
            if lease != 0 {
                lessor.attach(key, to: lease)
                recordAttachment(to: lease)
            }
        }
        return response
    }

    // MARK: Quota

    func hasCapacity(for cost: UInt64) -> Bool {
        limits.quotaBytes == 0 || databaseSizeBytes + cost < limits.quotaBytes || cost == 0
    }

    /// As in etcd, a request that exceeds the quota is still carried out. But its client gets the no-space error, and the alarm is
    /// raised.
    func recordQuotaError(_ hadCapacity: Bool) -> EtcdError? { hadCapacity ? nil : .noSpace }

    mutating func recordQuota(_ hadCapacity: Bool) throws(RequestFailure) {
        guard let error = recordQuotaError(hadCapacity) else { return }
        events.append(.quotaExceeded)
        throw .response(error)
    }
}

/// The bytes that a request may add to the database, as etcd estimates them.
package enum Quota {
    package static let pairOverhead: UInt64 = 256
    package static let leaseCost: UInt64 = 64

    package static func cost(_ request: PutRequest) -> UInt64 {
        pairOverhead + UInt64(request.key.count + request.value.count)
    }

    /// The cost of the puts in the more expensive branch, including those of nested transactions.
    package static func cost(_ request: TxnRequest) -> UInt64 {
        func sum(_ operations: [RequestOp]) -> UInt64 {
            operations.reduce(0) { total, operation in
                switch operation {
                case .put(let put): total + cost(put)
                case .txn(let nested): total + (nested.isDeferred ? costOfBothBranches(nested) : cost(nested))
                case .range, .deleteRange, .none: total
                }
            }
        }
        return max(sum(request.success), sum(request.failure))
    }

    /// An upper bound that needs no recursion. It is 0 exactly if the cost is, which is all that members must agree on.
    private static func costOfBothBranches(_ request: TxnRequest) -> UInt64 {
        var total: UInt64 = 0
        for txn in request.withNested {
            for case .put(let put) in txn.success + txn.failure { total += cost(put) }
        }
        return total
    }
}
