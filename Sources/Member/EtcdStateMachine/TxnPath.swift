// The reads that a transaction makes before it writes: they decide which branches it takes, and whether its ranges can be read.

import EtcdBase
import EtcdMVCC
import EtcdMessages

/// Chooses the branches of a transaction and of its nested transactions.
struct TxnPath: Sendable {
    /// For each transaction, whether its comparisons succeed. The outer transaction comes first, and then the nested ones on the
    /// chosen branches, depth first.
    private(set) var branches: [Bool] = []
    /// The transactions whose branch is not chosen yet, as a stack: the last one is next.
    private var waiting: [TxnRequest]
    /// How many comparisons of the next transaction have succeeded.
    private var succeeded = 0
    /// How many comparisons were made.
    private(set) var comparisons = 0
    /// The current comparison, if it has not looked at all its keys yet.
    private var scan: CompareScan?

    init(_ request: TxnRequest) {
        waiting = [request]
    }

    /// Continues the comparisons until all branches are chosen or `cost` is used up.
    /// - Returns: whether all branches are chosen. After the error `notInMemory`, another call continues with the same comparison.
    mutating func advance(on view: StoreView, _ cost: inout ReadCost) throws(RequestFailure) -> Bool {
        while let request = waiting.last {
            guard let holds = try holds(request.compare, on: view, &cost) else { return false }
            branches.append(holds)
            waiting.removeLast()
            succeeded = 0
            for case .txn(let nested) in (holds ? request.success : request.failure).reversed() { waiting.append(nested.expanded) }
        }
        return true
    }

    /// - Returns: whether all comparisons succeed; nil if `cost` is used up.
    private mutating func holds(_ compares: [Compare], on view: StoreView, _ cost: inout ReadCost) throws(RequestFailure) -> Bool? {
        while succeeded < compares.count {
            if cost.isExceeded { return nil }
            var scan = scan ?? CompareScan(compares[succeeded])
            self.scan = nil
            do throws(MVCCError) {
                let holds = try view.holds(&scan, cost: &cost)
                comparisons += 1
                if !holds { return false }
            } catch {
                self.scan = scan
                guard error == .costExceeded else { throw RequestFailure(error) }
                return nil
            }
            succeeded += 1
        }
        return true
    }
}

extension StoreView {
    /// Checks that a range inside a transaction can be read, before anything is written. Unlike in a separate range request, a
    /// negative revision counts as compacted, except -1 in a store without compactions. All members must decide alike.
    func checkWithinTxn(_ request: RangeRequest) throws(MVCCError) {
        if request.revision == 0 { return }
        if request.revision > currentRevision { throw .futureRevision }
        if request.revision < compactRevision { throw .compacted }
    }
}
