// The KV service: ranges, and writes through the log. Transactions are in `KVService+Txn.swift`.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import EtcdTracing

final class KVService {
    let member: MemberState
    let proposer: RequestProposer
    let authorizer: CallAuthorizer
    let reads: ReadIndexQueue
    let admission: AdmissionControl
    let jobs: WorkerJobs
    let pieces: PieceSender
    let recorder: RequestRecorder
    let processorUsage: ProcessorUsage

    init(_ shared: SharedComponents) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        admission = shared.admission
        jobs = shared.jobs
        pieces = shared.pieces
        recorder = shared.recorder
        processorUsage = shared.processorUsage
    }

    // MARK: Writes

    func put(_ put: CheckedWrite<PutRequest>, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        recorder.trace(writer) { $0.begin("put", put.request.spanAttributes) }
        if put.request.prevKV { return propose(Write(.put, .put(put.request), put.logged), metadata, writer) }
        proposer.propose(WriteDemand(.put, put.logged, decoded: .put(put.request)), metadata, for: .client(writer))
    }

    func deleteRange(_ delete: CheckedWrite<DeleteRangeRequest>, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        recorder.trace(writer) { $0.begin("delete_range", delete.request.spanAttributes) }
        let isRange: Bool = member.memory.budget.limitBytes != nil && !delete.request.rangeEnd.isEmpty
        if delete.request.prevKV || isRange {
            return propose(Write(.deleteRange, .deleteRange(delete.request), delete.logged), metadata, writer)
        }
        proposer.propose(WriteDemand(.deleteRange, delete.logged, decoded: .deleteRange(delete.request)), metadata, for: .client(writer))
    }

    func compact(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        let compaction = try decode(request, CompactionRequest.init(decoding:))
        recorder.trace(writer) { $0.begin("compact", compaction.spanAttributes) }
        let encoded = LoggedRequest.make(from: request, size: compaction.encodedSize, encoded: compaction.encoded())
        proposer.propose(.compaction, encoded, metadata, for: .client(writer))
    }

    // MARK: Range

    func range(_ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        recorder.trace(writer) { $0.begin("range", request.spanAttributes) }
        if request.serializable {
            recorder.recordResponse(.range, begun: member.now, now: member.now)
            respond(request, metadata, writer, ReadTimes(arrived: member.now), member.context)
        } else {
            reads.wait(.range(request, metadata, writer), now: member.now)
        }
    }

    /// Responds with the current state. The permission is checked after the wait for the read index, because it must
    /// hold in the state that is read.
    /// - Parameter context: the current state. The reads of a batch share it, because making it takes as long as reading a key.
    func respond(
        _ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter, _ times: ReadTimes, _ context: ReadContext
    ) {
        // The client may have left while its read waited for Raft.
        guard writer.isOpen else {
            return recorder.recordIfSlow(request, arrived: times.arrived, failed: RequestRecorder.cancelled, now: member.now)
        }
        if let wait = wait(beforeReadingFor: writer) {
            return admission.park(writer, requestBytes: request.memoryBytes, until: wait, then: .range(request, metadata, times))
        }
        var times = times
        times.begun = member.clock()
        if context.isAuthEnabled {
            do throws(EtcdError) {
                try member.authorize(.range(KeyRange(key: request.key, end: request.rangeEnd)), metadata)
            } catch {
                return writer.finish(error)
            }
        }
        let head = member.head.at(context.term)
        do throws(MVCCError) {
            if let single = try context.view.rangeSingle(request, head: head) {
                admission.budget.read(keys: 0, bytes: single.body.count)
                return finish(request, .success(single), times, writer)
            }
        } catch {
            if error != .notInMemory { return finish(request, .failure(error), times, writer) }
        }
        read(RangeRead(request: request, writer: writer, head: head, stamp: member.permissionStamp, recipient: .client(times)))
    }

    /// What a read has to wait for; nil if it may begin.
    func wait(beforeReadingFor writer: any ResponseWriter) -> AdmissionControl.Wait? {
        writer.isBacklogFull ? .backlog : admission.budget.isOver(for: .reads) ? .turn : nil
    }

    func finish(
        _ request: RangeRequest, _ outcome: Result<RangeResult, MVCCError>, _ times: ReadTimes, _ writer: any ResponseWriter
    ) {
        let done = member.clock()
        let took = done.nanoseconds &- times.begun.nanoseconds
        recorder.recordIfSlow(.range(request), times, done, outcome.map(ReadSummary.init).mapError { EtcdError($0) })
        switch outcome {
        case .success(let response):
            recorder.metrics.ranges.append(took)
            guard let rest = response.rest else { return writer.succeed(response.body) }
            pieces.send(response, rest, head: member.header(response.revision), to: writer)
        case .failure(let error):
            recorder.metrics.failedRanges.append(took)
            writer.finish(EtcdError(error))
        }
    }

    // MARK: Health checks

    /// Tries to read one key.
    func probe(_ probe: Probe, isSerializable: Bool) {
        if isSerializable { return respond(to: probe) }
        // Serializable probes still succeed, because a failure would make an orchestrator restart the member, which would not help.
        if let refusal = member.readRefusal { return probe.finish(EtcdError(code: .unavailable, message: refusal)) }
        if member.replica.hasStoppedApplying { return probe.finish(.notApplying) }
        if let error = member.stallError { return probe.finish(error) }
        reads.wait(then: .probe(probe), now: member.now)
    }

    func respond(to probe: Probe) {
        do throws(MVCCError) {
            let begun = member.clock()
            _ = try member.view.range(RangeRequest(key: "health", limit: 1, keysOnly: true))
            recorder.metrics.ranges.append(member.clock().nanoseconds &- begun.nanoseconds)
            recorder.recordResponse(.range, begun: probe.arrived, now: member.now)
            probe.finish(nil)
        } catch {
            probe.finish(EtcdError(error))
        }
    }
}

/// A read for a health check of an event loop.
struct Probe {
    let calls: ClientCalls
    let id: CallID
    let arrived: Instant

    /// - Parameter error: nil if the read has succeeded.
    func finish(_ error: EtcdError?) { calls.respond(.probed(id, error)) }
}

extension RangeRequest {
    /// The memory that the request needs while it waits, in bytes.
    var memoryBytes: Int { key.count + rangeEnd.count }
}
