// The lease service. Grants and revocations go through the log, but only the leader measures the remaining time.

import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import EtcdTracing
import EtcdWireFormat

/// A `LeaseTimeToLive` call.
struct TimeToLiveCall {
    let query: LeaseQuery
    let metadata: CallMetadata
    let writer: any ResponseWriter
    let deadline: Instant
    let stamp: PermissionStamp
}

/// Gets the remaining time of a lease, and its keys.
enum LeaseTimeRecipient {
    /// - Parameter revision: the revision for the header of the response.
    case client(TimeToLiveCall, revision: Int64)
    case follower(token: UInt64)
}

/// One request of a keepalive stream that has to wait.
struct KeepAlive {
    let lease: LeaseID
    let writer: any ResponseWriter
    let deadline: Instant
    /// The revision for the header of the response.
    var revision: Int64 = 0
    /// The commit index when the request arrived.
    var index: LogIndex = 0
    /// Identifies the span of the request; nil if the stream is not traced.
    var traceKey: Int64?
}

final class LeaseService {
    let member: MemberState
    let proposer: RequestProposer
    private let authorizer: CallAuthorizer
    let reads: ReadIndexQueue
    let forwarder: LeaderForwarder
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    let recorder: RequestRecorder
    /// Keepalive streams that end after a while without a leader.
    private var streamsRequiringLeader: [ObjectIdentifier: (number: Int, writer: any ResponseWriter)] = [:]
    /// Numbers these streams, so that they end in the same order in each run of a simulation.
    private var streamsRegistered = 0

    init(_ shared: SharedComponents) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        forwarder = shared.forwarder
        admission = shared.admission
        jobs = shared.jobs
        recorder = shared.recorder
    }

    // MARK: Grants and revocations

    func grant(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        var grant = try decode(request, LeaseGrantRequest.init(decoding:))
        try member.authorize(.anyUser, metadata)
        if grant.id == 0 { grant.id = proposer.newLeaseID() }
        recorder.metrics.grantedTTLs.append(grant.ttl)
        recorder.trace(writer) { $0.begin("lease_grant", [SpanAttribute("id", grant.id), SpanAttribute("ttl", grant.ttl)]) }
        proposer.propose(.leaseGrant, grant.encoded(), metadata, for: .client(writer))
    }

    func revoke(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let revoke = try decode(request, LeaseRevokeRequest.init(decoding:))
        try member.authorize(.anyUser, metadata)
        recorder.trace(writer) { $0.begin("lease_revoke", [SpanAttribute("id", revoke.id)]) }
        let encoded = LoggedRequest.make(from: request, size: revoke.encodedSize, encoded: revoke.encoded())
        proposer.propose(.leaseRevoke, encoded, metadata, for: .client(writer))
    }

    func leases(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.anyUser, metadata)
        // There may be a million leases, and a client may send any number of these requests. The permission is checked for each
        // key, and may be missing only for the last one.
        let lessor = member.lessor
        admission.budget.read(keys: lessor.leases.count + (member.isAuthEnabled ? lessor.attachedKeyCount : 0), bytes: 0)
        try member.authorize(.allLeases, metadata)
        let (leases, revision) = (lessor.deadlinesOfAll, member.latestRevision)
        let head = member.responseHead
        if leases.count <= ReadCost.smallKeysMax {
            return writer.succeed(LeaseDeadline.list(leases, revision: revision, head: head))
        }
        jobs.run(.leases(leases, revision: revision, head), for: writer.caller, then: .leases(writer))
    }

    /// Checks a permission for all keys of a lease. The compared keys count for the budget: a lease may have a million, and a
    /// client may send any number of requests that need a new comparison.
    private func authorize(_ kind: PermissionKind, keysOf id: LeaseID, _ metadata: CallMetadata) throws(EtcdError) {
        var comparedKeys = 0
        defer { if comparedKeys > 0 { admission.budget.read(keys: comparedKeys, bytes: 0) } }
        try member.authorize(kind, keysOf: id, metadata, &comparedKeys)
    }

    // MARK: Remaining time

    func timeToLive(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let query = try decode(request, LeaseQuery.init(_:))
        try member.authorize(.anyUser, metadata)
        // Reading the keys needs a permission, reading the remaining time does not.
        if query.wantsKeys { try authorize(.read, keysOf: query.id, metadata) }
        let stamp = query.wantsKeys ? member.permissionStamp : .none
        let deadline = member.now + member.settings.services.requestTimeout
        attempt(TimeToLiveCall(query: query, metadata: metadata, writer: writer, deadline: deadline, stamp: stamp))
    }

    /// Finds the remaining time, which only the leader knows.
    func attempt(_ call: TimeToLiveCall) {
        if forwarder.isStopped { return call.writer.finish(.stopped) }
        if member.now >= call.deadline { return call.writer.finish(member.leaderTimeoutError) }
        if member.raftStatus.lead == 0 || (member.isLeader && member.isLagging) { return forwarder.retry(.timeToLive(call)) }
        if member.isLeader { return reads.wait(then: .timeToLive(call), now: member.now) }
        forwarder.forward(.timeToLive(call.query.id, wantsKeys: call.query.wantsKeys), then: .timeToLive(call))
    }

    func leaderResponded(to call: TimeToLiveCall, _ response: ForwardedResponse) {
        if member.isOutdated(call.stamp) { return call.writer.finish(.authOldRevision) }
        switch response {
        // Others may have attached keys since the request arrived. So the caller needs the permission for the returned keys, in a
        // state that is at least as new as the leader's was.
        case .http(200, let body) where call.query.wantsKeys: reads.wait(then: .leaseKeys(call, body: body), now: member.now)
        case .http(200, let body):
            guard let (fields, _) = LeaseTime.fields(inForwarded: body) else { return forwarder.retry(.timeToLive(call)) }
            call.writer.succeed(member.message(member.view.latestRevision, fields))
        case .http(404, _): call.writer.succeed(member.message(member.view.latestRevision, LeaseTime.unknown(call.query.id)))
        default: forwarder.retry(.timeToLive(call))
        }
    }

    /// Responds with the keys that the leader has returned.
    func respond(to call: TimeToLiveCall, withKeysIn body: Bytes) {
        let writer = call.writer
        // The callers take turns, because a lease may have a million keys, and thousands of calls may share the leader's response.
        if admission.budget.isOver(for: .reads) { return admission.park(writer, until: .turn, then: .leaseKeys(call, body: body)) }
        guard writer.isOpen else { return }
        guard let (fields, keys) = LeaseTime.fields(inForwarded: body) else { return forwarder.retry(.timeToLive(call)) }
        admission.budget.read(keys: keys.count, bytes: 0)
        do throws(EtcdError) {
            if member.isOutdated(call.stamp) { throw .authOldRevision }
            try member.authorize(.keys(keys), call.metadata)
            writer.succeed(member.message(member.view.latestRevision, fields))
        } catch {
            writer.finish(error)
        }
    }

    func respondAsLeader(to call: TimeToLiveCall) {
        let query = call.query
        // A lease may have a million keys, and a client may send any number of these requests.
        if query.wantsKeys, admission.budget.isOver(for: .reads) {
            return admission.park(call.writer, until: .turn, then: .timeToLive(call))
        }
        // If the leadership has ended in the meantime, this lessor knows only the granted time.
        guard member.lessor.isPrimary else { return forwarder.retry(.timeToLive(call)) }
        // Others may have attached keys since the request arrived.
        do throws(EtcdError) {
            if query.wantsKeys { try authorize(.read, keysOf: query.id, call.metadata) }
        } catch {
            return call.writer.finish(error)
        }
        let time = LeaseTime(query, member.lessor, now: member.now)
        admission.budget.read(keys: time.keyCount, bytes: 0)
        encode(time, for: .client(call, revision: member.latestRevision))
    }

    /// Encodes the fields of the response. Another thread sorts the keys if there are many.
    func encode(_ time: LeaseTime, for recipient: LeaseTimeRecipient) {
        if time.keyCount <= ReadCost.smallKeysMax { return respond(to: recipient, fields: time.fields) }
        jobs.run(.leaseTime(time), then: .leaseTime(recipient))
    }

    func respond(to recipient: LeaseTimeRecipient, fields: Bytes) {
        switch recipient {
        case .client(let call, _) where member.isOutdated(call.stamp): call.writer.finish(.authOldRevision)
        case .client(let call, let revision): call.writer.succeed(member.message(revision, fields))
        case .follower(let token): member.respond(toFollower: token, .http(status: 200, body: LeaseTime.forwarded(fields)))
        }
    }

    // MARK: Keepalives

    /// Handles one request of a keepalive stream. The stream stays open even if the lease does not exist.
    func keepAlive(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if metadata.requiresLeader, !registerForLeaderLoss(writer) { return writer.finish(.noLeader) }
        if authorizer.isTokenKnown(metadata, otherwise: .request(request, metadata, writer)) { renew(request, metadata, writer) }
    }

    /// Registers a stream that ends after a while without a leader.
    /// - Returns: false if the stream begins while there is no leader.
    private func registerForLeaderLoss(_ writer: any ResponseWriter) -> Bool {
        let key = ObjectIdentifier(writer)
        if streamsRequiringLeader[key] != nil { return true }
        if member.lacksLeader { return false }
        streamsRegistered += 1
        streamsRequiringLeader[key] = (streamsRegistered, writer)
        return true
    }

    /// Called when there has been no leader for too long.
    func endStreamsRequiringLeader() {
        let streams = streamsRequiringLeader.values.sorted { $0.number < $1.number }
        streamsRequiringLeader = [:]
        for (_, writer) in streams where writer.isOpen { writer.finish(.noLeader) }
    }

    func forgetClosedStreams() {
        if !streamsRequiringLeader.isEmpty { streamsRequiringLeader = streamsRequiringLeader.filter { $0.value.writer.isOpen } }
    }

    /// Handles a keepalive request whose token is known.
    func renew(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        let id: LeaseID
        do throws(EtcdError) {
            id = try request.renewedLease()
            // A renewal keeps the lease's keys alive, so it needs permission to write them.
            try authorize(.write, keysOf: id, metadata)
        } catch {
            return writer.finish(error)
        }
        var traceKey: Int64?
        recorder.trace(writer) { trace in
            let key = trace.newRequestKey()
            trace.beginRequest(key, "lease_renew", [SpanAttribute("id", id)])
            traceKey = key
        }
        // The header has the revision from before the renewal. At a later one, another client may have revoked the lease.
        let revision = member.latestRevision
        if let ttl = renewAtOnce(id) {
            if let traceKey { writer.trace?.endRequest(traceKey) }
            return writer.send(renewed(id, ttl: ttl, revision))
        }
        let deadline = member.now + member.settings.services.requestTimeout
        let index = member.raftStatus.commit
        attempt(KeepAlive(lease: id, writer: writer, deadline: deadline, revision: revision, index: index, traceKey: traceKey))
    }

    /// - Parameter outcome: the time to live in seconds; 0 if the lease does not exist, which is not an error.
    func respond(to keepAlive: KeepAlive, _ outcome: Result<Int64, EtcdError>) {
        if let key = keepAlive.traceKey { keepAlive.writer.trace?.endRequest(key) }
        switch outcome {
        case .success(let ttl): keepAlive.writer.send(renewed(keepAlive.lease, ttl: ttl, keepAlive.revision))
        case .failure(let error): keepAlive.writer.finish(error)
        }
    }

    private func renewed(_ id: LeaseID, ttl: Int64, _ revision: Int64) -> Bytes {
        var writer = member.message(revision, term: member.raftStatus.term, capacity: 24)
        LeaseTime.writeRenewed(id, ttl: ttl, into: &writer)
        return writer.bytes
    }

    /// Renews a lease, here or on the leader.
    func attempt(_ keepAlive: KeepAlive) {
        if forwarder.isStopped { return respond(to: keepAlive, .failure(.stopped)) }
        if member.now >= keepAlive.deadline { return respond(to: keepAlive, .failure(member.leaderTimeoutError)) }
        if member.raftStatus.lead == 0 { return forwarder.retry(.keepAlive(keepAlive)) }
        if member.isLeader { return checkLeadership(for: .client(keepAlive)) }
        forwarder.forward(.renewLease(keepAlive.lease), then: .keepAlive(keepAlive))
    }

    /// The longest time until a member asks the leader again about an expired lease. The leader may have failed before it revoked
    /// the lease.
    private static let revocationWait: Duration = .seconds(1)

    func leaderResponded(to keepAlive: KeepAlive, _ response: ForwardedResponse) {
        switch response {
        case .http(200, let body):
            guard let ttl = LeaseTime.renewedTTL(body) else { return forwarder.retry(.keepAlive(keepAlive)) }
            respond(to: keepAlive, .success(ttl))
        case .http(404, _): respond(to: keepAlive, .success(0))
        case .http(Self.revocationStatus, _): forwarder.retry(.revocation(.client(keepAlive), end: member.now + Self.revocationWait))
        default: forwarder.retry(.keepAlive(keepAlive))
        }
    }
}
