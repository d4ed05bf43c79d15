// Runs small reads on the member's thread. Large reads, and reads that have to wait for the disk, run on other threads, a limited
// number at a time. The size of a read is often not known in advance. So most reads begin on the member's thread, and are repeated
// on another thread if they read too much or need a page that is not in memory.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages

/// A read of a range whose permission was checked.
struct RangeRead {
    enum Recipient {
        case client(ReadTimes)
        /// A streamed range with one piece.
        case stream
        case keyQueue(KeyQueueOperation, KeyQueueOperation.AfterRead)
    }

    let request: RangeRequest
    /// The call that needs the read.
    let writer: any ResponseWriter
    /// Writes the header of the response; nil for a response without a header.
    let head: MessageHead?
    let stamp: PermissionStamp
    let recipient: Recipient
    /// Nil until an attempt has measured the response.
    var allowance: ResponseAllowance?

    var allowsPieces: Bool { if case .client = recipient { request.sortTarget == .key && writer.takesParts } else { false } }
}

extension KVService {
    /// Reads a range of keys. The recipient gets the result at once if the read is small and finds everything in memory.
    func read(_ read: RangeRead) {
        let view = member.viewInMemory
        if isKnownToBeLarge(read.request, view) { return runRange(read, .large) }
        var cost = ReadCost.small
        defer { admission.budget.read(keys: cost.keys, bytes: cost.bytes) }
        do throws(MVCCError) {
            finish(read, .success(try view.range(read.request, head: read.head, cost: &cost)))
        } catch {
            switch error {
            case .costExceeded: runRange(read, .large)
            case .notInMemory: runRange(read, .small)
            default: finish(read, .failure(error))
            }
        }
    }

    private func finish(_ read: RangeRead, _ outcome: Result<RangeResult, MVCCError>) {
        switch read.recipient {
        case .client where member.isOutdated(read.stamp), .stream where member.isOutdated(read.stamp): read.writer.finish(.authOldRevision)
        case .stream: finishStream(read.writer, with: outcome)
        case .client(let times): finish(read.request, outcome, times, read.writer)
        case .keyQueue(let operation, let next): operation.finishRead(read, outcome, then: next)
        }
    }

    /// Recognises most large reads in advance, so that they do not begin on this thread and again on another one. The index counts
    /// the keys of a range without visiting each.
    private func isKnownToBeLarge(_ request: RangeRequest, _ view: StoreView) -> Bool {
        if request.rangeEnd.isEmpty || request.countOnly { return false }
        if request.limit > 0, request.limit <= ReadCost.smallKeysMax { return false }
        return view.liveCount(request.range) > ReadCost.smallKeysMax
    }

    /// Reads a range of keys on another thread. A small read that turns out to be large begins again as a large one.
    private func runRange(_ read: RangeRead, _ size: ReadSize) {
        let measured: Int = read.allowance?.bytes ?? 0
        guard admission.beginRead(size, for: read.writer, responseBytes: measured) else {
            return admission.park(
                read.writer, requestBytes: read.request.memoryBytes, responseBytes: measured, until: .read(size),
                then: .rangeJob(read, size))
        }
        let view: StoreView = member.view
        var allowance: ResponseAllowance = read.allowance ?? admission.firstAllowance(for: read.writer)
        var hold: RevisionHolds.Hold?
        if size == .large, read.allowsPieces, let revision = try? view.resolve(read.request.revision) {
            allowance = ResponseAllowance(bytes: min(allowance.bytes, admission.wholeResponseBytes(for: read.writer)), allowsPieces: true)
            hold = pieces.holds.hold(revision)
        }
        let bytes = size == .large ? max(measured, min(expectedBytes(read.request, view), allowance.bytes)) : 0
        read.writer.recordLargeRead(bytes)
        jobs.run(
            .range(view, read.request, read.head, size, allowance), for: read.writer.caller,
            then: .range(read, size, expectedBytes: bytes, hold))
    }

    /// Continues a read that has waited for others.
    func continueRead(_ waiting: RangeRead, _ size: ReadSize) {
        // Other reads may have loaded the missing page into memory meanwhile, so a small read begins on this thread again.
        if size == .small { read(waiting) } else { runRange(waiting, .large) }
    }

    func jobFinished(
        _ read: RangeRead, _ size: ReadSize, expectedBytes: Int, _ hold: RevisionHolds.Hold?, _ outcome: Result<RangeResult, MVCCError>
    ) {
        defer { admission.readEnded(size) }
        if case .success(let response) = outcome, response.rest != nil, hold?.isLost == true {
            read.writer.recordLargeRead(-expectedBytes)
            return runRange(read, .large)
        }
        if size == .small, case .failure(.costExceeded) = outcome { return runRange(read, .large) }
        if case .failure(.exceedsMemory(let bytes)) = outcome {
            var read = read
            let last: ResponseAllowance = read.allowance ?? admission.firstAllowance(for: read.writer)
            read.allowance = admission.allowance(after: last, neededBytes: bytes, for: read.writer)
            if read.allowance != nil {
                read.writer.recordLargeRead(-expectedBytes)
                return runRange(read, .large)
            }
            admission.refusedResponse(of: read.writer.caller, &member.memory)
        }
        if size == .large, case .success(let response) = outcome {
            admission.largeReadEnded(pairs: response.pairCount, bytes: response.messageBytes)
        }
        finish(read, outcome)
        read.writer.recordLargeRead(-expectedBytes)
    }

    /// The approximate size of the response to a large read.
    private func expectedBytes(_ request: RangeRequest, _ view: StoreView) -> Int {
        if request.countOnly { return 0 }
        let found = view.liveCount(request.range)
        return admission.expectedBytes(pairs: request.limit > 0 ? min(found, Int(clamping: request.limit)) : found)
    }
}
