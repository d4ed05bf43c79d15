// Proposes requests and returns their responses. Before a proposal it checks permission and limits, and adds
// the caller's name to the entry.

import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

final class RequestProposer {
    /// The member refuses requests while it has more than this many committed entries to apply.
    private static let applyGapMax: UInt64 = 5000

    private let member: MemberState
    private let proposals: ProposalTracker
    private let authorizer: CallAuthorizer
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    private let recorder: RequestRecorder
    private let limiter: ClientLimiter
    private let processorUsage: ProcessorUsage

    init(
        _ member: MemberState, _ proposals: ProposalTracker, _ authorizer: CallAuthorizer, _ admission: AdmissionControl,
        _ jobs: WorkerJobs, _ recorder: RequestRecorder, _ limiter: ClientLimiter, _ processorUsage: ProcessorUsage
    ) {
        self.member = member
        self.proposals = proposals
        self.authorizer = authorizer
        self.admission = admission
        self.jobs = jobs
        self.recorder = recorder
        self.limiter = limiter
        self.processorUsage = processorUsage
    }

    // MARK: Requests

    /// Proposes a client's request.
    /// - Parameters:
    ///   - request: must be encoded again if it may have fields that are ignored here, such as a key that is a number. Members of Go
    ///     etcd before 3.7 cannot decode an entry with such a field. Those of 3.6 end, also after each start, and those of 3.5 ignore
    ///     the entry, so that they have other keys.
    ///   - response: the memory to reserve for the response, if that may be large.
    ///   - demand: the space that the request needs; nil if the request has to be decoded for that.
    ///   - isPermitted: whether the caller has already checked the permission.
    func propose(
        _ kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata, for recipient: ProposalTracker.Recipient,
        response: ResponseSize? = nil, demand: SpaceDemand? = nil, isPermitted: Bool = false
    ) {
        if proposals.isStopped { return refuse(recipient, .stopped) }
        let status = member.raftStatus
        if metadata.requiresLeader, status.lead == 0 { return refuse(recipient, .noLeader) }
        let isPreferred = kind == .leaseRevoke && member.settings.services.prefersRevocations
        let gapMax = isPreferred ? 2 * Self.applyGapMax : Self.applyGapMax
        if status.commit > member.appliedIndex + gapMax { return refuse(recipient, .requestTooManyRequests) }
        if !isPermitted, let refusal = authorizer.refusal(of: kind, request, metadata) {
            return authorizer.confirm(refusal, of: kind, request, metadata, recipient.caller) { [self] error in
                if let error { return refuse(recipient, error) }
                propose(kind, request, metadata, for: recipient, response: response, demand: demand, isPermitted: true)
            }
        }
        let size = member.statistics
        switch demand.map({ member.quota.policy.admission(of: $0, size) }) ?? member.quota.admission(of: kind, request, size) {
        case .admitted: break
        case .reserved:
            if let event = member.quota.refused() { member.record(.quota(event)) }
            return refuse(recipient, .noSpace)
        case .exceeded: return raiseNoSpace { [self] in refuse(recipient, .noSpace) }
        }
        let id = proposals.newID()
        var header = RequestHeader(id: id)
        // An `Authenticate` request has no user yet.
        if member.isAuthEnabled, kind != .authenticate {
            do throws(EtcdError) {
                if let subject = try member.identify(metadata) {
                    header.username = subject.user
                    header.authRevision = subject.revision
                }
            } catch {
                return refuse(recipient, error)
            }
        }
        let data = InternalRaftRequest.encode(header: header, kind: kind, request: request)
        if data.count > member.settings.services.requestBytesMax { return refuse(recipient, .requestTooLarge) }
        var release: (() -> Void)?
        if let response, case .client(let writer) = recipient { release = admission.reserve(response, for: writer) }
        if kind == .leaseGrant, limiter.isOn {
            release = countLease(request, of: recipient.caller)
            if release == nil { return refuse(recipient, .limitExceeded) }
        }
        proposals.propose(
            Proposal(requestID: id, data: data), kind: kind, for: recipient, now: member.now, hasLeader: status.lead != 0,
            release: release)
    }

    /// Counts the lease that a caller requests.
    /// - Returns: a closure that must be called when the proposal has its outcome; nil if the caller has too many leases.
    private func countLease(_ request: Bytes, of caller: CallerName) -> (() -> Void)? {
        guard let id = try? LeaseGrantRequest(decoding: request).id else { return nil }
        // The request will be refused. If the lease belongs to another caller, it would count for this one until it ends.
        if member.lessor.contains(id) { return {} }
        guard limiter.addLease(id, of: caller, member.now, exists: member.lessor.contains) else { return nil }
        return { [limiter] in limiter.leaseGranted(id, to: caller) }
    }

    /// Proposes a membership change.
    func propose(_ change: ConfChange, _ finish: @escaping (Result<Reply, EtcdError>) -> Void) {
        if proposals.isStopped { return finish(.failure(.stopped)) }
        var change = change
        change.id = proposals.newID()
        proposals.propose(change, for: .callback(finish), now: member.now, hasLeader: member.raftStatus.lead != 0)
    }

    /// Proposes a request of the member itself, with the permissions of root.
    /// - Parameter finish: gets the outcome; nil if nobody needs it.
    func proposeInternally(_ body: InternalRaftRequest.Body, finish: ((Result<Reply, EtcdError>) -> Void)? = nil) {
        let id = proposals.newID()
        var header = RequestHeader(id: id)
        if member.isAuthEnabled {
            header.username = AuthStore.rootName
            header.authRevision = member.authRevision
        }
        let data = InternalRaftRequest(header: header, body: body).encoded()
        guard let finish else { return proposals.propose(data) }
        if proposals.isStopped { return finish(.failure(.stopped)) }
        // If there is no leader, Raft refuses the proposal, which is then parked.
        proposals.propose(
            Proposal(requestID: id, data: data), kind: nil, for: .callback(finish), now: member.now, hasLeader: true)
    }

    // MARK: Quota

    /// Raises this member's NOSPACE alarm, unless it is on.
    /// - Parameter finish: called when the alarm is on or could not be raised. As with etcd, the client whose request has exceeded
    ///   the quota then gets its response.
    func raiseNoSpace(_ finish: @escaping () -> Void = {}) {
        if member.quota.isAlarmRaised || member.quota.isAlarmChanging { return finish() }
        member.record(.quotaExceeded)
        changeAlarm(.activate, finish)
    }

    /// Compares the size of the database with the quota, and ends this member's NOSPACE alarm if there is room again. Each member
    /// ends only its own alarm.
    func updateQuota() {
        for event in member.quota.update(member.statistics) { member.record(.quota(event)) }
        guard member.raftStatus.lead != 0, member.quota.endsAlarm(member.statistics) else { return }
        member.record(.quota(.alarmEnds))
        changeAlarm(.deactivate)
    }

    private func changeAlarm(_ action: AlarmAction, _ finish: @escaping () -> Void = {}) {
        member.quota.isAlarmChanging = true
        let request = AlarmRequest(action: action, memberID: member.settings.services.memberID, alarm: .noSpace)
        proposeInternally(.alarm(request)) { [member] _ in
            member.quota.isAlarmChanging = false
            finish()
        }
    }

    func newLeaseID() -> LeaseID { proposals.newLeaseID() }

    // MARK: Outcomes

    /// Passes the outcomes of applied entries to their recipients.
    /// - Parameters:
    ///   - begunApplying: when the member began to apply the entries, by the host's clock.
    ///   - done: when the last entry was applied.
    func applied(_ replies: [AppliedReply], begunApplying: Instant, done: Instant) {
        let ended = max(member.now, done)
        for reply in replies {
            guard let call = proposals.applied(reply.requestID, now: member.now) else { continue }
            processorUsage.add(reply.workNanoseconds, to: call.recipient.caller)
            if let kind = call.kind {
                // Requests that were refused when they were applied are recorded, too, because they also went through the log.
                recorder.recordResponse(.replicated(kind), begun: call.begun, now: member.now)
                recorder.recordIfSlow(kind, reply, to: call, begunApplying: begunApplying, ended: ended)
            }
            if let unfinished = reply.unfinished, case .success(let outcome) = reply.outcome {
                finish(call, outcome, unfinished)
            } else {
                finish(call, reply.outcome)
            }
        }
    }

    private func finish(_ call: ProposalTracker.Pending, _ outcome: Result<Reply, EtcdError>) {
        switch call.recipient {
        case .callback(let body, _): body(outcome)
        case .client(let writer):
            switch outcome {
            case .success(let reply): writer.succeed(member.message(reply))
            case .failure(let error): writer.finish(error)
            }
        }
        call.release?()
    }

    /// Completes the response to an applied request. Another thread does its large reads.
    private func finish(_ call: ProposalTracker.Pending, _ reply: Reply, _ unfinished: UnfinishedResponse) {
        var head: MessageHead?
        if case .client = call.recipient { head = member.responseHead }
        jobs.run(.response(unfinished, revision: reply.revision ?? 0, head), for: call.recipient.caller) { [self] result in
            guard case .response(let outcome) = result else { return }
            switch outcome {
            case .success(let response):
                switch call.recipient {
                case .callback(let body, _): body(.success(Reply(revision: reply.revision, body: response)))
                case .client(let writer): writer.succeed(response)
                }
                call.release?()
            case .failure(let error): fail(call, EtcdError(error))
            }
        }
    }

    private func fail(_ call: ProposalTracker.Pending, _ error: EtcdError) {
        refuse(call.recipient, error)
        call.release?()
    }

    private func refuse(_ recipient: ProposalTracker.Recipient, _ error: EtcdError) {
        switch recipient {
        case .client(let writer): recorder.abandon(writer, error)
        case .callback(let body, _): body(.failure(error))
        }
    }

    // MARK: Timeouts and stopping

    func expire() {
        proposals.release(member.raftStatus)
        for (call, error) in proposals.expire(now: member.now, timeoutError: { member.timeoutError(begun: $0) }) {
            recorder.metrics.failedProposals += 1
            fail(call, error)
        }
    }

    func stop() {
        for call in proposals.stop() { fail(call, .stopped) }
    }
}
