// The lease service. Grants and revocations go through the log, but only the leader measures the remaining time.

import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import EtcdTracing
import EtcdWireFormat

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
    private var streamsRequiringLeader: [ObjectIdentifier: any ResponseWriter] = [:]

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
        admission.turns.read(keys: lessor.leases.count + (member.isAuthEnabled ? lessor.attachedKeys.count : 0), bytes: 0)
        try member.authorize(.allLeases, metadata)
        let (leases, revision) = (lessor.deadlinesOfAll, member.latestRevision)
        let head = member.responseHead
        if leases.count <= ReadCost.smallKeysMax {
            return writer.succeed(LeaseDeadline.list(leases, revision: revision, head: head))
        }
        jobs.run(.leases(leases, revision: revision, head), for: writer.caller) { result in
            if case .leases(let message) = result { writer.succeed(message) }
        }
    }

    /// Checks a permission for all keys of a lease. The compared keys count for `RequestTurns`: a lease may have a million, and a
    /// client may send any number of requests that need a new comparison.
    private func authorize(_ kind: PermissionKind, keysOf id: LeaseID, _ metadata: CallMetadata) throws(EtcdError) {
        var comparedKeys = 0
        defer { if comparedKeys > 0 { admission.turns.read(keys: comparedKeys, bytes: 0) } }
        try member.authorize(kind, keysOf: id, metadata, &comparedKeys)
    }

    // MARK: Remaining time

    func timeToLive(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let query = try decode(request, LeaseQuery.init(_:))
        try member.authorize(.anyUser, metadata)
        // Reading the keys needs a permission, reading the remaining time does not.
        if query.wantsKeys { try authorize(.read, keysOf: query.id, metadata) }
        let stamp = query.wantsKeys ? member.permissionStamp : .none
        timeToLive(query, metadata, writer, deadline: member.now + member.settings.services.requestTimeout, stamp)
    }

    /// Responds with the remaining time, which only the leader knows.
    private func timeToLive(
        _ query: LeaseQuery, _ metadata: CallMetadata, _ writer: any ResponseWriter, deadline: Instant, _ stamp: PermissionStamp
    ) {
        if forwarder.isStopped { return writer.finish(.stopped) }
        if member.now >= deadline { return writer.finish(member.leaderTimeoutError) }
        let again: () -> Void = { [self] in
            if writer.isOpen { timeToLive(query, metadata, writer, deadline: deadline, stamp) }
        }
        if member.raftStatus.lead == 0 || (member.isLeader && member.isLagging) { return forwarder.retry(again) }
        if member.isLeader {
            let respond: (Result<Void, EtcdError>) -> Void = { [self] outcome in
                if case .failure(let error) = outcome { return writer.finish(error) }
                respondAsLeader(query, metadata, writer, stamp, orRetry: again)
            }
            return reads.wait(.callback(respond), now: member.now)
        }
        forwarder.forward(.timeToLive(query.id, wantsKeys: query.wantsKeys), for: writer, until: deadline) { [self] response in
            if member.isOutdated(stamp) { return writer.finish(.authOldRevision) }
            switch response {
            case .http(200, let body):
                if query.wantsKeys { return respond(body, metadata, writer, stamp, orRetry: again) }
                guard let (fields, _) = LeaseTime.fields(inForwarded: body) else { return forwarder.retry(again) }
                writer.succeed(member.message(member.view.latestRevision, fields))
            case .http(404, _):
                writer.succeed(member.message(member.view.latestRevision, LeaseTime.unknown(query.id)))
            default: forwarder.retry(again)
            }
        }
    }

    /// Responds with the keys that the leader has returned. Others may have attached some since the request arrived. So the caller
    /// needs the permission for these keys, in a state that is at least as new as the leader's was.
    private func respond(
        _ body: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter, _ stamp: PermissionStamp,
        orRetry again: @escaping () -> Void
    ) {
        let respond: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            if case .failure(let error) = outcome { return writer.finish(error) }
            respondWhenCurrent(body, metadata, writer, stamp, orRetry: again)
        }
        reads.wait(.callback(respond), now: member.now)
    }

    private func respondWhenCurrent(
        _ body: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter, _ stamp: PermissionStamp,
        orRetry again: @escaping () -> Void
    ) {
        // The callers take turns, because a lease may have a million keys, and thousands of calls may share the leader's response.
        if admission.turns.isOverForReads {
            return admission.waitForTurn(writer, requestBytes: 0) { [self] in
                respondWhenCurrent(body, metadata, writer, stamp, orRetry: again)
            }
        }
        guard writer.isOpen else { return }
        guard let (fields, keys) = LeaseTime.fields(inForwarded: body) else { return forwarder.retry(again) }
        admission.turns.read(keys: keys.count, bytes: 0)
        do throws(EtcdError) {
            if member.isOutdated(stamp) { throw .authOldRevision }
            try member.authorize(.keys(keys), metadata)
            writer.succeed(member.message(member.view.latestRevision, fields))
        } catch {
            writer.finish(error)
        }
    }

    private func respondAsLeader(
        _ query: LeaseQuery, _ metadata: CallMetadata, _ writer: any ResponseWriter, _ stamp: PermissionStamp,
        orRetry again: @escaping () -> Void
    ) {
        // A lease may have a million keys, and a client may send any number of these requests.
        if query.wantsKeys, admission.turns.isOverForReads {
            return admission.waitForTurn(writer, requestBytes: 0) { [self] in
                respondAsLeader(query, metadata, writer, stamp, orRetry: again)
            }
        }
        // If the leadership has ended in the meantime, this lessor knows only the granted time.
        guard member.lessor.isPrimary else { return forwarder.retry(again) }
        // Others may have attached keys since the request arrived.
        do throws(EtcdError) {
            if query.wantsKeys { try authorize(.read, keysOf: query.id, metadata) }
        } catch {
            return writer.finish(error)
        }
        let (revision, time) = (member.latestRevision, LeaseTime(query, member.lessor, now: member.now))
        admission.turns.read(keys: time.keyCount, bytes: 0)
        encode(time) { [self] fields in
            if member.isOutdated(stamp) { return writer.finish(.authOldRevision) }
            writer.succeed(member.message(revision, fields))
        }
    }

    /// Encodes the fields of the response. Another thread sorts the keys if there are many.
    func encode(_ time: LeaseTime, _ body: @escaping (Bytes) -> Void) {
        if time.keyCount <= ReadCost.smallKeysMax { return body(time.fields) }
        jobs.run(.leaseTime(time)) { result in
            if case .leaseTime(let fields) = result { body(fields) }
        }
    }

    // MARK: Keepalives

    /// Handles one request of a keepalive stream. The stream stays open even if the lease does not exist.
    func keepAlive(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if metadata.requiresLeader, !registerForLeaderLoss(writer) { return writer.finish(.noLeader) }
        if metadata.token == nil || !member.isAuthEnabled { return renew(request, metadata, writer) }
        authorizer.whenTokenIsKnown(metadata, writer, requestBytes: request.memoryBytes) { [self] in renew(request, metadata, writer) }
    }

    /// Registers a stream that ends after a while without a leader.
    /// - Returns: false if the stream begins while there is no leader.
    private func registerForLeaderLoss(_ writer: any ResponseWriter) -> Bool {
        let key = ObjectIdentifier(writer)
        if streamsRequiringLeader[key] != nil { return true }
        if member.raftStatus.lead == 0 { return false }
        streamsRequiringLeader[key] = writer
        return true
    }

    /// Called when there has been no leader for too long.
    func endStreamsRequiringLeader() {
        let streams = streamsRequiringLeader
        streamsRequiringLeader = [:]
        for writer in streams.values where writer.isOpen { writer.finish(.noLeader) }
    }

    func forgetClosedStreams() {
        if !streamsRequiringLeader.isEmpty { streamsRequiringLeader = streamsRequiringLeader.filter { $0.value.isOpen } }
    }

    private func renew(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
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
        renew(id, for: writer, deadline: member.now + member.settings.services.requestTimeout) { [self, traceKey] outcome in
            if let traceKey { writer.trace?.endRequest(traceKey) }
            switch outcome {
            case .success(let ttl): writer.send(renewed(id, ttl: ttl, revision))
            case .failure(let error): writer.finish(error)
            }
        }
    }

    private func renewed(_ id: LeaseID, ttl: Int64, _ revision: Int64) -> Bytes {
        var writer = member.message(revision, term: member.raftStatus.term, capacity: 24)
        LeaseTime.writeRenewed(id, ttl: ttl, into: &writer)
        return writer.bytes
    }

    /// Renews a lease, here or on the leader.
    /// - Parameter finish: gets the time to live in seconds; 0 if the lease does not exist, which is not an error.
    private func renew(
        _ id: LeaseID, for writer: any ResponseWriter, deadline: Instant, _ finish: @escaping (Result<Int64, EtcdError>) -> Void
    ) {
        if forwarder.isStopped { return finish(.failure(.stopped)) }
        if member.now >= deadline { return finish(.failure(member.leaderTimeoutError)) }
        let again: () -> Void = { [self] in
            if writer.isOpen { renew(id, for: writer, deadline: deadline, finish) }
        }
        if member.raftStatus.lead == 0 { return forwarder.retry(again) }
        if member.isLeader {
            return whenLeading { [self] leads in
                // An entry that is committed and not yet applied may grant the lease.
                guard leads, mayRenew(id), !isBeingRevoked(id) else { return forwarder.retry(again) }
                renewAsLeader(id) { [self] outcome in
                    switch outcome {
                    case .success(let ttl): finish(.success(ttl))
                    case .failure(.leaseNotFound): finish(.success(0))
                    case .failure(.notPrimary): forwarder.retry(again)
                    case .failure(let error): finish(.failure(error))
                    }
                }
            }
        }
        forwarder.forward(.renewLease(id), for: writer, until: deadline) { [self] response in
            switch response {
            case .http(200, let body):
                guard let ttl = LeaseTime.renewedTTL(body) else { return forwarder.retry(again) }
                finish(.success(ttl))
            case .http(404, _): finish(.success(0))
            case .http(Self.revocationStatus, _): whenRevoked(id, until: member.now + Self.revocationWait, again)
            default: forwarder.retry(again)
            }
        }
    }

    /// The longest time until a member asks the leader again about an expired lease. The leader may have failed before it revoked
    /// the lease.
    private static let revocationWait: Duration = .seconds(1)

    /// Runs `body` when this member has applied the revocation of a lease, or at `end`.
    func whenRevoked(_ id: LeaseID, until end: Instant, _ body: @escaping () -> Void) {
        forwarder.retry { [self] in
            if forwarder.isStopped || member.now >= end || !member.lessor.contains(id) { return body() }
            whenRevoked(id, until: end, body)
        }
    }
}
