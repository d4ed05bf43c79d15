// A transaction that only reads: it never enters the log, and any thread can carry it out on a view of the store.

package import EtcdBase
package import EtcdMVCC
package import EtcdMessages
import EtcdWireFormat

package struct TxnResult: Sendable {
    /// The whole response message.
    package let message: Bytes
    package let revision: Int64
    /// The number of pairs that each range found.
    package let pairCounts: [Int]
    /// The number of comparisons and ranges.
    package let reads: Int
}

/// A read-only transaction that runs in parts, so that one client's many large reads do not hold up those of others.
package struct ReadOnlyTxn: Sendable {
    /// The limits of one part. Reads of other clients may run before the next part.
    private static let partKeysMax = 100_000, partBytesMax = 32 << 20
    private static let succeededField = 2, responsesField = 3, rangeField = 1

    private let request: TxnRequest
    private var view: StoreView
    /// Whether the transaction has turned out to cost more than a small read may.
    package private(set) var isLarge: Bool
    /// How many comparisons have succeeded so far.
    private var comparisonsDone = 0
    private var succeeded: Bool?
    /// The encoded responses of the ranges that were read.
    private var responses: [Bytes] = []
    /// The size of `responses`.
    package private(set) var responseBytes = 0
    private var pairCounts: [Int] = []
    /// For the responses and their copy in the message.
    package var allowance: ResponseAllowance = ResponseAllowance()
    /// The least allowance for another attempt, if this one has failed for memory.
    package private(set) var neededBytes: Int?

    package init(_ request: TxnRequest, on view: StoreView, isLarge: Bool = false) {
        self.request = request
        self.view = view
        self.isLarge = isLarge
    }

    /// Whether the transaction has only ranges. As in etcd, one with nested transactions counts as a write.
    package static func isReadOnly(_ request: TxnRequest) -> Bool {
        (request.success + request.failure).allSatisfy { if case .range = $0 { true } else { false } }
    }

    package static func isSerializable(_ request: TxnRequest) -> Bool {
        (request.success + request.failure).allSatisfy { if case .range(let range) = $0 { range.serializable } else { false } }
    }

    private var operations: [RequestOp] { succeeded == true ? request.success : request.failure }
    private var isDone: Bool { succeeded != nil && responses.count == operations.count }

    /// Runs the transaction until it turns out to be large, or until it needs the disk and `waitsForDisk` is false.
    /// - Returns: nil if it is not finished; the next call continues from there.
    package mutating func smallResponse(waitsForDisk: Bool, head: MessageHead) throws(EtcdError) -> TxnResult? {
        var cost = ReadCost.small
        view.waitsForDisk = waitsForDisk
        do throws(MVCCError) {
            while !isDone { try step(&cost) }
        } catch {
            switch error {
            case .costExceeded: isLarge = true
            case .notInMemory: break
            default: throw EtcdError(error)
            }
            return nil
        }
        return finish(head)
    }

    /// Runs the next part. It has at least one operation, even if that operation alone exceeds the limits.
    /// - Returns: nil if there is more to do.
    package mutating func nextPart(head: MessageHead) throws(EtcdError) -> TxnResult? {
        var (keys, bytes) = (0, 0)
        view.waitsForDisk = true
        do throws(MVCCError) {
            while !isDone {
                if keys > Self.partKeysMax || bytes > Self.partBytesMax { return nil }
                var cost = ReadCost(allowance: ResponseAllowance(bytes: allowance.bytes / 2 - responseBytes))
                try step(&cost)
                keys += cost.keys
                bytes += cost.bytes + cost.otherBytes
                if responseBytes > ReadCost.messageBytesMax { throw .costExceeded }
            }
        } catch {
            if case .exceedsMemory(let bytes) = error { neededBytes = 2 * (responseBytes + bytes) }
            throw EtcdError(neededBytes.map { .exceedsMemory(bytes: $0) } ?? error)
        }
        return finish(head)
    }

    /// Runs one comparison or one range.
    private mutating func step(_ cost: inout ReadCost) throws(MVCCError) {
        if succeeded == nil {
            if comparisonsDone < request.compare.count, try view.holds(request.compare[comparisonsDone], cost: &cost) {
                comparisonsDone += 1
                return
            }
            succeeded = comparisonsDone == request.compare.count
            // All ranges must be readable before any is read.
            for case .range(let range) in operations { try view.checkWithinTxn(range) }
        } else if case .range(let range) = operations[responses.count] {
            let response = try view.range(range, head: .revisionOnly, cost: &cost)
            responses.append(response.body)
            responseBytes += response.body.count
            pairCounts.append(response.pairCount)
        }
    }

    private func finish(_ head: MessageHead) -> TxnResult {
        let overhead = 16
        var writer = head.begin(revision: view.currentRevision, capacity: responseBytes + responses.count * overhead + overhead)
        writer.field(Self.succeededField, succeeded == true)
        for response in responses {
            writer.header(Self.responsesField, length: 1 + varintSize(response.count) + response.count)
            writer.explicit(Self.rangeField, response)
        }
        let reads = comparisonsDone + (succeeded == true ? 0 : 1) + pairCounts.count
        return TxnResult(message: writer.bytes, revision: view.currentRevision, pairCounts: pairCounts, reads: reads)
    }
}
