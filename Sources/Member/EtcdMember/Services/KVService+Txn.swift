// Transactions. This member runs read-only transactions itself. All others go through the log.

import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import EtcdTracing

/// A read-only transaction of a client.
struct ReadOnlyCall {
    let request: TxnRequest
    /// The memory that the request needs, in bytes.
    let requestBytes: Int
    let metadata: CallMetadata
    let writer: any ResponseWriter
    var times: ReadTimes
    /// Whether the transaction is known to be large, and should not begin on the member's thread.
    var isLarge = false
    /// Nil until an attempt has needed more memory than it had.
    var allowance: ResponseAllowance?

    fileprivate var measuredBytes: Int { allowance?.bytes ?? 0 }
}

/// What a read-only transaction counts in the limits while other threads run its parts.
enum TxnReservation {
    case small
    /// - Parameter bytes: the size of the responses so far, which count in the caller's memory for reads.
    case large(CallerName, bytes: Int)
}

extension KVService {
    func txn(_ txn: CheckedTxn, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        // The permission is checked for each operation.
        if txn.operationCount > ReadCost.smallKeysMax { admission.budget.read(keys: txn.operationCount, bytes: 0) }
        recorder.trace(writer) { $0.begin("txn", txn.request.spanAttributes(isReadOnly: txn.isReadOnly)) }
        switch txn.effect {
        case .write(let logged, let demand):
            propose(Write(.txn, .txn(txn.request), logged, memoryBytes: txn.memoryBytes, demand: demand), metadata, writer)
        case .conflict(let error):
            if authorizer.isPermitted(
                .decoded(.txn(txn.request)), memoryBytes: txn.memoryBytes, metadata, otherwise: .conflict(error, writer))
            {
                writer.finish(error)
            }
        case .read(let isSerializable):
            let call = ReadOnlyCall(
                request: txn.request, requestBytes: txn.memoryBytes, metadata: metadata, writer: writer,
                times: ReadTimes(arrived: member.now))
            if isSerializable { respond(to: call) } else { reads.wait(then: .txn(call), now: member.now) }
        }
    }

    func readIndexApplied(for call: ReadOnlyCall) {
        var call = call
        call.times = ReadTimes(arrived: call.times.arrived, readIndexApplied: member.now)
        processorUsage.measure(for: call.writer) { respond(to: call) }
    }

    func respondAfterWaiting(to call: ReadOnlyCall) {
        var call = call
        call.times.begun = member.clock()
        respond(to: call)
    }

    private func respond(to call: ReadOnlyCall) {
        let writer = call.writer
        guard writer.isOpen else { return }
        if let wait = wait(beforeReadingFor: writer) {
            return admission.park(writer, requestBytes: call.requestBytes, until: wait, then: .txn(call))
        }
        do throws(EtcdError) {
            try member.authorize(.request(.txn(call.request)), call.metadata)
            let context = member.context
            let head = member.head.at(context.term)
            var txn = ReadOnlyTxn(call.request, on: context.view, isLarge: call.isLarge)
            txn.allowance = call.allowance ?? admission.firstAllowance(for: writer)
            if !call.isLarge, let response = try txn.smallResponse(waitsForDisk: false, head: head) {
                admission.budget.read(keys: response.pairCounts.reduce(0, +), bytes: response.message.count)
                return finish(call.request, response, call.times, writer)
            }
            if txn.isLarge, !call.isLarge { admission.budget.read(keys: ReadCost.smallKeysMax, bytes: 0) }
            run(txn, head, member.permissionStamp, for: call)
        } catch {
            writer.finish(error)
        }
    }

    /// Continues a transaction on another thread. If a small transaction reads too much, it continues as a large one.
    private func run(_ txn: ReadOnlyTxn, _ head: MessageHead, _ stamp: PermissionStamp, for call: ReadOnlyCall) {
        let writer = call.writer
        guard let reservation = reserve(for: txn, call) else {
            var call = call
            call.isLarge = txn.isLarge
            return admission.park(
                writer, requestBytes: call.requestBytes, responseBytes: call.measuredBytes, until: txn.isLarge ? .largeTxn : .read(.small),
                then: .txn(call))
        }
        jobs.run(.txn(txn, head), for: writer.caller, then: .txn(call, head, stamp, reservation))
    }

    /// - Returns: nil if the transaction has to wait.
    private func reserve(for txn: ReadOnlyTxn, _ call: ReadOnlyCall) -> TxnReservation? {
        guard txn.isLarge else { return admission.beginRead(.small, for: call.writer) ? .small : nil }
        guard let caller = admission.beginTxn(for: call.writer, responseBytes: call.measuredBytes) else { return nil }
        call.writer.recordLargeRead(call.measuredBytes)
        return .large(caller, bytes: call.measuredBytes)
    }

    /// - Parameter outcome: nil if more parts follow.
    func partFinished(
        of txn: ReadOnlyTxn, _ head: MessageHead, _ stamp: PermissionStamp, _ reservation: TxnReservation, for call: ReadOnlyCall,
        _ outcome: Result<TxnResult?, EtcdError>
    ) {
        let writer = call.writer
        switch member.isOutdated(stamp) ? .failure(.authOldRevision) : outcome {
        case .success(let response?): finish(call.request, response, call.times, writer)
        case .success(nil) where !writer.isOpen: break
        case .success(nil):
            if case .large(let caller, let bytes) = reservation {
                let counted: Int = max(txn.responseBytes, bytes)
                writer.recordLargeRead(counted - bytes)
                // The next part is a new job, so that reads of other clients can run before it.
                return jobs.run(.txn(txn, head), for: caller, then: .txn(call, head, stamp, .large(caller, bytes: counted)))
            }
            run(txn, head, stamp, for: call)
        case .failure(let error):
            guard let bytes = txn.neededBytes, let allowance = admission.allowance(after: txn.allowance, neededBytes: bytes, for: writer)
            else {
                if txn.neededBytes != nil { admission.refusedResponse(of: call.writer.caller, &member.memory) }
                writer.finish(error)
                break
            }
            var call = call
            (call.isLarge, call.allowance) = (true, allowance)
            admission.park(writer, requestBytes: call.requestBytes, responseBytes: allowance.bytes, until: .largeTxn, then: .txn(call))
        }
        guard case .large(let caller, let bytes) = reservation else { return admission.readEnded(.small) }
        writer.recordLargeRead(-bytes)
        admission.txnEnded(of: caller)
    }

    private func finish(_ request: TxnRequest, _ response: TxnResult, _ times: ReadTimes, _ writer: any ResponseWriter) {
        recorder.recordIfSlow(.txn(request), times, member.clock(), .success(ReadSummary(response)))
        recorder.metrics.readOnlyTxns.add(ranges: response.reads)
        recorder.recordResponse(.readonlyTxn, begun: times.arrived, now: member.now)
        writer.succeed(response.message)
    }
}
