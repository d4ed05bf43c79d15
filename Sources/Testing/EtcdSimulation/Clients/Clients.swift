// Simulated clients. Each sends one request at a time to a random member, in etcd's own messages, and passes the response to
// the checkers. A request without a response may or may not have taken effect.

import EtcdAdmission
import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdWireFormat

final class Clients: WorldPart {
    var operations: [UInt64: ClientOperation] = [:]
    var knownLeases: [LeaseID] = []
    /// The locks that clients own and the elections that they lead, by client.
    var heldLocks: [Int: (name: Bytes, release: ClientOperation.Kind)] = [:]
    /// The next requests of each contender, by client.
    var plans: [Int: [ClientOperation.Kind]] = [:]
    lazy var access: SimulatedAccess = .init(seed: settings.seed, administrator: settings.clients)

    private static let keys = 12
    private static let lockName = Bytes(QueueHistory.prefix + "0"), electionName = Bytes(QueueHistory.prefix + "1")
    private static let timeout = VirtualTime.milliseconds(1500)
    /// A timeout that no run reaches.
    static let never = VirtualTime.max / 2

    func randomKey() -> Bytes { Bytes("key-\(Int.random(in: 0..<Self.keys, using: &world.clientRNG))") }

    /// A different value for every write, so that the checkers can tell writes apart.
    func newValue(padding: Int = 40) -> Bytes { Bytes("value-\(world.newNumber())-" + String(repeating: "x", count: padding)) }

    /// Sends more to a member than its window for several callers takes, until the faults are healed.
    func flood() throws(Violation) {
        guard now < world.faultsEnd else { return }
        world.scheduler.schedule(.flood, after: .milliseconds(.random(in: 100...500, using: &world.clientRNG)))
        guard let member = world.servingMembers.randomElement(using: &world.clientRNG) else { return }
        for _ in 0..<20 { try send(.put(PutRequest(key: randomKey(), value: newValue(padding: 20_000))), of: member, isFlood: true) }
    }

    func startOperation(of client: Int) throws(Violation) {
        if world.areClientsPaused { return }
        guard let member = world.servingMembers.randomElement(using: &world.clientRNG) else {
            return world.scheduler.schedule(.client(client), after: .milliseconds(100))
        }
        if plans[client] != nil { return try contend(client, at: member) }
        if client == access.administrator { return try administer(member) }
        if access[client].needsLogin { return try logIn(client, at: member) }
        if case .unlock? = heldLocks[client]?.release, knownLeases.count > 3, Bool.random(using: &world.clientRNG),
            let lease = knownLeases.popLast()
        {
            // Another caller loses its lease while it waits for this lock.
            try send(.lock(name: Self.lockName, lease), of: member)
            try send(.revoke(LeaseRevokeRequest(id: lease)), of: member)
        }
        if let lock = heldLocks.removeValue(forKey: client) {
            judge.checkers.locks.released(lock.name)
            return try send(lock.release, client, of: member)
        }
        try send(randomOperation(), client, of: member)
    }

    private func randomOperation() -> ClientOperation.Kind {
        let lease = knownLeases.suffix(6).randomElement(using: &world.clientRNG)
        switch Int.random(in: 0..<100, using: &world.clientRNG) {
        case 0..<30: return .put(PutRequest(key: randomKey(), value: newValue()))
        case 30..<40: return .put(PutRequest(key: randomKey(), value: newValue(), lease: lease ?? 0))
        case 40..<46: return .delete(DeleteRangeRequest(key: randomKey()))
        case 46..<48: return .delete(DeleteRangeRequest(key: "key-3", rangeEnd: "key-6"))
        case 48..<60: return .txn(randomTxn())
        case 60..<64:
            let ttl = Int64.random(in: 2...(settings.replacesLeader ? 8 : 5), using: &world.clientRNG)
            return .grant(LeaseGrantRequest(ttl: ttl, id: LeaseID(world.newNumber())))
        case 64..<71: return lease.map { .renew($0) } ?? .read(randomKey())
        case 71..<72: return lease.map { .revoke(LeaseRevokeRequest(id: $0)) } ?? .read(randomKey())
        case 72..<73:
            return .compact(CompactionRequest(revision: max(1, judge.checkers.responses.floor - 20)))
        case 73..<75:
            // Removes the lease from the list, because a second request for the lock with the same lease would succeed at once.
            // Three leases are left for keepalives.
            guard knownLeases.count > 3, let lease = knownLeases.popLast() else { return .read(randomKey()) }
            return Bool.random(using: &world.clientRNG) ? .lock(name: Self.lockName, lease) : .campaign(name: Self.electionName, lease)
        case 75..<77: return lease.map { .timeToLive($0) } ?? .read(randomKey())
        case 77..<82: return .read(randomKey(), .txn)
        case 82..<87: return .read(randomKey(), .stream)
        default: return .read(randomKey())
        }
    }

    private func randomTxn() -> TxnRequest {
        let key = randomKey()
        // In at least half of the transactions the comparison holds, unless another write comes first.
        let guess =
            Bool.random(using: &world.clientRNG)
            ? judge.checkers.reference.modRevision(of: key) : Int64.random(in: 0...5, using: &world.clientRNG)
        // The transaction writes several keys, so that one revision has several changes.
        let keys = Set([key, randomKey(), randomKey()]).sorted()
        var compares = [Compare(result: .equal, target: .mod, key: key, targetUnion: .modRevision(guess))]
        // This comparison holds for every key that exists. It needs the key's row, which may be on the disk.
        if guess > 0 { compares.append(Compare(result: .notEqual, target: .value, key: key, targetUnion: .value("none"))) }
        return TxnRequest(compare: compares, success: keys.map { .put(PutRequest(key: $0, value: newValue())) })
    }

    /// - Parameter client: −1 for an operator, and lower numbers for watch clients that log in. Neither sends another request after
    ///   the response.
    func send(
        _ kind: ClientOperation.Kind, _ client: Int = -1, of member: SimulatedMember, isFlood: Bool = false, timeout: VirtualTime? = nil,
        requiresLeader: Bool = false
    ) throws(Violation) {
        var operation = ClientOperation(
            client: client, slot: member.slot, kind: kind, requestedAt: now, floor: judge.checkers.responses.floor, isFlood: isFlood)
        if case .timeToLive(let lease) = kind, judge.checkers.leases.isHeld(lease, now: now) { operation.leaderTerm = member.leaderTerm }
        var metadata = identify(&operation, at: member)
        metadata.requiresLeader = requiresLeader
        // A grant needs no number of its own: the lease's ID identifies it in the log.
        let number = if case .grant(let request) = kind { UInt64(request.id) } else { world.newNumber() }
        operations[number] = operation
        if let call = operation.access, operation.isWrite { judge.checkers.access.sent(number, by: call.caller) }
        let timeout =
            timeout ?? (mayRepeat(operation) ? VirtualTime.random(in: 0...(.milliseconds(20)), using: &world.clientRNG) : Self.timeout)
        world.scheduler.schedule(.timeout(operation: number), after: timeout)
        if case .revoke(let request) = kind { judge.checkers.leases.revokedByClient(request.id) }
        if let (name, lease) = kind.queueEntry {
            judge.checkers.queues.called(number, for: QueueHistory.key(name, lease), at: member.witness)
        }
        if let key = kind.releasedKey { judge.checkers.queues.released(key, after: judge.checkers.reference.revision) }
        if try isPlanted(number, operation, member) { return }
        let (rpc, message) = operation.message(number)
        let connection = ConnectionID(truncatingIfNeeded: client + 1)
        member.post(.connected(connection, CallerName(user: nil, address: "client \(client)")))
        member.post(.call(number, ClientCall(checked(rpc, message), metadata, connection: connection, trace: nil)))
        world.scheduleIteration(member)
    }

    /// Checks a request as the event loop of its client does. In half of the runs, jobs check most transactions.
    func checked(_ rpc: RPC, _ message: Bytes) -> CheckedRequest {
        var limits = RequestLimits(transactionOperationsMax: world.transactionOperationsMax)
        if settings.seed % 2 == 0 { limits.fieldsMax = 12 }
        return CheckedRequest(rpc, message, limits)
    }

    /// If the planted bug affects this kind of request, handles the request as the bug would.
    /// - Returns: whether the request was handled, so that the member must not get it.
    private func isPlanted(_ number: UInt64, _ operation: ClientOperation, _ member: SimulatedMember) throws(Violation) -> Bool {
        switch (settings.bug, operation.kind) {
        case (.readWithoutReadIndex?, .read(let key, .range)):
            let message = RangeRequest(key: key, serializable: true).encoded()
            member.post(.call(number, ClientCall(checked(.range, message), CallMetadata(), connection: 0, trace: nil)))
            world.scheduleIteration(member)
        case (.respondWithoutProposal?, .put) where number % 16 == 0:
            try succeeded(number, PutResponse(header: ResponseHeader(revision: operation.floor)).encoded(), by: member)
        case (.respondWithoutRemoval?, .removeMember): try succeeded(number, Bytes(), by: member)
        case (.shareLock?, .lock(let name, let lease)):
            var writer = WireWriter()
            writer.field(2, Bytes(name.array + Array("/\(lease)".utf8)))
            try succeeded(number, writer.bytes, by: member)
        default: return false
        }
        return true
    }

    // MARK: Responses

    /// Passes responses to their clients. The services return responses to several clients in an arbitrary order; sorting them
    /// keeps the run reproducible.
    func receive(_ responses: [ClientResponse], from member: SimulatedMember) throws(Violation) {
        let ordered = responses.enumerated().sorted { ($0.element.call, $0.offset) < ($1.element.call, $1.offset) }
        for (_, response) in ordered {
            switch response {
            case .success(let number, let message):
                judge.checkers.queues.responded(to: number)
                if message.count > Limits.smallMessageBytes { member.post(.closed(number)) }
                try succeeded(number, message, by: member)
            case .message(let number, let message): try received(message, number, from: member)
            case .parts(let number, let first, let second, let third):
                try received(Bytes(first.array + second.array + third.array), number, from: member)
            case .part(let number, let part):
                if let client = world.watchers.watchClient(number, at: member) { try world.watchers.receive(part, client) }
            case .end(let number, let error): try ended(number, error, by: member)
            case .refused(let number, _): try ended(number, .limitExceeded, by: member)
            case .probed(let number, let error): member.sickness.passedProbes[number] = error == nil
            case .handled, .status, .user, .pause, .resume, .taken: break
            }
        }
    }

    private func received(_ message: Bytes, _ number: CallID, from member: SimulatedMember) throws(Violation) {
        if let client = world.watchers.watchClient(number, at: member) { return try world.watchers.receive(message, client) }
        guard let operation = operations[number] else { return }
        if case .read(_, .stream) = operation.kind {
            operations[number]?.streamed = message
            return
        }
        if case .observe = operation.kind {
            guard let leader = try? KeyValue(decoding: V3electionpb_LeaderResponse(decoding: message).kv.encodedBytes()) else {
                throw Violation(checker: "observers", text: "a response that cannot be read")
            }
            world.counts.observations += 1
            return judge.checkers.queues.observed(leader, by: number)
        }
        guard case .renew(let lease) = operation.kind else {
            throw Violation(checker: "responses", text: "the response to a unary call has come as a message of a stream")
        }
        guard let seconds = LeaseTime.renewedTTL(message) else {
            throw Violation(checker: "lease time", text: "an answer to a keepalive that cannot be read")
        }
        world.counts.keepAlives += 1
        member.sickness.renewals[number] = seconds
        if world.faults.isHangOld { world.counts.keepAlivesDuringHang += 1 }
        if !member.isLeader { world.counts.followerKeepAlives += 1 }
        record("lease \(lease) lives for \(seconds) s")
        try permitted(operation, by: member)
        if seconds > 0 {
            judge.checkers.leases.held(lease, seconds: seconds, requested: operation.requestedAt)
        } else {
            knownLeases.removeAll { $0 == lease }
        }
        member.post(.closed(number))
        finish(number)
    }

    private func ended(_ number: CallID, _ error: EtcdError?, by member: SimulatedMember) throws(Violation) {
        if let client = world.watchers.watchClient(number, at: member) { return try world.watchers.streamEnded(client, error) }
        guard let operation = operations[number] else { return }
        if error == nil, let message = operation.streamed { return try succeeded(number, message, by: member) }
        if let error { try failed(operation, error, by: member) }
        switch error {
        case EtcdError.leaseNotFound, EtcdError.compacted, EtcdError.futureRevision:
            // Only these errors come from the state machine, and prove that the request is in the log. After any other error, the
            // request may or may not be in the log.
            guard operation.isWrite else { break }
            acknowledged(number, operation)
            try judge.checkers.responses.received(
                .write(request: number, isSuccess: false, revision: 0, isThen: nil), requested: operation.floor)
        default:
            record("client \(operation.client) \(number) fails: \(error?.message ?? "")")
            world.counts.unknown += 1
        }
        finish(number)
    }

    private func acknowledged(_ number: UInt64, _ operation: ClientOperation) {
        record("client \(operation.client) \(number) answered")
        world.counts.acknowledged += 1
        // Reads succeed even if the cluster responds to no write, so they do not count for liveness.
        switch operation.kind {
        case .read, .timeToLive: break
        default: world.lastAcknowledged = now
        }
    }

    private func succeeded(_ number: UInt64, _ message: Bytes, by member: SimulatedMember) throws(Violation) {
        guard let operation = operations[number], operation.slot == member.slot else { return }
        acknowledged(number, operation)
        try permitted(operation, by: member)
        do {
            if let response = try recordSuccess(number, operation, message, member) {
                try judge.checkers.responses.received(response, requested: operation.floor)
            }
        } catch let violation as Violation {
            throw violation
        } catch {
            throw Violation(checker: "answers", text: "an answer to \(operation.kind) that cannot be read: \(error)")
        }
        finish(number)
    }

    /// - Returns: the response for the linearizability checker; nil for requests that it does not check.
    private func recordSuccess(
        _ number: UInt64, _ operation: ClientOperation, _ message: Bytes, _ member: SimulatedMember
    ) throws -> Linearizability.Response? {
        func write(_ revision: Int64?, isThen: Bool? = nil) -> Linearizability.Response {
            .write(request: number, isSuccess: true, revision: revision ?? 0, isThen: isThen)
        }
        switch operation.kind {
        case .put:
            let revision = try PutResponse(decoding: message).header?.revision
            member.sickness.lastWrite = now
            try judge.checkers.shares.succeeded(number, revision: revision, now: now)
            return write(revision)
        case .delete: return write(try DeleteRangeResponse(decoding: message).header?.revision)
        case .revoke: return write(try LeaseRevokeResponse(decoding: message).header?.revision)
        case .compact: return write(try CompactionResponse(decoding: message).header?.revision)
        case .txn:
            let response = try TxnResponse(decoding: message)
            return write(response.header?.revision, isThen: response.succeeded)
        case .grant:
            let response = try LeaseGrantResponse(decoding: message)
            judge.checkers.leases.held(response.id, seconds: response.ttl, requested: operation.requestedAt)
            if plans[operation.client] == nil {
                knownLeases.append(response.id)
            } else {
                planRound(of: operation.client, with: response.id)
            }
            return write(response.header?.revision)
        case .read(let key, let form):
            world.counts.reads += 1
            let response = try rangeResponse(in: message, form)
            let value = try response.kvs.first.map { try KeyValue(decoding: $0).value }
            return .read(key: key, value: value, revision: response.header?.revision ?? 0)
        case .timeToLive(let lease):
            world.counts.timesToLive += 1
            // As in etcd, a follower may get its response from a leader that has been replaced.
            guard let term = operation.leaderTerm, term == member.leaderTerm else { break }
            try judge.checkers.leases.reported(lease, seconds: try Etcdserverpb_LeaseTimeToLiveResponse(decoding: message).ttl, now: now)
        case .addMember(let slot, let asLearner):
            world.counts.membershipChanges += 1
            judge.checkers.membership.succeeded(.addition(try Etcdserverpb_MemberAddResponse(decoding: message).member.id))
            if asLearner { world.counts.learners += 1 }
            if settings.joining == nil, let membership = member.state?.membership { join(slot, membership) }
        case .promote: world.counts.promotions += 1
        case .removeMember(let id):
            world.counts.removals += 1
            judge.checkers.membership.succeeded(.removal(id))
        case .lock(let name, let lease):
            world.counts.locks += 1
            let response = try V3lockpb_LockResponse(decoding: message)
            if response.hasHeader { judge.checkers.queues.received(.locked(revision: response.header.revision), for: Bytes(response.key)) }
            try acquired(name, lease, by: operation, release: .unlock(key: Bytes(response.key)))
            // The key must still exist at the revision of the response.
            if response.hasHeader { return .read(key: Bytes(response.key), value: Bytes(), revision: response.header.revision) }
        case .campaign(let name, let lease):
            world.counts.campaigns += 1
            let leader = try V3electionpb_CampaignResponse(decoding: message).leader
            judge.checkers.queues.received(.elected(created: leader.rev), for: Bytes(leader.key))
            try acquired(name, lease, by: operation, release: .resign(leader))
        case .proclaim(let leader, let value):
            world.counts.proclamations += 1
            let revision = try V3electionpb_ProclaimResponse(decoding: message).header.revision
            judge.checkers.queues.received(.proclaimed(value, created: leader.rev, revision: revision), for: Bytes(leader.key))
        case .authenticate: try loggedIn(operation, try Etcdserverpb_AuthenticateResponse(decoding: message).token, at: member)
        case .changeAccess:
            world.counts.accessChanges += 1
            access.changeDone(now: now)
        case .unlock, .resign, .renew, .observe: break
        }
        return nil
    }

    private func rangeResponse(in message: Bytes, _ form: ClientOperation.ReadForm) throws -> RangeResponse {
        switch form {
        case .range: return try RangeResponse(decoding: message)
        case .stream:
            return try RangeResponse(decoding: try Etcdserverpb_RangeStreamResponse(decoding: message).rangeResponse.encodedBytes())
        case .txn:
            let txn = try TxnResponse(decoding: message)
            guard case .range(var range)? = txn.responses.first else {
                throw Violation(checker: "answers", text: "a transaction lacks its range")
            }
            range.header = txn.header
            return range
        }
    }

    /// Handles a lock that a client has got, or an election that it has won.
    private func acquired(_ name: Bytes, _ lease: LeaseID, by call: ClientOperation, release: ClientOperation.Kind) throws {
        if plans[call.client] != nil { return planOwnership(after: call, lease, release: release) }
        heldLocks[call.client] = (name, release)
        let leases = judge.checkers.leases
        try judge.checkers.locks.acquired(name, lease) { leases.isHeld($0, now: now) }
    }

    // MARK: The end of an operation

    /// Ends the operation. After a pause the client sends its next request.
    private func finish(_ number: UInt64) {
        guard let operation = operations.removeValue(forKey: number), operation.client >= 0 else { return }
        let pause = UInt64.random(in: 1_000_000...40_000_000, using: &world.clientRNG)
        // Joining takes many seconds, and busy clients would take most of the processor time.
        world.scheduler.schedule(
            .client(operation.client), after: pause * (settings.joining == nil ? 1 : settings.harmsFiles && !world.isHealed ? 3 : 10))
    }

    /// The client cancels the request after its timeout.
    func timeOut(_ number: UInt64) throws(Violation) {
        guard let operation = operations[number] else { return }
        world.counts.unknown += 1
        if plans[operation.client] != nil {
            cancel(number, ofContender: operation.client, at: members[operation.slot])
            return finish(number)
        }
        members[operation.slot].post(.closed(number))
        world.scheduleIteration(members[operation.slot])
        guard mayRepeat(operation), Int.random(in: 0..<16, using: &world.clientRNG) > 0 else { return finish(number) }
        world.counts.repeatedCalls += 1
        operations[number] = nil
        try send(
            operation.kind, operation.client, of: world.servingMembers.randomElement(using: &world.clientRNG) ?? members[operation.slot])
    }

    /// Whether the client cancels the call soon, and may send it again at once with the same lease, to any member.
    private func mayRepeat(_ operation: ClientOperation) -> Bool {
        settings.hasFlood && now < world.faultsEnd && operation.client >= 0 && operation.kind.queueEntry != nil
    }

    func loseOperations(of member: SimulatedMember) {
        let lost = operations.filter { $0.value.slot == member.slot }.map(\.key).sorted()
        for number in lost {
            world.counts.unknown += 1
            finish(number)
        }
    }

    func join(_ slot: Int, _ membership: Membership) {
        guard !members[slot].isRunning, members[slot].existingCluster == nil,
            let added = membership.members.first(where: { $0.peerURLs == [members[slot].peerURL] })
        else { return }
        members[slot].existingCluster = ExistingCluster(
            id: membership.clusterID, members: membership.members, localID: added.id)
        record("\(members[slot].name) joins")
        world.scheduler.schedule(.restart(slot: slot), after: .milliseconds(50))
    }

    func beginClients() {
        if world.joining.haveClientsBegun || settings.joining?.hasSeveralClusters == true { return }
        world.joining.haveClientsBegun = true
        for client in 0..<settings.clients { world.scheduler.schedule(.client(client), after: 0) }
        world.watchers.startWatching()
        startAuthentication()
    }
}

extension ClientResponse {
    /// The call that the response belongs to.
    fileprivate var call: CallID {
        switch self {
        case .message(let id, _), .parts(let id, _, _, _), .success(let id, _), .end(let id, _), .handled(let id, _), .probed(let id, _),
            .status(let id, _), .user(let id, _), .refused(let id, _), .pause(let id), .resume(let id), .part(let id, _):
            id
        case .taken: 0
        }
    }
}
