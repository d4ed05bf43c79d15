// The leader's part of the lease service: renews leases, responds to members that forward requests of their
// clients, and revokes expired leases.
//
// A leader that was disconnected or paused may have been replaced without noticing, and must not decide about leases then. So
// it asks a quorum first, unless one has confirmed its leadership so recently that no other member can have been elected since.

import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

/// A request about a lease that another member has forwarded.
struct FollowerRequest {
    enum Kind {
        /// `/leases`.
        /// - Parameter waits: whether the response for an expired lease waits until the lease is revoked, at most until the deadline.
        case renewal(waits: Bool)
        /// `/leases/internal`.
        case timeToLive(wantsKeys: Bool)
    }

    let kind: Kind
    let lease: LeaseID
    let token: UInt64
    /// The commit index when the request arrived.
    let index: LogIndex
    let deadline: Instant
}

/// The renewal of a lease.
enum Renewal {
    case client(KeepAlive)
    case follower(FollowerRequest)

    var lease: LeaseID {
        switch self {
        case .client(let keepAlive): keepAlive.lease
        case .follower(let request): request.lease
        }
    }
}

extension LeaseService {
    /// How long a forwarded request waits for committed entries to be applied. One of them may grant the lease.
    private static let applyWait: Duration = .seconds(1)
    /// The HTTP status for a forwarded renewal of a lease that is being revoked. Go's members don't know it and repeat the request.
    static let revocationStatus = 409

    // MARK: Renewals

    /// Renews a lease in the usual case, in which there is nothing to wait for.
    /// - Returns: the time to live in seconds; nil if the renewal needs more steps.
    func renewAtOnce(_ id: LeaseID) -> Int64? {
        guard reads.isLeadershipFresh(member.now) else { return nil }
        guard member.isLeader, member.raftStatus.role == .leader, mayRenew(id, committed: member.raftStatus.commit) else { return nil }
        do throws(LeaseError) {
            let renewal = try member.renewLease(id)
            guard !renewal.hasCheckpoint else { return nil }
            recorder.metrics.keepAlives += 1
            return renewal.ttl
        } catch {
            return nil
        }
    }

    /// Whether enough entries are applied to decide about a renewal. An entry that is not applied yet may grant an unknown lease, or
    /// revoke a known one.
    /// - Parameter committed: the commit index when the request arrived. Under load, a slow disk never reaches the current one.
    func mayRenew(_ id: LeaseID, committed: LogIndex) -> Bool {
        if member.appliedIndex >= committed { return true }
        guard member.settings.services.renewsBeforeApplied, member.lessor.isPrimary, member.lessor.contains(id) else { return false }
        return !member.replica.hasCommittedRevocation(of: id)
    }

    /// Whether the lease has expired, and its revocation is not applied yet. Until then its keys exist, and a new leader may renew it.
    /// So as in etcd, the response to a renewal waits.
    func isBeingRevoked(_ id: LeaseID) -> Bool {
        guard let expiry = member.lessor.expiry(of: id, now: member.now) else { return false }
        return expiry <= member.now
    }

    /// Renews a lease when it is certain that this member leads, or led less than half an election timeout ago.
    func checkLeadership(for renewal: Renewal) {
        guard member.isLeader else { return leadershipChecked(for: renewal, leads: false) }
        if reads.isLeadershipFresh(member.now) { return leadershipChecked(for: renewal, leads: true) }
        reads.confirmLeadership(for: renewal, now: member.now)
    }

    func leadershipChecked(for renewal: Renewal, leads: Bool) {
        guard leads else { return finish(renewal, .failure(.notPrimary)) }
        switch renewal {
        // An entry that is committed and not yet applied may grant the lease.
        case .client(let keepAlive) where !mayRenew(keepAlive.lease, committed: keepAlive.index) || isBeingRevoked(keepAlive.lease):
            forwarder.retry(.keepAlive(keepAlive))
        case .follower(let request) where isBeingRevoked(request.lease):
            if case .renewal(waits: true) = request.kind { return forwarder.retry(.revocation(renewal, end: request.deadline)) }
            // The follower waits for the revocation itself. It sends a limited number of requests at a time. If these waited here,
            // renewals of other leases could come too late.
            member.respond(toFollower: request.token, .beingRevoked)
        default: renewAsLeader(renewal)
        }
    }

    /// Renews a lease on the leader. If the other members have stored less time for it, the leader first corrects that with a
    /// checkpoint, so that the time promised to the client also holds under the next leader.
    private func renewAsLeader(_ renewal: Renewal) {
        let result: LeaseRenewal
        do throws(LeaseError) {
            result = try member.renewLease(renewal.lease)
        } catch {
            return finish(renewal, .failure(EtcdError(error)))
        }
        recorder.metrics.keepAlives += 1
        guard result.hasCheckpoint else { return finish(renewal, .success(result.ttl)) }
        let request = LeaseCheckpointRequest(checkpoints: [LeaseCheckpoint(id: renewal.lease, remainingTTL: 0)])
        proposer.proposeInternally(.leaseCheckpoint(request), then: .renewal(renewal, ttl: result.ttl, term: member.raftStatus.term))
    }

    /// A later leader may have appended the entry, after it has taken the lease's time from the old checkpoint. That leader must then
    /// renew the lease, too.
    func checkpointRemoved(for renewal: Renewal, in term: Term, _ outcome: Result<Int64, EtcdError>) {
        if case .success = outcome, member.raftStatus.term != term { return finish(renewal, .failure(.notPrimary)) }
        finish(renewal, outcome)
    }

    /// - Parameter outcome: the time to live in seconds; `.notPrimary` if this member's lessor is not the primary, or not yet.
    func finish(_ renewal: Renewal, _ outcome: Result<Int64, EtcdError>) {
        switch (renewal, outcome) {
        case (.client(let keepAlive), .failure(.leaseNotFound)): respond(to: keepAlive, .success(0))
        case (.client(let keepAlive), .failure(.notPrimary)), (.client(let keepAlive), .failure(.timeoutDueToLeaderFail)):
            forwarder.retry(.keepAlive(keepAlive))
        case (.client(let keepAlive), _): respond(to: keepAlive, outcome)
        case (.follower(let request), _): member.respond(toFollower: request.token, ForwardedResponse(renewalOf: request.lease, outcome))
        }
    }

    /// Continues the renewal of an expired lease when this member has applied the revocation, or at `end`.
    func checkRevocation(for renewal: Renewal, until end: Instant) {
        let exists = member.lessor.contains(renewal.lease)
        if exists, !forwarder.isStopped, member.now < end { return forwarder.retry(.revocation(renewal, end: end)) }
        switch renewal {
        case .client(let keepAlive): if keepAlive.writer.isOpen { attempt(keepAlive) }
        case .follower(let request): member.respond(toFollower: request.token, exists ? .beingRevoked : .leaseNotFound)
        }
    }

    // MARK: Expiry

    /// Revokes the leases that the lessor has returned as expired.
    func revoke(expired: [LeaseID]) {
        // Always waits for a new read index, which confirms that this member still leads.
        if !expired.isEmpty { reads.wait(then: .expiredLeases(expired), now: member.now) }
    }

    /// Must be called in the step in which the read index is confirmed. If the revocations were proposed later, Raft could forward them
    /// to a newer leader, which may have renewed the leases.
    func revokeIfStillExpired(_ leases: [LeaseID]) {
        guard member.isLeader else { return }
        for id in leases where isBeingRevoked(id) { proposer.proposeInternally(.leaseRevoke(LeaseRevokeRequest(id: id))) }
    }

    // MARK: Requests of other members

    /// Responds to another member's request about a lease.
    func respond(_ kind: FollowerRequest.Kind, of lease: LeaseID, toFollower token: UInt64) {
        attempt(
            FollowerRequest(kind: kind, lease: lease, token: token, index: member.raftStatus.commit, deadline: member.now + Self.applyWait))
    }

    private func mayRespond(to request: FollowerRequest) -> Bool {
        // Any entry may attach keys.
        if case .timeToLive(wantsKeys: true) = request.kind { return member.appliedIndex >= request.index }
        return mayRenew(request.lease, committed: request.index)
    }

    func attempt(_ request: FollowerRequest) {
        if !mayRespond(to: request) {
            guard member.now >= request.deadline || member.isStalled else { return forwarder.retry(.followerRequest(request)) }
            return member.respond(toFollower: request.token, .refused(408, "waiting for node to catch up its applied index has timed out"))
        }
        guard case .timeToLive(let wantsKeys) = request.kind else { return checkLeadership(for: .follower(request)) }
        let time = LeaseTime(LeaseQuery(request.lease, wantsKeys: wantsKeys), member.lessor, now: member.now)
        if !time.isKnown { return member.respond(toFollower: request.token, .leaseNotFound) }
        if !member.lessor.isPrimary { return member.respond(toFollower: request.token, .refused(500, "not a primary lessor")) }
        encode(time, for: .follower(token: request.token))
    }
}

extension ForwardedResponse {
    fileprivate static let leaseNotFound = refused(404, "lease not found")
    fileprivate static let beingRevoked = refused(LeaseService.revocationStatus, "lease is being revoked")

    fileprivate init(renewalOf lease: LeaseID, _ outcome: Result<Int64, EtcdError>) {
        switch outcome {
        case .success(let ttl): self = .http(status: 200, body: LeaseTime.renewed(lease, ttl: ttl))
        case .failure(.leaseNotFound): self = .leaseNotFound
        case .failure(.notPrimary): self = .refused(400, "not a primary lessor")
        case .failure(let error): self = .refused(400, error.message)
        }
    }

    fileprivate static func refused(_ status: Int, _ reason: String) -> ForwardedResponse {
        .http(status: status, body: Bytes(reason))
    }
}
