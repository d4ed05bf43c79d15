// The reads that the response to a write needs: ranges in a transaction, and the pairs that puts and deletes replace.
//
// These reads do not change the state. So only the member that responds to the client does them, and only small ones while it
// applies the entry. Another thread does larger reads, and those that need the disk. Each of them sees the store as it was at the
// read's position in the transaction.

package import EtcdBase
package import EtcdMVCC
package import EtcdMessages
import EtcdWireFormat

/// The reads of one request while it is applied.
struct ResponseReads {
    /// Whether this member responds to the request.
    let isWanted: Bool
    private var cost = ReadCost.small
    private var left: [UnfinishedResponse.Read] = []
    /// Whether any of the reads in `left` is large.
    private var isLarge = false
    /// The position of the current operation in the response: one index for each level of nested transactions.
    var position: [Int] = []

    init(isWanted: Bool) {
        self.isWanted = isWanted
    }

    /// - Returns: the response; nil if the read is left for later or not needed.
    mutating func run(_ request: RangeRequest, on view: StoreView) throws(RequestFailure) -> RangeResponse? {
        guard isWanted else { return nil }
        if !cost.isExceeded {
            var present = view
            present.waitsForDisk = false
            do throws(MVCCError) {
                return try present.response(request, cost: &cost)
            } catch {
                // The write must not depend on damage, which other members don't have. The other thread reports it to the client.
                if error != .costExceeded, error != .notInMemory, !error.isDamage { throw RequestFailure(error) }
            }
        }
        if cost.isExceeded { isLarge = true }
        left.append(UnfinishedResponse.Read(position: position, view: view, request: request))
        return nil
    }

    /// The response and the reads that were left for later; nil if another thread has nothing to do.
    /// - Parameter isLong: whether the response has so many operations that another thread should encode it.
    func unfinished(_ response: @autoclosure () -> ResponseOp, isLong: Bool = false) -> UnfinishedResponse? {
        left.isEmpty && !(isLong && isWanted) ? nil : UnfinishedResponse(response(), left, isLarge: isLarge)
    }
}

/// The response to a request that was applied, without the reads that are left to another thread.
package final class UnfinishedResponse: Sendable {
    struct Read {
        let position: [Int]
        let view: StoreView
        let request: RangeRequest
    }

    private let response: ResponseOp
    private let reads: [Read]
    /// Whether any of the reads is large. If not, they only have to wait for the disk.
    package let isLarge: Bool
    /// Whether any reads are left. If not, the response only has to be encoded.
    package var hasReads: Bool { !reads.isEmpty }

    init(_ response: ResponseOp, _ reads: [Read], isLarge: Bool) {
        self.response = response
        self.reads = reads
        self.isLarge = isLarge
    }

    /// Does the reads and encodes the response.
    /// - Parameters:
    ///   - head: creates the header; nil for a response without one.
    ///   - bytesMax: the memory for the reads and their copy in the message.
    package func finish(revision: Int64, head: MessageHead?, bytesMax: Int = .max) throws(MVCCError) -> Bytes {
        var (response, cost) = (response, ReadCost(allowance: ResponseAllowance(bytes: bytesMax / 2)))
        for read in reads { response.fill(read.position[...], with: try read.view.response(read.request, cost: &cost)) }
        var writer = head?.begin(revision: revision, capacity: cost.bytes) ?? WireWriter(capacity: cost.bytes)
        response.encodeFields(into: &writer)
        return writer.bytes
    }

    /// The response's fields without the reads that were left, for the log of requests, which reports only what a request has
    /// changed.
    package var withoutReads: Bytes {
        var writer = WireWriter()
        response.encodeFields(into: &writer)
        return writer.bytes
    }
}

extension StoreView {
    fileprivate func response(_ request: RangeRequest, cost: inout ReadCost) throws(MVCCError) -> RangeResponse {
        let reply = try range(request, head: .revisionOnly, cost: &cost)
        guard let response = try? RangeResponse(decoding: reply.body) else { throw .corruptRow(Revision(main: reply.revision)) }
        return response
    }
}

extension ResponseOp {
    fileprivate func encodeFields(into writer: inout WireWriter) {
        switch self {
        case .put(let put): put.encode(into: &writer)
        case .deleteRange(let delete): delete.encode(into: &writer)
        case .txn(let txn): txn.encode(into: &writer)
        case .range, .none: break
        }
    }

    fileprivate mutating func fill(_ position: ArraySlice<Int>, with found: RangeResponse) {
        // The value is moved out while it changes, so that nothing is copied.
        let whole = self
        self = .none
        switch consume whole {
        case .range: self = .range(found)
        case .put(var put):
            put.prevKV = found.kvs.first
            self = .put(put)
        case .deleteRange(var delete):
            delete.prevKVs = found.kvs
            self = .deleteRange(delete)
        case .txn(var txn):
            if let index = position.first { txn.responses[index].fill(position.dropFirst(), with: found) }
            self = .txn(txn)
        case .none: break
        }
    }
}
