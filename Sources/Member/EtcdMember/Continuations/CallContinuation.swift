// The calls that wait in `AdmissionControl`: for their caller's turn, for a limit, or until their client has read enough.

import EtcdAdmission
import EtcdBase
import EtcdMessages

/// The step that a parked call tries again.
indirect enum CallContinuation {
    case requestCheck(CheckedRequest, CallMetadata)
    case range(RangeRequest, CallMetadata, ReadTimes)
    /// A permitted range that has to be read on another thread.
    case rangeJob(RangeRead, ReadSize)
    case txn(ReadOnlyCall)
    case write(KVService.Write, CallMetadata)
    case streamStart(RangeStream)
    case piece(Transfer)
    case timeToLive(TimeToLiveCall)
    case leaseKeys(TimeToLiveCall, body: Bytes)
    case hashKV(revision: Int64)
    case backendHash
    case snapshotPiece(SnapshotStream, begun: Instant)

    /// The call of a lock or an election that needs the step; nil for other calls.
    var keyQueueOperation: KeyQueueOperation? {
        if case .rangeJob(let read, _) = self, case .keyQueue(let operation, _) = read.recipient { operation } else { nil }
    }
}

/// What a caller does in one of its turns.
enum Turn {
    /// A new call that waits in `ClientCalls`.
    case call(ClientCalls, CallID, MemoryPool.Holder)
    /// A further request of a stream.
    indirect case request(ClientCalls, CallID, CheckedRequest, MemoryPool.Holder)
    /// A call that `AdmissionControl` has parked.
    case parked(any ResponseWriter)
    /// The caller has few waiting requests again, so its connection may be read.
    case readConnection(ClientCalls, ClientConnection)
}

extension MemberServices {
    func take(_ turn: Turn) {
        switch turn {
        case .call(let calls, let id, _): calls.beginWaiting(id)
        case .request(let calls, let id, let request, _): calls.pass(request, to: id)
        case .parked(let writer): unpark(writer)
        case .readConnection(let calls, let connection): calls.resume(connection)
        }
        resumeRequests()
    }

    /// Continues waiting calls as far as the limits and the unread responses of their clients permit.
    func startWaitingCalls() {
        let admission = shared.admission
        while let writer = admission.nextAdmitted() { unpark(writer) }
        while let writer = admission.nextWatchStream() { watches.unblock(writer, .eventMemory) }
    }

    /// To be called when a client has read most of the responses of a stream.
    package func becameWritable(_ writer: any ResponseWriter) {
        if shared.admission.waitsUntilWritable(writer) { unpark(writer) }
        watches.unblock(queues.watch(of: writer) ?? writer, .unreadEvents)
    }

    /// To be called when a client has disconnected, cancelled a call or exceeded its deadline.
    package func clientLeft(_ writer: any ResponseWriter) {
        shared.admission.drop(writer)
        watches.ended(ObjectIdentifier(writer))
        queues.clientLeft(writer)
    }

    func unpark(_ writer: any ResponseWriter) {
        guard let continuation = shared.admission.unpark(writer), writer.isOpen else { return }
        shared.processorUsage.measure(for: writer) { resume(continuation, writer) }
    }

    private func resume(_ continuation: CallContinuation, _ writer: any ResponseWriter) {
        switch continuation {
        case .requestCheck(let request, let metadata): check(request, metadata, writer)
        case .range(let request, let metadata, let times): kv.respond(request, metadata, writer, times, member.context)
        case .rangeJob(let read, let size): kv.continueRead(read, size)
        case .txn(let call): kv.respondAfterWaiting(to: call)
        case .write(let write, let metadata): kv.proposeWhenReady(write, metadata, writer)
        case .streamStart(let stream): kv.begin(stream)
        case .piece(let transfer): pieces.goOn(with: transfer)
        case .timeToLive(let call): leases.respondAsLeader(to: call)
        case .leaseKeys(let call, let body): leases.respond(to: call, withKeysIn: body)
        case .hashKV(let revision): maintenance.hashKeys(at: revision, writer)
        case .backendHash: maintenance.hashBackend(writer)
        case .snapshotPiece(let stream, let begun): maintenance.sendSnapshot(stream, begun: begun, writer)
        }
    }

    func fail(_ continuation: CallContinuation, _ writer: any ResponseWriter, _ error: EtcdError) {
        // The call of a lock or an election also has to remove its key.
        if let operation = continuation.keyQueueOperation { operation.fail(error) } else { writer.finish(error) }
    }
}
