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

/// One caller's operation on a queue: a series of transactions, reads and watches. Each names the step that gets its result.
final class KeyQueueOperation {
    /// Why the caller puts its key into the queue.
    enum Entry {
        case lock
        case campaign(value: Bytes)
    }

    /// The wait until the caller's key is the oldest one.
    struct Ownership {
        let key: Bytes
        /// The caller waits for all keys that were created before this revision.
        let createRevision: Int64
        /// For a campaign, the lease and the revision of the response; nil for a lock.
        var campaign: (lease: LeaseID, revision: Int64)?
    }

    enum AfterTxn {
        case entered(LeaseID, isCampaign: Bool)
        case proclaimed
        case resigned
    }

    enum AfterRead {
        /// The caller's key was read, because it may have been deleted during the wait.
        case ownKey(Ownership)
        case leader
        case observedLeader
        /// The key of the previous call on this member was read.
        case previousCall(Ownership)
        /// The newest key before the caller's was read.
        case predecessor(Ownership)
    }

    enum AfterEvents {
        case predecessorDeleted(Ownership)
        /// An observed election has no leader yet.
        case firstCandidate
        case leaderChanged
    }

    /// The time to live in seconds of a lease that is granted to a caller without one, as in etcd's sessions.
    static let sessionTTL: Int64 = 60

    let queues: KeyQueues
    let name: Bytes
    let prefix: Bytes
    private var metadata: CallMetadata
    let writer: any ResponseWriter
    private(set) var watch: KeyQueueWatch?
    private var hasListened = false
    /// The lease that was granted for this call only; nil if the caller has a lease of its own.
    private var ownLease: LeaseID?
    /// Nil before the call puts its key, after its end, and if it has `ownLease`.
    private var keyUse: QueueKeys.Use?
    /// The caller's key while older ones may exist.
    private(set) var queuedKey: Bytes?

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

    /// Puts the caller's key into the queue. If the caller has no lease, it gets one, but only if it has permission to put the key.
    func enter(_ entry: Entry, lease: LeaseID) {
        guard lease == 0 else { return putKey(entry, lease) }
        let lease = queues.proposer.newLeaseID()
        let txn = request(for: entry, lease)
        if queues.authorizer.isPermitted(
            .decoded(.txn(txn)), memoryBytes: txn.encodedSize, metadata, otherwise: .keyQueueLease(self, entry, lease))
        {
            grant(lease, for: entry)
        }
    }

    func grant(_ lease: LeaseID, for entry: Entry) {
        let grant = LeaseGrantRequest(ttl: Self.sessionTTL, id: lease)
        queues.proposer.propose(.leaseGrant, grant.encoded(), metadata, for: .step(.keyQueueLease(self, entry, lease)))
    }

    func granted(_ lease: LeaseID, for entry: Entry, _ outcome: Result<Reply, EtcdError>) {
        if case .failure(let error) = outcome { return writer.finish(error) }
        ownLease = lease
        if writer.isOpen { putKey(entry, lease) } else { releaseKey() }
    }

    /// The transaction that puts the caller's key into the queue. It puts an existing key again, see `QueueKeys`, which keeps its place.
    /// It also counts the keys: a caller whose key is the only one has won. The count comes from the index, whereas finding the oldest
    /// key would mean reading the whole queue.
    private func request(for entry: Entry, _ lease: LeaseID) -> TxnRequest {
        let key = key(of: lease)
        var put = PutRequest(key: key, lease: lease)
        var again = put
        switch entry {
        // The holder of a lock may have stored a value in its key.
        case .lock: again.ignoreValue = true
        case .campaign(let value): (put.value, again.value) = (value, value)
        }
        let length = RequestOp.range(RangeRequest(key: range.key, rangeEnd: range.end, countOnly: true))
        return TxnRequest(
            compare: [Compare(key: key, createRevision: 0)], success: [.put(put), length],
            failure: [.range(RangeRequest(key: key, keysOnly: true)), .put(again), length])
    }

    private func putKey(_ entry: Entry, _ lease: LeaseID) {
        if ownLease == nil { keyUse = queues.keys.use(key(of: lease), in: range) }
        let isCampaign = if case .campaign = entry { true } else { false }
        transact(request(for: entry, lease), then: .entered(lease, isCampaign: isCampaign))
    }

    /// Also called if the transaction is applied after its timeout has ended the call.
    private func entered(_ lease: LeaseID, isCampaign: Bool, _ response: TxnResponse, _ revision: Int64) {
        let (key, previous) = (key(of: lease), response.succeeded ? nil : response.pair(0))
        let put = QueueKeys.Put(
            createRevision: previous?.createRevision ?? revision, modRevision: revision, previousRevision: previous?.modRevision)
        if ownLease == nil, keyUse == nil { keyUse = queues.keys.use(key, in: range) }
        keyUse?.record(put, isAwaited: writer.isOpen)
        guard writer.isOpen else { return releaseKey() }
        let ownership = Ownership(key: key, createRevision: put.createRevision, campaign: isCampaign ? (lease, revision) : nil)
        if case .range(let queue)? = response.responses.last, queue.count <= 1 { return win(ownership, revision) }
        wait(for: ownership)
    }

    /// Tells the client that its key is the oldest one at this revision.
    private func win(_ ownership: Ownership, _ revision: Int64) {
        guard writer.isOpen else { return releaseKey() }
        keyUse?.won(ownership.createRevision)
        queues.keys.end(&keyUse)
        // The client knows the key, and is responsible for it from now on.
        ownLease = nil
        guard let campaign = ownership.campaign else { return LockService.respond(self, locked: ownership.key, revision) }
        let leader = LeaderKey(name: name, key: ownership.key, revision: ownership.createRevision, lease: campaign.lease)
        ElectionService.respond(self, elected: leader, campaign.revision)
    }

    /// Ends the call with an error, and gives up its key: the queue would otherwise pass to a caller that no longer waits.
    func fail(_ error: EtcdError) {
        leaveQueue()
        writer.finish(error)
    }

    /// Runs a transaction. An error ends the call.
    func transact(_ request: TxnRequest, then next: AfterTxn) {
        queues.proposer.propose(.txn, request.encoded(), metadata, for: .step(.keyQueueTxn(self, next)))
    }

    func transacted(_ outcome: Result<Reply, EtcdError>, then next: AfterTxn) {
        let reply: Reply
        do throws(EtcdError) { reply = try outcome.get() } catch { return fail(error) }
        guard let response = try? TxnResponse(decoding: reply.body) else {
            return fail(EtcdError(code: .internalError, message: "malformed transaction response"))
        }
        let revision = reply.revision ?? 0
        switch next {
        case .entered(let lease, let isCampaign): entered(lease, isCampaign: isCampaign, response, revision)
        case .proclaimed where !response.succeeded: fail(.electionNotLeader)
        case .proclaimed, .resigned: succeed(revision, Bytes())
        }
    }

    /// Makes a linearizable read. An error ends the call.
    func read(_ request: RangeRequest, then next: AfterRead) { queues.reads.wait(then: .keyQueue(self, request, next), now: member.now) }

    func readCurrent(_ request: RangeRequest, then next: AfterRead) {
        // The caller needs the permission in the state that is read, and not in the one that this member had before.
        guard mayRead(request.range) else { return }
        // The read may be large and have to wait, because the prefix may contain any number of keys.
        queues.kv.read(
            RangeRead(request: request, writer: writer, head: nil, stamp: member.permissionStamp, recipient: .keyQueue(self, next)))
    }

    func finishRead(_ read: RangeRead, _ outcome: Result<RangeResult, MVCCError>, then next: AfterRead) {
        if member.isOutdated(read.stamp), !mayRead(read.request.range) { return }
        let result: RangeResult
        do throws(MVCCError) { result = try outcome.get() } catch { return fail(EtcdError(error)) }
        let pair = (try? RangeResponse(decoding: result.body))?.kvs.first.flatMap { try? KeyValue(decoding: $0) }
        let revision = result.revision
        switch next {
        case .ownKey(let ownership):
            // A key that was deleted and put again has another place in the queue.
            if pair?.createRevision == ownership.createRevision { return win(ownership, revision) }
            fail(ownership.campaign == nil ? .mutexSessionExpired : .electionNotLeader)
        case .leader: ElectionService.respond(self, leader: pair, revision)
        case .observedLeader: ElectionService.follow(self, leader: pair, revision)
        case .previousCall(let ownership):
            guard let pair, pair.createRevision < ownership.createRevision else { return findPredecessor(ownership) }
            listen(KeyRange(key: pair.key), from: revision, then: .predecessorDeleted(ownership))
        case .predecessor(let ownership):
            guard let pair else { return acquired(ownership) }
            listen(KeyRange(key: pair.key), from: revision, then: .predecessorDeleted(ownership))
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

    /// A request for the oldest key, which owns the queue.
    var ownerRequest: RangeRequest {
        RangeRequest(key: range.key, rangeEnd: range.end, limit: 1, sortOrder: .ascend, sortTarget: .create)
    }

    // MARK: Waiting for older keys

    /// Waits until the caller's key is the oldest. Abandons the key if the client ends the call or the member stops before.
    private func wait(for ownership: Ownership) {
        queuedKey = ownership.key
        if queues.isDraining { return giveUp() }
        queues.add(self)
        guard let previous = queues.entered(self) else { return findPredecessor(ownership) }
        // Waits for the key of the previous call in this queue first, because this member knows that key. Searching for the newest
        // older key would mean reading the whole queue.
        read(RangeRequest(key: previous), then: .previousCall(ownership))
    }

    private func findPredecessor(_ ownership: Ownership) {
        let newest = RangeRequest(
            key: range.key, rangeEnd: range.end, limit: 1, sortOrder: .descend, sortTarget: .create,
            maxCreateRevision: ownership.createRevision - 1)
        read(newest, then: .predecessor(ownership))
    }

    private func acquired(_ ownership: Ownership) {
        queuedKey = nil
        read(RangeRequest(key: ownership.key), then: .ownKey(ownership))
    }

    /// Ends the call if it waits for older keys, because the member is about to stop.
    func giveUp() { if queuedKey != nil { fail(.stopped) } }

    /// To be called when the call ends without having won.
    func leaveQueue() {
        stopListening()
        queuedKey = nil
        releaseKey()
    }

    // MARK: Listening

    /// Watches a range until `stopListening`. If the watch is cancelled, the call ends with an error.
    func listen(_ range: KeyRange, from revision: Int64, then next: AfterEvents) {
        stopListening()
        guard writer.isOpen else { return }
        let watch = KeyQueueWatch(self, next, isLimited: !hasListened && queuedKey == nil)
        hasListened = true
        self.watch = watch
        queues.watches.received(.create(WatchCreateRequest(key: range.key, rangeEnd: range.end, startRevision: revision)), metadata, watch)
    }

    fileprivate func received(_ response: WatchResponse, then next: AfterEvents) {
        if response.canceled { return fail(response.cancelReason == EtcdError.limitExceeded.message ? .limitExceeded : .lostWatcher) }
        let events = response.events.compactMap { try? Event(decoding: $0) }
        switch next {
        case .predecessorDeleted(let ownership):
            guard events.contains(where: { $0.type == .delete }) else { return }
            stopListening()
            findPredecessor(ownership)
        case .firstCandidate:
            if let pair = events.first(where: { $0.type == .put })?.kv { ElectionService.follow(self, leader: pair, pair.modRevision) }
        case .leaderChanged: ElectionService.report(self, events, revision: response.header?.revision)
        }
    }

    func stopListening() {
        guard let watch = watch.take() else { return }
        watch.operation = nil
        queues.watches.ended(ObjectIdentifier(watch))
    }

    /// Ends the call's use of its key. If the lease was granted for this call, revokes it, because nobody else knows it.
    /// That also deletes the key.
    private func releaseKey() {
        if let lease = ownLease.take() { queues.proposer.proposeInternally(.leaseRevoke(LeaseRevokeRequest(id: lease)), then: .nothing) }
        queues.keys.end(&keyUse)
    }
}

/// Receives the responses of an operation's watch. While the operation's client has too much to read, the watch sends no events.
final class KeyQueueWatch: ResponseWriter {
    /// Nil when the watch has ended.
    fileprivate var operation: KeyQueueOperation?
    private let client: any ResponseWriter
    private let next: KeyQueueOperation.AfterEvents
    /// Whether the caller's limit for watches may refuse this one. That is only so for the first watch of an observer: a call that waits
    /// in a queue must not lose its place, and later watches only replace earlier ones.
    let isLimited: Bool

    init(_ operation: KeyQueueOperation, _ next: KeyQueueOperation.AfterEvents, isLimited: Bool) {
        self.isLimited = isLimited
        self.operation = operation
        self.next = next
        client = operation.writer
    }

    var isOpen: Bool { operation != nil }
    var queuedBytes: Int { client.queuedBytes }
    var hasEventMemory: Bool { client.hasEventMemory }
    var caller: CallerName { client.caller }

    func send(_ message: Bytes) {
        if let operation, let response = try? WatchResponse(decoding: message) { operation.received(response, then: next) }
    }

    func succeed(_ message: Bytes) {
        send(message)
        finish(nil)
    }

    func finish(_ error: EtcdError?) { operation?.fail(error ?? .lostWatcher) }
}
