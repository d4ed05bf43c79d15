// Records metrics of requests, slow requests for the log, and spans. A request that is not slow costs only two comparisons of
// times that are measured anyway.

import EtcdBase
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import EtcdTracing

final class RequestRecorder {
    private let slowReadNanoseconds: UInt64
    private let tracedNanoseconds: UInt64
    /// Whether tracing is enabled.
    var isTraced = false
    private var recorded: ServiceMetrics?

    init(_ settings: ServiceSettings) {
        slowReadNanoseconds = settings.slowReadNanoseconds
        tracedNanoseconds = settings.tracedNanoseconds
    }

    var metrics: ServiceMetrics {
        if let recorded { return recorded }
        let metrics = ServiceMetrics()
        recorded = metrics
        return metrics
    }

    /// Returns what was recorded since the last call, if anything.
    func take() -> ServiceMetrics? { recorded.take() }

    func recordResponse(_ type: ServiceMetrics.RequestType, begun: Instant, now: Instant) {
        metrics.record(.init(type: type, succeeded: true), tookNanoseconds: now.nanoseconds &- begun.nanoseconds)
    }

    // MARK: Spans

    /// Passes the call's spans to `body` if its trace is sampled.
    @inline(__always)
    func trace(_ writer: any ResponseWriter, _ body: (CallTrace) -> Void) {
        if isTraced, let trace = writer.trace { body(trace) }
    }

    /// Ends a call whose request was not applied, and records the error in its trace. A request that was applied and
    /// refused ends with `finish` instead.
    func abandon(_ writer: any ResponseWriter, _ error: EtcdError) {
        trace(writer) { $0.record(error: error.message) }
        writer.finish(error)
    }

    // MARK: Slow requests

    /// Records a read if it was slow. Only then are `request` and `outcome` evaluated.
    func recordIfSlow(
        _ request: @autoclosure () -> SlowRead.Request,
        _ times: ReadTimes,
        _ done: Instant,
        _ outcome: @autoclosure () -> Result<ReadSummary, EtcdError>
    ) {
        guard done > times.arrived else { return }
        let took = done.nanoseconds - times.arrived.nanoseconds
        guard took > tracedNanoseconds || took > slowReadNanoseconds else { return }
        metrics.slowReads.append(SlowRead(request: request(), times: times, ended: done, outcome: outcome()))
    }

    /// The error in the log if a client did not wait for the response.
    static let cancelled = EtcdError(code: .canceled, message: "context canceled")

    /// Records a read that has ended without a result, if that took long.
    func recordIfSlow(_ request: RangeRequest, arrived: Instant, failed error: EtcdError, now: Instant) {
        guard metrics.slowReads.count < ServiceMetrics.slowMax else { return }
        recordIfSlow(.range(request), ReadTimes(arrived: arrived, readIndexApplied: now), now, .failure(error))
    }

    /// Records a write if it was slow. As in etcd, only the steps of puts, transactions and compactions are logged.
    func recordIfSlow(
        _ kind: RaftRequestKind, _ reply: AppliedReply, to call: ProposalTracker.Pending, begunApplying: Instant, ended: Instant
    ) {
        guard ended.nanoseconds &- call.begun.nanoseconds > tracedNanoseconds, [.put, .txn, .compaction].contains(kind),
            metrics.slowWrites.count < ServiceMetrics.slowMax, case .success(let outcome) = reply.outcome,
            case .client(let writer) = call.recipient, let request = writer.requestMessage
        else { return }
        metrics.slowWrites.append(
            SlowWrite(
                kind: kind,
                request: request,
                reply: outcome.isLong
                    ? outcome : reply.unfinished.map { Reply(revision: outcome.revision, body: $0.withoutReads) } ?? outcome,
                arrived: call.begun,
                begunApplying: begunApplying,
                ended: ended,
                compactionAppliedAt: reply.compactionAppliedAt
            )
        )
    }

    /// Records a read index if its confirmation was slow.
    /// - Parameter arrived: when the first read that waits for it arrived.
    func recordIfSlow(_ read: ReadIndex, arrived: Instant, now: Instant) {
        guard now > arrived, now.nanoseconds - arrived.nanoseconds > tracedNanoseconds,
            metrics.slowReadIndexes.count < ServiceMetrics.slowMax
        else { return }
        metrics.slowReadIndexes.append(SlowReadIndex(begun: arrived, ended: now, read: read))
    }
}
