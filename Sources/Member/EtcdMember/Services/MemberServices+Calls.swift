// Passes calls to the services.

import EtcdAdmission
import EtcdBase
import EtcdCondition
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension MemberServices {
    /// Begins a call with one request. Its response may be a stream.
    package func call(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if metadata.token == nil || !request.rpc.needsUser { return start(request, metadata, writer) }
        // A learner, or a member without a leader, may learn of a new token much later. It refuses the calls that it does not serve
        // before that, so that their clients can try another member at once.
        do throws(EtcdError) { try checkServes(request, metadata) } catch { return writer.finish(error) }
        if authorizer.isTokenKnown(metadata, otherwise: .request(request, metadata, writer)) { start(request, metadata, writer) }
    }

    /// Finds the user to whom a token was given. Verifies a new signed token on another thread.
    func findUser(ofToken token: String, for recipient: UserRecipient) {
        // There is no need to wait for a simple token that this member does not know yet: it has not accepted any call with it.
        if member.tokenKind != .signed || authorizer.isTokenKnown(CallMetadata(token: token), otherwise: .user(token: token, recipient)) {
            respond(to: recipient, member.owner(ofToken: token))
        }
    }

    /// Handles one request of a keepalive stream.
    package func keepAlive(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if isStopped { return writer.finish(.stopped) }
        if isLearner { return writer.finish(.notSupportedForLearner) }
        if member.replica.hasStoppedApplying || !member.condition.allows(.authorize) { return writer.finish(.declined) }
        leases.keepAlive(request, metadata, writer)
    }

    /// Handles one request of a watch stream.
    package func watch(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if isLearner { return writer.finish(.notSupportedForLearner) }
        if !member.condition.allows(.read) || member.replica.hasStoppedApplying { return watchService.reject(writer) }
        if member.isAside, metadata.resumesWatches { return watchService.reject(writer) }
        watchService.watch(request, metadata, writer)
    }

    /// Begins a call whose token is known.
    func start(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        do throws(EtcdError) {
            try checkServes(request, metadata)
            if waitsForLeader(request, metadata) { return shared.forwarder.retry(.call(request, metadata, writer)) }
            if request.isUnchecked { return check(request, metadata, writer) }
            try dispatch(request, metadata, writer)
        } catch {
            writer.finish(error)
        }
    }

    /// Whether the call waits for the end of an early election, after which it is served or refused. The requests of streams must keep
    /// their order, and streams end by themselves without a leader.
    private func waitsForLeader(_ request: CheckedRequest, _ metadata: CallMetadata) -> Bool {
        metadata.requiresLeader && member.raftStatus.lead == 0 && !isStopped && request.rpc != .watch && request.rpc != .leaseKeepAlive
    }

    /// Has a job check a large request, and then starts the call again. The callers take turns, because anybody can send such requests.
    func check(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if isStopped { return writer.finish(.stopped) }
        let admission = shared.admission
        guard admission.requestChecks.enter() else {
            return admission.park(writer, requestBytes: request.memoryBytes, until: .requestCheck, then: .requestCheck(request, metadata))
        }
        let job = Job.checkRequest(request, operationsMax: member.settings.services.transactionOperationsMax)
        shared.jobs.run(job, for: writer.caller, then: .requestCheck(metadata, writer))
    }

    func checked(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if writer.isOpen { start(request, metadata, writer) }
        shared.admission.leave(\.requestChecks)
    }

    /// Throws if this member does not serve the call in its current state. The caller's permissions are checked later.
    private func checkServes(_ request: CheckedRequest, _ metadata: CallMetadata) throws(EtcdError) {
        if isLearner { try checkLearnerServes(request) }
        if !member.condition.allows(.read) { try checkCorruptMemberServes(request) }
        if member.replica.hasStoppedApplying || member.isAside { try checkStoppedMemberServes(request) }
        if metadata.requiresLeader, member.lacksLeader { throw .noLeader }
    }

    /// A learner may lag far behind, so it only serves its status and usage, snapshots and serializable ranges.
    private func checkLearnerServes(_ request: CheckedRequest) throws(EtcdError) {
        switch request.rpc {
        case .status, .snapshot, .clientUsage, .prefixUsage, .queueUsage: return
        case .range: if case .range(let range) = try request.decoded(), range.serializable { return }
        default: break
        }
        throw .notSupportedForLearner
    }

    /// Lists every RPC instead of using `default`, so that the compiler reports a missing one.
    private func dispatch(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let rpc = request.rpc
        switch rpc {
        case .range: try kv.range(request.range(), metadata, writer)
        case .rangeStream: try kv.rangeStream(request.range(), metadata, writer)
        case .put: try kv.put(request.put(), metadata, writer)
        case .deleteRange: try kv.deleteRange(request.deleteRange(), metadata, writer)
        case .txn: try kv.txn(request.txn(), metadata, writer)
        case .compact: try kv.compact(request.encoded(), metadata, writer)

        case .watch: watch(request, metadata, writer)

        case .leaseGrant: try leases.grant(request.encoded(), metadata, writer)
        case .leaseRevoke: try leases.revoke(request.encoded(), metadata, writer)
        case .leaseKeepAlive: keepAlive(request, metadata, writer)
        case .leaseTimeToLive: try leases.timeToLive(request.encoded(), metadata, writer)
        case .leaseLeases: try leases.leases(metadata, writer)

        case .memberAdd: try cluster.memberAdd(request.encoded(), metadata, writer)
        case .memberRemove: try cluster.memberRemove(request.encoded(), metadata, writer)
        case .memberUpdate: try cluster.memberUpdate(request.encoded(), metadata, writer)
        case .memberList: try cluster.memberList(request.encoded(), metadata, writer)
        case .memberPromote: try cluster.memberPromote(request.encoded(), metadata, writer)

        case .alarm: try maintenance.alarm(request.encoded(), metadata, writer)
        case .status: try maintenance.status(request.message, metadata, writer)
        case .defragment: try maintenance.defragment(metadata, writer)
        case .hash: try maintenance.hash(metadata, writer)
        case .hashKV: try maintenance.hashKV(request.encoded(), metadata, writer)
        case .snapshot: try maintenance.snapshot(metadata, writer)
        case .moveLeader: try maintenance.moveLeader(request.encoded(), metadata, writer)
        case .downgrade: try maintenance.downgrade(request.encoded(), metadata, writer)

        case .authenticate: try auth.authenticate(request.encoded(), metadata, writer)
        case .authUserAdd: try auth.addUser(request.encoded(), metadata, writer)
        case .authUserChangePassword: try auth.changePassword(request.encoded(), metadata, writer)
        case .authStatus, .authUserGet, .authUserList, .authRoleGet, .authRoleList:
            try auth.respond(rpc, request.encoded(), metadata, writer)
        case .authEnable, .authDisable, .authUserDelete, .authUserGrantRole, .authUserRevokeRole, .authRoleAdd, .authRoleDelete,
            .authRoleGrantPermission, .authRoleRevokePermission:
            try auth.change(rpc, request.encoded(), metadata, writer)

        case .electionCampaign:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try elections.campaign(request.encoded(), metadata, writer) }
        case .electionProclaim:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try elections.proclaim(request.encoded(), metadata, writer) }
        case .electionLeader:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try elections.leader(request.encoded(), metadata, writer) }
        case .electionObserve:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try elections.observe(request.encoded(), metadata, writer) }
        case .electionResign:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try elections.resign(request.encoded(), metadata, writer) }

        case .lock: PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try locks.lock(request.encoded(), metadata, writer) }
        case .unlock:
            PlainErrorWriter.run(for: writer) { writer throws(EtcdError) in try locks.unlock(request.encoded(), metadata, writer) }

        case .healthCheck: try health.check(request.encoded(), writer)
        case .healthWatch: try health.watch(request.encoded(), writer)
        case .healthList: try health.list(request.encoded(), writer)

        case .queueUsage: try usage.queues(metadata, writer)
        case .clientUsage: try usage.clients(metadata, writer)
        case .prefixUsage: try usage.prefixes(request.encoded(), metadata, writer)

        // The client listener itself responds to reflection requests.
        case .reflectionV1, .reflectionV1Alpha:
            throw EtcdError(code: .unimplemented, message: "this server does not implement \(rpc.definition.method) yet")
        }
    }
}

extension RPC {
    /// Whether the call's token matters. Clients also send an old one when they log in again. After a restore from a backup, this
    /// member may never know it.
    fileprivate var needsUser: Bool {
        switch self {
        case .authenticate, .healthCheck, .healthWatch, .healthList: false
        default: true
        }
    }
}
