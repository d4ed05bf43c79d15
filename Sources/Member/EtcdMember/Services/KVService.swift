// The KV service: ranges, and writes through the log. Transactions are in `KVService+Txn.swift`.

import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import EtcdTracing

final class KVService {
    /// A stream pauses while its client has more unread bytes than this.
    private static let streamQueueBytesMax = 1 << 20

    let member: MemberState
    let proposer: RequestProposer
    let authorizer: CallAuthorizer
    let reads: ReadIndexQueue
    let admission: AdmissionControl
    let jobs: WorkerJobs
    let recorder: RequestRecorder
    let processorUsage: ProcessorUsage

    init(_ shared: SharedComponents) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        admission = shared.admission
        jobs = shared.jobs
        recorder = shared.recorder
        processorUsage = shared.processorUsage
    }

    // MARK: Writes

    func put(_ put: CheckedWrite<PutRequest>, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        recorder.trace(writer) { $0.begin("put", put.request.spanAttributes) }
        if put.request.prevKV { return propose(Write(.put, .put(put.request), put.logged), metadata, writer) }
        proposer.propose(.put, put.logged, metadata, for: .client(writer))
    }

    func deleteRange(_ delete: CheckedWrite<DeleteRangeRequest>, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        recorder.trace(writer) { $0.begin("delete_range", delete.request.spanAttributes) }
        if delete.request.prevKV { return propose(Write(.deleteRange, .deleteRange(delete.request), delete.logged), metadata, writer) }
        proposer.propose(.deleteRange, delete.logged, metadata, for: .client(writer))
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
        let requestBytes = request.key.count + request.rangeEnd.count
        if writer.isBacklogFull {
            return admission.park(writer, requestBytes: requestBytes, until: writer.whenBacklogShrinks) { [self] in
                respond(request, metadata, writer, times, member.context)
            }
        }
        if admission.turns.isOverForReads {
            return admission.waitForTurn(writer, requestBytes: requestBytes) { [self] in
                processorUsage.measure(for: writer) { respond(request, metadata, writer, times, member.context) }
            }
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
                admission.turns.read(keys: 0, bytes: single.body.count)
                return finish(request, .success(single), times, writer)
            }
        } catch {
            if error != .notInMemory { return finish(request, .failure(error), times, writer) }
        }
        let stamp = member.permissionStamp
        let whenFree: ReadQueue = { [self] size, body in
            admission.park(writer, requestBytes: requestBytes, until: { admission.waitForRead(size, writer, $0) }, body)
        }
        read(request, for: writer, head: head, whenFree: whenFree) { [self, times] outcome in
            if member.isOutdated(stamp) { writer.finish(.authOldRevision) } else { finish(request, outcome, times, writer) }
        }
    }

    private func finish(
        _ request: RangeRequest, _ outcome: Result<RangeResult, MVCCError>, _ times: ReadTimes, _ writer: any ResponseWriter
    ) {
        let done = member.clock()
        let took = done.nanoseconds &- times.begun.nanoseconds
        recorder.recordIfSlow(.range(request), times, done, outcome.map(ReadSummary.init).mapError { EtcdError($0) })
        switch outcome {
        case .success(let response):
            recorder.metrics.ranges.append(took)
            writer.succeed(response.body)
        case .failure(let error):
            recorder.metrics.failedRanges.append(took)
            writer.finish(EtcdError(error))
        }
    }

    /// Tries to read one key, for health checks.
    func probe(isSerializable: Bool, _ finish: @escaping (Result<Void, EtcdError>) -> Void) {
        let arrived = member.now
        let read: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            guard case .success = outcome else { return finish(outcome) }
            do throws(MVCCError) {
                let begun = member.clock()
                _ = try member.view.range(RangeRequest(key: "health", limit: 1, keysOnly: true))
                recorder.metrics.ranges.append(member.clock().nanoseconds &- begun.nanoseconds)
                recorder.recordResponse(.range, begun: arrived, now: member.now)
                finish(.success(()))
            } catch {
                finish(.failure(EtcdError(error)))
            }
        }
        if isSerializable { return read(.success(())) }
        // Serializable probes still succeed, because a failure would make an orchestrator restart the member, which would not help.
        if let corruption = member.corruption {
            return finish(.failure(EtcdError(code: .unavailable, message: corruption.description)))
        }
        if member.isDatabaseStalled { return finish(.failure(.databaseStalled)) }
        if member.isStalled { return finish(.failure(.stalled(member.settings.walDirectory))) }
        reads.wait(.callback(read), now: member.now)
    }

    // MARK: Streams of ranges

    func rangeStream(_ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        // As in etcd, the spans of streams do not contain `keys_only`.
        recorder.trace(writer) { $0.begin("range_streaming", request.spanAttributes.dropLast()) }
        if request.serializable { return try startStream(request, metadata, writer) }
        let start: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            do throws(EtcdError) {
                if case .failure(let error) = outcome { throw error }
                try startStream(request, metadata, writer)
            } catch {
                writer.finish(error)
            }
        }
        reads.wait(.callback(start), now: member.now)
    }

    private func startStream(_ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.range(KeyRange(key: request.key, end: request.rangeEnd)), metadata)
        do throws(MVCCError) {
            let streamer = try RangeStreamer(request, on: member.view, targetSize: member.settings.services.requestBytesMax)
            begin(streamer, member.permissionStamp, writer)
        } catch {
            throw EtcdError(error)
        }
    }

    /// Begins a stream when there is memory for it.
    private func begin(_ streamer: RangeStreamer, _ stamp: PermissionStamp, _ writer: any ResponseWriter) {
        guard writer.hasReadMemory else {
            return admission.park(writer, requestBytes: 0, until: { admission.waitForRead(.large, writer, $0) }) { [self] in
                begin(streamer, stamp, writer)
            }
        }
        sendPieces(of: streamer, stamp, writer, StreamMemory(writer.expectLargeRead(streamBytes)))
    }

    /// The memory that is reserved for the unread bytes of a stream: `streamQueueBytesMax` and one more piece. It is at most a
    /// quarter of the whole memory for reads, because the client may need other large reads before it reads the rest of the stream.
    private var streamBytes: Int {
        let settings = member.settings.services
        return min(Self.streamQueueBytesMax + settings.requestBytesMax, settings.readMemoryBudget / 4)
    }

    /// Sends pieces until the client has too many unread bytes, and continues when it has read most of them.
    private func sendPieces(
        of streamer: RangeStreamer, _ stamp: PermissionStamp, _ writer: any ResponseWriter, _ memory: StreamMemory
    ) {
        guard writer.isOpen else { return memory.release() }
        let again: () -> Void = { [self] in sendPieces(of: streamer, stamp, writer, memory) }
        if writer.queuedBytes > Self.streamQueueBytesMax { return writer.whenWritable(again) }
        guard admission.streamPieces.enter() else {
            return admission.park(writer, requestBytes: 0, until: { admission.streamPieces.wait(writer, $0) }, again)
        }
        jobs.run(.rangeStream(member.view, streamer, member.responseHead), for: writer.caller) { [self] result in
            if case .rangeStream(let streamer, let piece) = result { send(piece, of: streamer, stamp, writer, memory) }
            admission.streamPieceEnded()
        }
    }

    private func send(
        _ piece: Result<Bytes, MVCCError>, of streamer: RangeStreamer, _ stamp: PermissionStamp, _ writer: any ResponseWriter,
        _ memory: StreamMemory
    ) {
        switch piece {
        case .success(let message):
            writer.send(message)
            if !streamer.isFinished { return sendPieces(of: streamer, stamp, writer, memory) }
            memory.release()
            writer.finish(member.isOutdated(stamp) ? .authOldRevision : nil)
        case .failure(let error):
            memory.release()
            writer.finish(EtcdError(error))
        }
    }
}

/// The memory for the unread bytes of a streamed range. It counts from the first piece to the end of the stream, so that the stream
/// never has to wait for more. A client may read its streams one after the other, and the first one must not wait for the others.
private final class StreamMemory {
    private var releaseCallback: (() -> Void)?

    /// - Parameter release: stops counting the memory.
    init(_ release: @escaping () -> Void) { releaseCallback = release }

    func release() { releaseCallback.take()?() }

    /// If the client leaves while the stream waits, nothing calls `release`, but the last reference to this object is dropped.
    deinit { release() }
}
