// Authentication: logins, tokens and the administrator. Only used if `SimulationSettings.tokenKind` is not `.none`.

import EtcdAuth
import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

extension Clients {
    /// Errors for calls without a valid token or without permission.
    private static let refusals: Set<EtcdError> = [.permissionDenied, .invalidAuthToken, .authOldRevision, .userEmpty, .authFailed]

    func startAuthentication() {
        if settings.tokenKind == .none { return }
        judge.checkers.access.isSimulated = true
        world.scheduler.schedule(.client(access.administrator), after: .milliseconds(1500))
    }

    // MARK: Requests

    /// Sends the administrator's next request.
    func administer(_ member: SimulatedMember) throws(Violation) {
        let administrator = access.administrator
        if access[administrator].needsLogin { return try logIn(administrator, at: member) }
        guard now >= access.nextChangeAt, let change = access.nextChange else {
            return world.scheduler.schedule(.client(administrator), at: max(access.nextChangeAt, now + .milliseconds(1)))
        }
        record("administrator: \(change.rpc)")
        try send(.changeAccess(change), administrator, of: member)
    }

    func logIn(_ client: Int, at member: SimulatedMember) throws(Violation) {
        let user = access[client].user
        let password = access.roll(5) ? "wrong password" : SimulatedAccess.password(of: user)
        try send(.authenticate(user: user, password: password), client, of: member)
    }

    /// Adds the caller to the operation, for the checker, and returns metadata with the caller's token.
    func identify(_ operation: inout ClientOperation, at member: SimulatedMember) -> CallMetadata {
        guard judge.checkers.access.isSimulated else { return CallMetadata() }
        let login = login(for: operation)
        operation.access = CallAccess(
            caller: login?.caller, memberIndex: member.state?.appliedIndex ?? 0, knownIndex: judge.checkers.access.appliedIndex)
        if let state = member.state, state.isAuthEnabled, let index = login.flatMap({ SimpleTokens.index(of: $0.token) }) {
            operation.access?.simpleToken = (index, state.authRevision)
        }
        if case .authenticate(let user, _) = operation.kind {
            operation.access?.caller = Caller(user: user, loginIndex: .max)
            return CallMetadata()
        }
        return CallMetadata(token: plantedToken(operation, login, member) ?? login?.token)
    }

    private func login(for operation: ClientOperation) -> SimulatedAccess.Login? {
        switch operation.kind {
        case .authenticate: return nil
        case .changeAccess, .compact, .addMember, .removeMember, .promote:
            // Only the administrator may send these requests. Sometimes an ordinary user sends one, and members must refuse it.
            let client = access.roll(10) ? 0 : access.administrator
            return access[client].login
        default:
            // An operator has no user of its own.
            let session = access[operation.client == -1 ? 0 : operation.client]
            if access.roll(3) { return nil }
            return access.roll(5) ? session.earlierLogin ?? session.login : session.login
        }
    }

    /// The token that makes a correct member handle the call as if it had the planted bug; nil if the bug does not affect the call.
    /// For example, with the administrator's token a call succeeds as if the member did not check permissions.
    private func plantedToken(_ operation: ClientOperation, _ login: SimulatedAccess.Login?, _ member: SimulatedMember) -> String? {
        let administrator = access[access.administrator].login?.token
        switch (settings.bug, operation.kind) {
        case (.lockWithoutPermission?, .lock), (.changeMembersWithoutPermission?, .addMember),
            (.changeMembersWithoutPermission?, .removeMember):
            return administrator
        case (.checkPermissionOnArrival?, .read(let key, _)):
            return isPermitted(login, KeyRange(key: key), member) ? administrator : nil
        case (.acceptEndedTokens?, _): return login.flatMap { access.newestLogin($0.caller.user)?.token }
        default: return nil
        }
    }

    private func isPermitted(_ login: SimulatedAccess.Login?, _ range: KeyRange, _ member: SimulatedMember) -> Bool {
        guard let user = login?.caller.user else { return false }
        return member.state?.replica.stateMachine.auth.isRangePermitted(Bytes(user), range) ?? false
    }

    // MARK: Responses

    func loggedIn(_ operation: ClientOperation, _ token: String, at member: SimulatedMember) throws(Violation) {
        world.counts.logins += 1
        let client = operation.client
        // A simple token stays valid until the next change of the password, so the password must be correct at the token's entry.
        if let index = SimpleTokens.index(of: token) {
            try judge.checkers.access.ended(
                AccessControl.Call(
                    client: client, caller: operation.access?.caller, rights: operation.kind.rights, first: index, last: index))
        }
        let token = settings.bug == .forgetLogins ? "x" + token : token
        access.loggedIn(client, token, at: member.state?.appliedIndex ?? 0)
    }

    /// Passes a successful call to the checker.
    func permitted(_ operation: ClientOperation, by member: SimulatedMember) throws(Violation) {
        guard let call = operation.access else { return }
        try judge.checkers.access.ended(
            AccessControl.Call(
                client: operation.client, caller: call.caller, rights: operation.kind.rights,
                first: operation.kind.isLinearizable ? call.knownIndex : call.memberIndex, last: member.state?.appliedIndex ?? 0))
    }

    /// Handles the error of a call. After some errors the client logs in again.
    func failed(_ operation: ClientOperation, _ error: EtcdError, by member: SimulatedMember) throws(Violation) {
        guard let call = operation.access else { return }
        // The lock service returns only the messages of errors, so the error is looked up by its message.
        let error = EtcdError.known(message: error.message) ?? error
        guard Self.refusals.contains(error) else {
            if case .changeAccess = operation.kind, error.code != .unavailable { access.changeDone(now: now) }
            if error == .authNotEnabled { access[operation.client].needsLogin = false }
            return
        }
        world.counts.refusals += 1
        let client = operation.client
        let isTokenRefused = error != .permissionDenied && error != .authFailed
        let needsLogin = isTokenRefused || access.roll(50)
        access[client].needsLogin = needsLogin
        let applied = member.state?.appliedIndex ?? 0
        if error == .invalidAuthToken, let token = call.simpleToken, applied <= token.index,
            member.state?.authRevision == token.authRevision
        {
            throw Violation(checker: "access control", text: "\(member.name) refuses a token before it has applied its entry")
        }
        guard !operation.kind.concernsLease else { return }
        // A member that lags must not deny a right that another member has granted already.
        let first = error == .permissionDenied && operation.kind.isLinearizable ? call.knownIndex : call.memberIndex
        try judge.checkers.access.ended(
            AccessControl.Call(
                client: client, caller: call.caller, rights: operation.kind.rights, first: first, last: applied, refusal: error,
                isFlood: operation.isFlood))
    }

    // MARK: Watches

    /// The number under which the login of a watch client is stored. It is negative, to differ from those of other clients.
    private func sessionNumber(_ client: SimulatedWatchClient) -> Int { -2 - client.number }

    /// Logs a watch client in before it connects, if necessary.
    /// - Returns: whether the client may connect now.
    func prepareLogin(_ client: SimulatedWatchClient, at member: SimulatedMember) throws(Violation) -> Bool {
        guard judge.checkers.access.isSimulated else { return true }
        let number = sessionNumber(client)
        if access[number].needsLogin {
            // While clients are paused, nobody logs in: a login would add an entry to the log, but all members have to reach the
            // same last entry.
            if !world.areClientsPaused { try logIn(number, at: member) }
            return false
        }
        client.caller = access[number].login.map { Caller(user: $0.caller.user, loginIndex: .max) }
        return true
    }

    /// The token of a watch stream, which is valid for all its watches.
    func watchToken(_ client: SimulatedWatchClient, at member: SimulatedMember) -> String? {
        guard judge.checkers.access.isSimulated else { return nil }
        let login = access[sessionNumber(client)].login
        if settings.bug == .keepRevokedWatches, client.watchers.allSatisfy({ isPermitted(login, $0.range, member) }) {
            return access[access.administrator].login?.token
        }
        return login?.token
    }

    func watchRefused(_ client: SimulatedWatchClient, _ reason: String) {
        record("watch client \(client.number) is refused: \(reason)")
        world.counts.refusals += 1
        access[sessionNumber(client)].needsLogin = true
        guard let call = client.call, let slot = client.memberSlot else { return }
        members[slot].post(.closed(call))
        world.scheduleIteration(members[slot])
    }

    /// Passes the newest event of a response to the permission checker.
    func observeAccess(_ message: Bytes, _ client: SimulatedWatchClient) throws(Violation) {
        guard judge.checkers.access.isSimulated, let slot = client.memberSlot, let response = try? WatchResponse(decoding: message),
            let watcher = client.watchers.first(where: { $0.id == response.watchID }),
            let last = response.events.last, let event = try? EtcdMessages.Event(decoding: last), let revision = event.kv?.modRevision
        else { return }
        try judge.checkers.access.ended(
            AccessControl.Call(
                client: sessionNumber(client), caller: client.caller, rights: [.read(watcher.range)], first: 0,
                last: members[slot].state?.appliedIndex ?? 0, revision: revision))
    }
}

/// The information about a call that the permission checker needs.
struct CallAccess {
    /// The user who made the call; nil for a call without a token.
    var caller: Caller?
    /// The last entry that the member had applied when the call began.
    var memberIndex: LogIndex
    /// The last entry that any member had applied when the call began.
    var knownIndex: LogIndex
    /// The index in the call's simple token, and the member's auth revision when the call began. Nil if the member had authentication
    /// disabled.
    var simpleToken: (index: LogIndex, authRevision: UInt64)?
}

extension ClientOperation.Kind {
    /// The rights that the request needs, except those for keys that are attached to leases.
    var rights: [AccessRight] {
        switch self {
        case .put(let request): InternalRaftRequest.Body.put(request).rights
        case .delete(let request): InternalRaftRequest.Body.deleteRange(request).rights
        case .txn(let request): InternalRaftRequest.Body.txn(request).rights
        case .read(let key, _): [.read(KeyRange(key: key))]
        case .lock(let name, let lease), .campaign(let name, let lease): Self.rights(toLock: name, lease)
        case .unlock(let key): [.write(KeyRange(key: key))]
        case .observe(let name): [.read(Self.queue(name))]
        case .resign(let leader), .proclaim(let leader, _):
            [.read(KeyRange(key: Bytes(leader.key))), .write(KeyRange(key: Bytes(leader.key)))]
        case .authenticate(_, let password): [.logIn(password: password)]
        case .grant, .renew, .timeToLive: [.anyUser]
        case .compact, .addMember, .removeMember, .promote, .changeAccess: [.administration]
        // Not checked here: a revocation needs the rights for its lease's keys.
        case .revoke: []
        }
    }

    /// A lock is a queue of keys, `NAME/LEASE`. Its callers put a key and read all others.
    private static func rights(toLock name: Bytes, _ lease: LeaseID) -> [AccessRight] {
        [.read(queue(name)), .write(KeyRange(key: QueueHistory.key(name, lease)))]
    }

    private static func queue(_ name: Bytes) -> KeyRange {
        KeyRange(key: Bytes(name.array + Array("/".utf8)), end: Bytes(name.array + Array("0".utf8)))
    }

    /// Whether the member checks the permission in a state that includes everything committed before the request. For other
    /// requests, the member uses its current state, which may be older.
    var isLinearizable: Bool {
        switch self {
        case .grant, .renew, .timeToLive, .compact, .addMember, .removeMember, .promote: false
        default: true
        }
    }

    /// Whether the request may also need a right for the keys of a lease.
    var concernsLease: Bool {
        switch self {
        case .put(let request): request.lease != 0
        case .revoke, .renew, .timeToLive, .lock, .campaign, .promote: true
        default: false
        }
    }
}
