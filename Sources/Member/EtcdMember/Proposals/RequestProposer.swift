// Proposes requests and returns their responses. Before a proposal it checks permission and limits, and adds
// the caller's name to the entry.

import EtcdAdmission
import EtcdAuth
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

/// The arguments of `RequestProposer.propose`, while the request waits for another check of its permission or of the quota.
struct ClientProposal {
    let demand: WriteDemand
    let metadata: CallMetadata
    let recipient: ProposalTracker.Recipient
}

final class RequestProposer {
    private let member: MemberState
    private let proposals: ProposalTracker
    private let authorizer: CallAuthorizer
    private let admission: AdmissionControl
    private let diskWaits: DiskWaits
    private let jobs: WorkerJobs
    private let recorder: RequestRecorder
    private let limiter: ClientLimiter
    private let processorUsage: ProcessorUsage
    private let continuations: ContinuationQueue

    init(
        _ member: MemberState, _ proposals: ProposalTracker, _ authorizer: CallAuthorizer, _ admission: AdmissionControl,
        _ diskWaits: DiskWaits, _ jobs: WorkerJobs, _ recorder: RequestRecorder, _ processorUsage: ProcessorUsage,
        _ continuations: ContinuationQueue
    ) {
        self.member = member
        self.proposals = proposals
        self.authorizer = authorizer
        self.admission = admission
        self.diskWaits = diskWaits
        self.jobs = jobs
        self.recorder = recorder
        limiter = admission.limiter
        self.processorUsage = processorUsage
        self.continuations = continuations
    }

    // MARK: Requests

    /// Proposes a client's request. `WriteDemand.request` has the rule for its bytes.
    func propose(_ kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata, for recipient: ProposalTracker.Recipient) {
        propose(WriteDemand(kind, request), metadata, for: recipient)
    }

    /// How far a request has come.
    enum Stage {
        case new
        /// Its permission has been checked.
        case permitted
        /// It has also waited for the database once.
        case afterBacklog
    }

    func propose(_ proposal: ClientProposal, as stage: Stage) {
        propose(proposal.demand, proposal.metadata, for: proposal.recipient, as: stage)
    }

    func propose(_ demand: WriteDemand, _ metadata: CallMetadata, for recipient: ProposalTracker.Recipient, as stage: Stage = .new) {
        let (kind, request): (RaftRequestKind, Bytes) = (demand.kind, demand.request)
        if proposals.isStopped { return refuse(recipient, .stopped) }
        let status = member.raftStatus
        if metadata.requiresLeader, member.lacksLeader { return refuse(recipient, .noLeader) }
        let isPreferred = kind == .leaseRevoke && member.settings.services.prefersRevocations
        let gapMax = UInt64(Limits.unappliedEntries * (isPreferred ? 2 : 1))
        if status.commit > member.appliedIndex + gapMax {
            return refuse(recipient, admission.refusal(of: recipient.caller, by: .unappliedEntries))
        }
        var proposal: ClientProposal { ClientProposal(demand: demand, metadata: metadata, recipient: recipient) }
        if stage == .new, member.isAuthEnabled {
            let write = demand.decoded.map(WriteOperation.decoded) ?? .encoded(kind, request)
            guard authorizer.isPermitted(write, memoryBytes: request.count, metadata, otherwise: .proposal(proposal)) else { return }
        }
        switch member.verdict(on: demand, unfinishedBytes: admission.memory.requests.bytes) {
        case .admitted: break
        case .behindBacklog: if stage != .afterBacklog { return diskWaits.wait(then: .write(proposal)) }
        case .lacksMemory:
            member.memory.refusedWrites += 1
            return refuse(recipient, .noMemory)
        case .overloadsLease:
            member.memory.refusedWrites += 1
            return refuse(recipient, .leaseTooLarge)
        case .lacksVolume: return refuse(recipient, member.volume.own?.memoryBytes ?? 0 > 0 ? .noRoomInMemory : .noVolume)
        case .needsReserve:
            if let event = member.quota.refused() { member.record(.quota(event)) }
            return refuse(recipient, .noSpace)
        case .exceedsQuota: return raiseNoSpace(refusing: recipient)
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
        var reservation: ProposalTracker.Reservation?
        if let response = demand.response, case .client(let writer) = recipient {
            admission.reserve(response, for: writer)
            reservation = .response(response, writer)
        }
        if kind == .leaseGrant, limiter.isOn, let lease = newLease(in: request) {
            let caller = recipient.caller
            guard limiter.addLease(lease, of: caller, member.now, exists: member.lessor.contains) else {
                return refuse(recipient, admission.refusal(of: caller, by: .clientLeases))
            }
            reservation = .lease(lease, caller)
        }
        // A step may get both a timeout and a late outcome, and would release its keys twice. It adds only one key.
        if case .client = recipient, let keys = member.leaseKeys(in: demand) {
            member.memory.proposed.add(keys, times: 1)
            reservation = .leaseKeys(keys, and: reservation)
        }
        proposals.propose(
            Proposal(requestID: id, data: data), kind: kind, for: recipient, now: member.now, hasLeader: status.lead != 0,
            reservation: reservation)
    }

    /// The lease that a caller requests; nil if it exists. The request will then be refused, and the lease of another caller must not
    /// count for this one.
    private func newLease(in request: Bytes) -> LeaseID? {
        guard let id = try? LeaseGrantRequest(decoding: request).id, !member.lessor.contains(id) else { return nil }
        return id
    }

    /// Proposes a membership change.
    func propose(_ change: ConfChange, then continuation: ProposalContinuation) {
        if proposals.isStopped { return refuse(.step(continuation), .stopped) }
        var change = change
        change.id = proposals.newID()
        proposals.propose(change, for: .step(continuation), now: member.now, hasLeader: member.raftStatus.lead != 0)
    }

    /// Proposes a request of the member itself, with the permissions of root.
    /// - Parameter continuation: nil if the proposal may be lost.
    func proposeInternally(_ body: InternalRaftRequest.Body, then continuation: ProposalContinuation? = nil) {
        let id = proposals.newID()
        if case .clusterMemberAttributesSet = body { member.publicationIDs = member.publicationIDs.suffix(7) + [id] }
        var header = RequestHeader(id: id)
        if member.isAuthEnabled {
            header.username = AuthStore.root
            header.authRevision = member.authRevision
        }
        let data = InternalRaftRequest(header: header, body: body).encoded()
        guard let continuation else { return proposals.propose(data) }
        if proposals.isStopped { return refuse(.step(continuation), .stopped) }
        // If there is no leader, Raft refuses the proposal, which is then parked.
        proposals.propose(
            Proposal(requestID: id, data: data), kind: nil, for: .step(continuation), now: member.now, hasLeader: true)
    }

    // MARK: Quota

    /// Raises this member's NOSPACE alarm, unless it is on.
    /// - Parameter recipient: that of the request which has exceeded the quota. As with etcd, it gets its error when the alarm is on or
    ///   could not be raised.
    func raiseNoSpace(refusing recipient: ProposalTracker.Recipient? = nil) {
        if member.quota.isAlarmRaised || member.quota.isAlarmChanging {
            if let recipient { refuse(recipient, .noSpace) }
            return
        }
        member.record(.quotaExceeded)
        changeAlarm(.activate, refusing: recipient)
    }

    /// Compares the size of the database with the quota, and ends this member's NOSPACE alarm if there is room again. `StaleAlarms`
    /// has those of former members.
    func updateQuota() {
        for event in member.quota.update(member.statistics) { member.record(.quota(event)) }
        guard member.raftStatus.lead != 0, member.quota.endsAlarm(member.expectedSize) else { return }
        member.record(.quota(.alarmEnds))
        changeAlarm(.deactivate)
    }

    private func changeAlarm(_ action: AlarmAction, refusing recipient: ProposalTracker.Recipient? = nil) {
        member.quota.isAlarmChanging = true
        let request = AlarmRequest(action: action, memberID: member.settings.services.memberID, alarm: .noSpace)
        proposeInternally(.alarm(request), then: .alarm(refused: recipient))
    }

    /// To be called when a change of the NOSPACE alarm is applied or has failed.
    func alarmChanged(refusing recipient: ProposalTracker.Recipient?) {
        member.quota.isAlarmChanging = false
        if let recipient { refuse(recipient, .noSpace) }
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
        case .step(let continuation): continuations.append(.proposal(continuation, outcome))
        case .client(let writer):
            switch outcome {
            case .success(let reply): writer.succeed(member.message(reply))
            case .failure(let error): writer.finish(error)
            }
        }
        release(call.reservation)
    }

    /// Completes the response to an applied request. Another thread does its large reads.
    private func finish(_ call: ProposalTracker.Pending, _ reply: Reply, _ unfinished: UnfinishedResponse) {
        var head: MessageHead?
        var bytesMax: Int = admission.responseBytesMax ?? .max
        if case .client(let writer) = call.recipient {
            head = member.responseHead
            bytesMax /= writer.responseCopies
        }
        jobs.run(
            .response(unfinished, revision: reply.revision ?? 0, head, bytesMax: bytesMax),
            for: call.recipient.caller,
            then: .response(call, revision: reply.revision))
    }

    /// Passes on a response that another thread has completed.
    func completed(_ call: ProposalTracker.Pending, revision: Int64?, _ outcome: Result<Bytes, MVCCError>) {
        switch (outcome, call.recipient) {
        case (.failure(.exceedsMemory), _):
            admission.refusedResponse(of: call.recipient.caller, &member.memory)
            fail(call, .appliedWithoutResponse)
        case (.failure(let error), _): fail(call, EtcdError(error))
        case (.success(let body), .step): finish(call, .success(Reply(revision: revision, body: body)))
        case (.success(let message), .client(let writer)):
            writer.succeed(message)
            release(call.reservation)
        }
    }

    private func release(_ reservation: ProposalTracker.Reservation?) {
        switch reservation {
        case .response(let size, let writer)?: admission.release(size, for: writer)
        case .lease(let id, let caller)?: limiter.leaseGranted(id, to: caller)
        case .leaseKeys(let keys, let rest)?:
            member.memory.proposed.add(keys, times: -1)
            release(rest)
        case nil: break
        }
    }

    private func fail(_ call: ProposalTracker.Pending, _ error: EtcdError) {
        refuse(call.recipient, error)
        release(call.reservation)
    }

    func refuse(_ recipient: ProposalTracker.Recipient, _ error: EtcdError) {
        switch recipient {
        case .client(let writer): recorder.abandon(writer, error)
        case .step(let continuation): continuations.append(.proposal(continuation, .failure(error)))
        }
    }

    // MARK: Timeouts and stopping

    func expire() {
        proposals.release(member.raftStatus)
        if member.raftStatus.lead != 0 { proposals.forgetOverdue(now: member.now) }
        for (call, error) in proposals.expire(now: member.now, timeoutError: { member.timeoutError(begun: $0) }) {
            recorder.metrics.failedProposals += 1
            fail(call, error)
        }
        guard !member.condition.allows(.compact) else { return }
        let text = "the compaction is applied, but its rows stay, because the database file is damaged\(member.advice)"
        for call in proposals.takeCompactions() { fail(call, EtcdError(code: .dataLoss, message: text)) }
    }

    func stop() {
        for call in proposals.stop() { fail(call, .stopped) }
    }
}
