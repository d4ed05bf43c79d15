// Runs small reads on the member's thread. Large reads, and reads that have to wait for the disk, run on other threads, a limited
// number at a time. The size of a read is often not known in advance. So most reads begin on the member's thread, and are repeated
// on another thread if they read too much or need a page that is not in memory.

import EtcdBase
import EtcdMVCC
import EtcdMessages

extension KVService {
    /// Queues the given closure until another read of that size may run.
    typealias ReadQueue = (ReadSize, @escaping () -> Void) -> Void

    /// Reads a range of keys.
    /// - Parameters:
    ///   - writer: the call that needs the read.
    ///   - head: writes the header of the response; nil for a response without a header.
    ///   - whenFree: lets the call wait while too many reads run on other threads.
    ///   - body: gets the result; runs before this method returns if the read is small and finds everything in memory.
    func read(
        _ request: RangeRequest, for writer: any ResponseWriter, head: MessageHead?, whenFree: @escaping ReadQueue,
        _ body: @escaping (Result<RangeResult, MVCCError>) -> Void
    ) {
        let view = member.viewInMemory
        if isKnownToBeLarge(request, view) { return runRange(request, .large, for: writer, head: head, whenFree: whenFree, body) }
        var cost = ReadCost.small
        defer { admission.turns.read(keys: cost.keys, bytes: cost.bytes) }
        do throws(MVCCError) {
            body(.success(try view.range(request, head: head, cost: &cost)))
        } catch {
            switch error {
            case .costExceeded: runRange(request, .large, for: writer, head: head, whenFree: whenFree, body)
            case .notInMemory: runRange(request, .small, for: writer, head: head, whenFree: whenFree, body)
            default: body(.failure(error))
            }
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
    private func runRange(
        _ request: RangeRequest, _ size: ReadSize, for writer: any ResponseWriter, head: MessageHead?, whenFree: @escaping ReadQueue,
        _ body: @escaping (Result<RangeResult, MVCCError>) -> Void
    ) {
        guard admission.beginRead(size, for: writer) else {
            return whenFree(size) { [self] in
                switch size {
                // Other reads may have loaded the missing page into memory meanwhile, so the read begins on this thread again.
                case .small: read(request, for: writer, head: head, whenFree: whenFree, body)
                case .large: runRange(request, .large, for: writer, head: head, whenFree: whenFree, body)
                }
            }
        }
        let view = member.view
        let release = size == .large ? writer.expectLargeRead(expectedBytes(request, view)) : nil
        runRead(.range(view, request, head, size), size, for: writer.caller) { [self] result in
            guard case .range(let outcome) = result else { return nil }
            if size == .small, case .failure(.costExceeded) = outcome {
                runRange(request, .large, for: writer, head: head, whenFree: whenFree, body)
                return nil
            }
            if size == .large, case .success(let response) = outcome {
                admission.largeReadEnded(pairs: response.pairCount, bytes: response.body.count)
            }
            body(outcome)
            release?()
            return nil
        }
    }

    /// The approximate size of the response to a large read.
    private func expectedBytes(_ request: RangeRequest, _ view: StoreView) -> Int {
        if request.countOnly { return 0 }
        let found = view.liveCount(request.range)
        return admission.expectedBytes(pairs: request.limit > 0 ? min(found, Int(clamping: request.limit)) : found)
    }

    /// Runs a read on another thread. Requires that `AdmissionControl.beginRead` has returned true for it.
    /// - Parameter next: gets the result, and returns the next job or nil at the end.
    func runRead(_ job: Job, _ size: ReadSize, for caller: CallerName, _ next: @escaping (JobResult) -> Job?) {
        jobs.run(job, for: caller) { [self] result in
            if let job = next(result) { runRead(job, size, for: caller, next) } else { admission.readEnded(size) }
        }
    }
}
