// A queue of keys under a prefix, ordered by creation. Locks and elections are built on it.
//
// To enter the queue, a caller puts a key with a lease. The oldest key owns the queue. A key becomes the oldest one when all
// older keys are deleted, explicitly or because their leases expired.

import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine

/// One caller's operation on a queue. Only its pending callbacks keep it in memory.
final class KeyQueueOperation {
    /// The time to live in seconds of a lease that is granted to a caller without one, as in etcd's sessions.
    static let sessionTTL: Int64 = 60

    let queues: KeyQueues
    let name: Bytes
    let prefix: Bytes
    private var metadata: CallMetadata
    let writer: any ResponseWriter
    private var watch: CallbackWriter?
    /// The lease that was granted for this call only; nil if the caller has a lease of its own.
    private var ownLease: LeaseID?
    /// The caller's key in the queue, if it must not stay there when the call fails; nil if there is none.
    var waitingKey: Bytes?

    init(_ queues: KeyQueues, name: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        self.queues = queues
        self.name = name
        self.metadata = metadata
        self.writer = writer
        prefix = Bytes(name.array + [UInt8(ascii: "/")])
    }

    private var member: MemberState { queues.member }

    /// Ends the call with its only response.
    func succeed(_ revision: Int64?, _ body: Bytes) { writer.succeed(member.message(revision, body)) }

    /// Sends one response of a stream.
    func send(_ revision: Int64?, _ body: Bytes) { writer.send(member.message(revision, body)) }

    var range: KeyRange { KeyRange(key: prefix, end: Self.end(ofPrefix: prefix)) }

    func key(of lease: LeaseID) -> Bytes {
        let digits = lease < 0 ? "-" + String(lease.magnitude, radix: 16) : String(lease, radix: 16)
        return Bytes(prefix.array + Array(digits.utf8))
    }

    /// The first key after all keys that begin with `prefix`. If there is none, a single zero byte, which means "no end".
    static func end(ofPrefix prefix: Bytes) -> Bytes {
        var end = prefix.array
        while let last = end.popLast() {
            if last < 0xff { return Bytes(end + [last + 1]) }
        }
        return Bytes([0])
    }

    // MARK: Steps

    /// Passes the caller's lease to `body`, or a new one if the caller has none. A new lease is granted only if the caller has
    /// permission to put a key into the queue.
    /// - Parameter entry: the transaction that puts the key of a lease into the queue.
    func withLease(
        _ lease: LeaseID, entering entry: (LeaseID) -> TxnRequest, _ body: @escaping (LeaseID) -> Void
    ) {
        guard lease == 0 else { return body(lease) }
        let granted = queues.proposer.newLeaseID()
        queues.authorizer.whenPermitted(.txn, entry(granted).encoded(), metadata, writer) { [self] in
            let grant = LeaseGrantRequest(ttl: Self.sessionTTL, id: granted)
            let enter: (Result<Reply, EtcdError>) -> Void = { [self] outcome in
                if case .failure(let error) = outcome { return writer.finish(error) }
                ownLease = granted
                if writer.isOpen { body(granted) } else { _ = revokeOwnLease() }
            }
            queues.proposer.propose(.leaseGrant, grant.encoded(), metadata, for: .callback(enter, caller: writer.caller))
        }
    }

    /// Ends the call with an error. Revokes the lease that was granted for the call, because nobody else knows it. Also removes
    /// `waitingKey`: a lock would otherwise pass to a caller that no longer waits for it.
    func fail(_ error: EtcdError) {
        stopListening()
        if let waitingKey { abandon(waitingKey) } else { _ = revokeOwnLease() }
        writer.finish(error)
    }

    /// Revokes the lease that was granted for this call.
    /// - Returns: false if there is none, because the caller has its own lease.
    private func revokeOwnLease() -> Bool {
        guard let lease = ownLease else { return false }
        ownLease = nil
        // The empty callback matters: without one, the proposal would be lost if there is no leader.
        queues.proposer.proposeInternally(.leaseRevoke(LeaseRevokeRequest(id: lease))) { _ in }
        return true
    }

    /// Runs a transaction and passes the response to `body`. An error ends the call.
    func transact(_ request: TxnRequest, _ body: @escaping (TxnResponse, _ revision: Int64) -> Void) {
        let finish: (Result<Reply, EtcdError>) -> Void = { [self] outcome in
            switch outcome {
            case .failure(let error): fail(error)
            case .success(let reply):
                guard let response = try? TxnResponse(decoding: reply.body) else {
                    return fail(EtcdError(code: .internalError, message: "malformed transaction response"))
                }
                // The client has left. Revoking the lease also deletes the key that the transaction has put.
                if !writer.isOpen, revokeOwnLease() { return }
                body(response, reply.revision ?? 0)
            }
        }
        queues.proposer.propose(.txn, request.encoded(), metadata, for: .callback(finish, caller: writer.caller))
    }

    /// Passes the result of a linearizable read to `body`. An error ends the call.
    func read(_ request: RangeRequest, _ body: @escaping ([KeyValue], _ revision: Int64) -> Void) {
        queues.reads.whenCurrent(now: member.now) { [self] outcome in
            if case .failure(let error) = outcome { return fail(error) }
            // The caller needs the permission in the state that is read, and not in the one that this member had before.
            guard mayRead(request.range) else { return }
            let stamp = member.permissionStamp
            // The read may be large and have to wait, because the prefix may contain any number of keys.
            queues.kv.read(request, for: writer, head: nil, whenFree: { [self] in waitForOtherReads($0, $1) }) { [self] outcome in
                if member.isOutdated(stamp), !mayRead(request.range) { return }
                switch outcome {
                case .success(let response):
                    let rows = (try? RangeResponse(decoding: response.body))?.kvs ?? []
                    body(rows.compactMap { try? KeyValue(decoding: $0) }, response.revision)
                case .failure(let error): fail(EtcdError(error))
                }
            }
        }
    }

    /// Whether the caller may read the range now. If not, the call ends with the error.
    ///
    /// Each wait for other clients begins with a read. So the first permitted read remembers the user, and later checks need only the
    /// user's current permissions: the token may have expired by then, and the client cannot send a new one.
    private func mayRead(_ range: KeyRange) -> Bool {
        do throws(EtcdError) {
            try member.authorize(.range(range), metadata)
            if metadata.user == nil { metadata.user = try member.identify(metadata)?.user }
            return true
        } catch {
            fail(error)
            return false
        }
    }

    private func waitForOtherReads(_ size: ReadSize, _ body: @escaping () -> Void) {
        queues.admission.waitForRead(size, writer) { [self] in
            if queues.admission.isStopped { return fail(.stopped) }
            if writer.isOpen { body() }
        }
    }

    /// A request for the oldest key, which owns the queue.
    var ownerRequest: RangeRequest {
        RangeRequest(key: range.key, rangeEnd: range.end, limit: 1, sortOrder: .ascend, sortTarget: .create)
    }

    /// Runs `body` once the caller's key is the oldest. Deletes the key if the client ends the call or the member stops before.
    /// - Parameter revision: the caller waits for all keys that were created at or before this revision.
    func waitForOwnership(_ key: Bytes, after revision: Int64, _ body: @escaping () -> Void) {
        whenAbandoned { [self] in
            queues.left(self)
            abandon(key)
        }
        let previous = queues.entered(self, key) { [self] in
            stopListening()
            abandon(key)
            writer.finish(.stopped)
        }
        guard writer.isOpen else { return }
        let acquired: () -> Void = { [self] in
            queues.left(self)
            body()
        }
        guard let previous else { return waitForDeletes(upTo: revision, acquired) }
        // Waits for the key of the previous call in this queue first, because this member knows that key. Searching for the newest
        // older key would mean reading the whole queue.
        read(RangeRequest(key: previous)) { [self] pairs, current in
            guard let pair = pairs.first, pair.createRevision <= revision else { return waitForDeletes(upTo: revision, acquired) }
            waitForDelete(of: pair.key, from: current) { [self] in waitForDeletes(upTo: revision, acquired) }
        }
    }

    /// Runs `body` when all keys of the queue that were created at or before `revision` are deleted.
    private func waitForDeletes(upTo revision: Int64, _ body: @escaping () -> Void) {
        let newest = RangeRequest(
            key: range.key, rangeEnd: range.end, limit: 1, sortOrder: .descend, sortTarget: .create, maxCreateRevision: revision)
        read(newest) { [self] pairs, revision in
            guard let pair = pairs.first else { return body() }
            waitForDelete(of: pair.key, from: revision) { [self] in waitForDeletes(upTo: newest.maxCreateRevision, body) }
        }
    }

    private func waitForDelete(of key: Bytes, from revision: Int64, _ body: @escaping () -> Void) {
        listen(KeyRange(key: key), from: revision) { [self] _, events in
            guard events.contains(where: { $0.type == .delete }) else { return }
            stopListening()
            body()
        }
    }

    // MARK: Listening

    /// Passes the changes of a range to `body` until `stopListening`. If the watch is cancelled, the call ends with an error.
    func listen(_ range: KeyRange, from revision: Int64, _ body: @escaping (WatchResponse, [Event]) -> Void) {
        stopListening()
        let callback = CallbackWriter(for: writer) { [self] response in
            if response.canceled { return fail(.lostWatcher) }
            if !response.events.isEmpty { body(response, response.events.compactMap { try? Event(decoding: $0) }) }
        } onFinish: { [self] error in
            fail(error ?? .lostWatcher)
        }
        watch = callback
        let create = WatchCreateRequest(key: range.key, rangeEnd: range.end, startRevision: revision)
        queues.watches.received(.create(create), metadata, callback)
        if !writer.isOpen { stopListening() }
    }

    func stopListening() {
        watch?.end()
        watch = nil
    }

    /// Runs `body` if the client ends the call.
    func whenAbandoned(_ body: @escaping () -> Void) {
        writer.whenEnded { [self] in
            stopListening()
            body()
        }
    }

    /// Removes a key from the queue. If its lease was granted for this call, revokes the lease, which also deletes the key.
    ///
    /// The member proposes the deletion in its own name. In the client's name, the proposal could be refused, because too many
    /// entries wait to be applied or the token has expired. The key would then block the queue for as long as its lease is renewed.
    func abandon(_ key: Bytes) {
        waitingKey = nil
        if revokeOwnLease() { return }
        queues.proposer.proposeInternally(.deleteRange(DeleteRangeRequest(key: key))) { _ in }
    }
}

/// Receives the responses of a watch that the member uses itself.
final class CallbackWriter: ResponseWriter {
    /// The client to which the callback passes events on. While it has too much to read, the watch sends none.
    private let client: (any ResponseWriter)?
    private var onMessage: (WatchResponse) -> Void
    private var onFinish: (EtcdError?) -> Void
    private var endCallback: (() -> Void)?
    private(set) var isOpen = true
    var queuedBytes: Int { client?.queuedBytes ?? 0 }
    var hasEventMemory: Bool { client?.hasEventMemory ?? true }
    var eventCaller: CallerName { client?.eventCaller ?? .unknown }

    init(
        for client: (any ResponseWriter)? = nil, _ onMessage: @escaping (WatchResponse) -> Void = { _ in },
        onFinish: @escaping (EtcdError?) -> Void = { _ in }
    ) {
        self.client = client
        self.onMessage = onMessage
        self.onFinish = onFinish
    }

    func send(_ message: Bytes) {
        guard isOpen, let response = try? WatchResponse(decoding: message) else { return }
        onMessage(response)
    }

    func succeed(_ message: Bytes) {
        send(message)
        finish(nil)
    }

    func finish(_ error: EtcdError?) {
        guard isOpen else { return }
        let callback = onFinish
        close()
        callback(error)
    }

    func whenWritable(_ body: @escaping () -> Void) { if let client { client.whenWritable(body) } else { body() } }
    func whenEnded(_ body: @escaping () -> Void) {
        if isOpen { endCallback = body } else { body() }
    }

    /// Ends the watch, because its user needs no more events.
    func end() {
        guard isOpen else { return }
        let callback = endCallback
        close()
        callback?()
    }

    /// Releases the callbacks to break a reference cycle: they refer to the operation that uses the watch, which refers to this
    /// writer.
    private func close() {
        isOpen = false
        endCallback = nil
        onMessage = { _ in }
        onFinish = { _ in }
    }
}
