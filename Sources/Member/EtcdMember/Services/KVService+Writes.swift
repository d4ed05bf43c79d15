// Writes that may have large responses, because they return previous values or are transactions that also read. Once a write is
// proposed, its response takes memory even if the client does not read it. So such a write is not proposed while its client has too
// many unread responses. Memory for the response is reserved from the proposal until the response is complete.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

extension KVService {
    /// The most keys that are looked up to determine the size of a response.
    private static let sizedKeysMax = 256

    /// A checked write on its way to the log.
    struct Write {
        let kind: RaftRequestKind
        let operation: RequestOp
        /// The request as it enters the log.
        let logged: Bytes
        /// The memory that the request needs while it waits, in bytes.
        let memoryBytes: Int
        /// The space that it needs in the database; nil if that is found quickly when it matters.
        let demand: SpaceDemand?

        init(_ kind: RaftRequestKind, _ operation: RequestOp, _ logged: Bytes, memoryBytes: Int? = nil, demand: SpaceDemand? = nil) {
            self.kind = kind
            self.operation = operation
            self.logged = logged
            self.memoryBytes = memoryBytes ?? logged.count
            self.demand = demand
        }
    }

    /// Proposes a write if it is permitted, as soon as there is memory for its response.
    func propose(_ write: Write, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        let isPermitted =
            !member.isAuthEnabled
            || authorizer.isPermitted(
                .decoded(write.operation), memoryBytes: write.memoryBytes, metadata, otherwise: .write(write, metadata, writer))
        if isPermitted { proposeWhenReady(write, metadata, writer) }
    }

    func proposeWhenReady(_ write: Write, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if let refusal = member.refusal(ofDeletesIn: write.operation) { return writer.finish(refusal) }
        var cost = ReadCost(keysMax: Self.sizedKeysMax)
        let size = responseSize(of: write.operation, ownBytes: write.logged.count, &cost)
        if size.bytes > 0 || size.isLarge {
            if writer.isBacklogFull {
                return admission.park(writer, requestBytes: write.memoryBytes, until: .backlog, then: .write(write, metadata))
            }
            if size.isLarge, admission.largeWrites.isFull {
                return admission.park(writer, requestBytes: write.memoryBytes, until: .largeWrite, then: .write(write, metadata))
            }
        }
        let isSmall = !size.isLarge && size.bytes <= Limits.smallMessageBytes
        let demand: WriteDemand = WriteDemand(
            write.kind, write.logged, decoded: write.operation, space: write.demand, response: isSmall ? nil : size)
        proposer.propose(demand, metadata, for: .client(writer), as: .permitted)
    }

    // MARK: Sizes

    /// Estimates the size of the response to an operation.
    /// - Parameters:
    ///   - ownBytes: an upper limit on what a transaction can read of its own writes.
    ///   - cost: the cost so far of looking up current values for the whole request.
    private func responseSize(of operation: RequestOp, ownBytes: Int, _ cost: inout ReadCost) -> ResponseSize {
        switch operation {
        case .put(let put):
            put.prevKV ? responseSize(of: RangeRequest(key: put.key), &cost) : ResponseSize()
        case .deleteRange(let delete):
            delete.prevKV ? responseSize(of: RangeRequest(key: delete.key, rangeEnd: delete.rangeEnd), &cost) : ResponseSize()
        case .range(let range):
            responseSize(of: range, &cost)
        case .txn(let txn):
            ResponseSize.larger(
                responseSize(of: txn.success, ownBytes: ownBytes, &cost), responseSize(of: txn.failure, ownBytes: ownBytes, &cost))
        case .none:
            ResponseSize()
        }
    }

    private func responseSize(of operations: [RequestOp], ownBytes: Int, _ cost: inout ReadCost) -> ResponseSize {
        var size = ResponseSize()
        let writes = operations.contains { if case .put = $0 { true } else { false } }
        for operation in operations {
            size.add(responseSize(of: operation, ownBytes: ownBytes, &cost))
            if case .range = operation, writes { size.bytes += ownBytes }
        }
        return size
    }

    /// The size of the current values. Other clients may write larger ones before the response is made.
    private func responseSize(of range: RangeRequest, _ cost: inout ReadCost) -> ResponseSize {
        if range.countOnly { return ResponseSize() }
        if !cost.isExceeded {
            if let bytes = member.replica.stateMachine.store.knownSize(of: range, cost: &cost) { return ResponseSize(bytes: bytes) }
            do throws(MVCCError) {
                return ResponseSize(bytes: try member.viewInMemory.size(of: range, cost: &cost))
            } catch {
                switch error {
                case .costExceeded: break
                // The size of a value that is not in memory is unknown. This assumes the largest value that a request can write.
                case .notInMemory where range.rangeEnd.isEmpty:
                    return ResponseSize(bytes: member.settings.services.requestBytesMax)
                case .notInMemory: break
                // The range cannot be read, so the response will be an error, which is small.
                default: return ResponseSize()
                }
            }
        }
        let limitBytes = Int(clamping: range.limit).multipliedReportingOverflow(by: member.settings.services.requestBytesMax)
        if range.limit > 0, !limitBytes.overflow, limitBytes.partialValue <= Limits.largeResponseBytes {
            return ResponseSize(bytes: limitBytes.partialValue)
        }
        return ResponseSize(isLarge: true)
    }
}
