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
    /// - Parameter kept: the key's row before the transaction, if the put keeps a part of it and the caller has read it.
    mutating func put(_ request: PutRequest, _ reads: inout ResponseReads, kept: Bytes? = nil) throws(RequestFailure) -> PutResponse {
        var response = PutResponse()
        if request.prevKV { response.prevKV = try reads.run(RangeRequest(key: request.key), on: view)?.kvs.first }
        var value = request.value
        var lease = request.lease
        if request.ignoreValue || request.ignoreLease {
            let previous: Bytes?
            do throws(MVCCError) {
                previous = try view.pair(request.key)
            } catch {
                // Only rows in the file can fail, so the transaction has not changed this key.
                guard let kept else { throw RequestFailure(error) }
                previous = kept
            }
            guard let previous, let pair = try? KeyValue(decoding: previous) else { throw .response(.keyNotFound) }
            if request.ignoreValue { value = pair.value }
            if request.ignoreLease { lease = pair.lease }
        }
        store.put(request.key, value: value, lease: lease, to: &backend)
        setLease(lease, of: request.key)
        return response
    }

    private mutating func setLease(_ lease: LeaseID, of key: Bytes) {
        if lessor.lease(of: key) == (lease == 0 ? nil : lease) { return }
        let key = key.detached()
        lessor.detach(key)
        if lease == 0 { return }
        lessor.attach(key, to: lease)
        recordAttachment(to: lease)
    }

    /// Applies a transaction that compares a key and then puts it, with one search of the index. Kubernetes writes everything so.
    /// - Returns: nil if the transaction has another form or does not succeed. Nothing is changed then, and `TxnWrite` applies it.
    mutating func applyConditionalPut(_ txn: TxnRequest) -> Reply? {
        guard txn.compare.count == 1, txn.success.count == 1, case .put(let put) = txn.success[0] else { return nil }
        let compare = txn.compare[0]
        guard compare.needsOnlyIndex, compare.rangeEnd.isEmpty, compare.key == put.key, put.previousReads == 0,
            put.lease == 0 || lessor.contains(put.lease)
        else { return nil }
        store.begin()
        let holds = store.put(if: compare, value: put.value, lease: put.lease, to: &backend)
        endTransaction()
        guard holds else { return nil }
        setLease(put.lease, of: put.key)
        operations.add(ranges: 1)
        progress.keys += 1
        return Reply(revision: store.currentRevision, body: Self.responseToConditionalPut(at: store.currentRevision))
    }

    /// A `TxnResponse` that has succeeded, with a `ResponseOp` that has a `PutResponse` with a header.
    private static func responseToConditionalPut(at revision: Int64) -> Bytes {
        let headerBytes = 1 + varintSize(revision)
        var writer = WireWriter(capacity: headerBytes + 8)
        writer.field(2, true)
        writer.header(3, length: headerBytes + 4)
        writer.header(2, length: headerBytes + 2)
        writer.header(1, length: headerBytes)
        writer.field(3, revision)
        return writer.bytes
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
