// Checks permissions even if this member has not applied the newest entries yet. A call with a new simple token waits
// until the entry that assigns the token is applied, or a read index shows that there is none. A write that seems forbidden is
// checked again when the last changes of users and roles are applied.

import EtcdAdmission
import EtcdAuth
package import EtcdBase
package import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat

/// An operation whose permission is checked.
package enum AuthorizationRequest: Sendable {
    case range(KeyRange)
    /// Everything that an entry with this request would do when it is applied.
    case request(InternalRaftRequest.Body)
    case administration
    /// An operation that every user may do.
    case anyUser
    /// Reading each of these keys.
    case keys([Bytes])
    /// Reading all keys that are attached to any lease.
    case allLeases
}

/// A write whose permission is checked.
enum WriteOperation {
    case encoded(RaftRequestKind, Bytes)
    /// Decoding 1.5 MiB again can take several milliseconds.
    case decoded(RequestOp)
}

/// A write that waits for another check of its permission.
struct RefusedWrite {
    let operation: WriteOperation
    let metadata: CallMetadata
    let memory: MemoryPool.Holder
    let continuation: PermissionContinuation
}

final class CallAuthorizer {
    /// A call that counts in `AdmissionControl.unverifiedCalls`.
    private struct UnverifiedCall {
        let continuation: TokenContinuation
        let memory: MemoryPool.Holder
    }

    /// A call whose simple token is not known here yet.
    private struct ParkedCall {
        /// The log index in the token. It is the index of the entry before the one that assigns the token.
        let after: UInt64
        let deadline: Instant
        /// The number of the first read index that is requested after the call has arrived.
        let read: UInt64
        let call: UnverifiedCall
    }

    private let member: MemberState
    private let reads: ReadIndexQueue
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    private let continuations: ContinuationQueue
    private var parked: [ParkedCall] = []
    /// The lowest `after` of the parked calls.
    private var parkedIndexMin = UInt64.max
    /// The parked calls share one read index at a time.
    private var tokenReads: (requested: UInt64, isPending: Bool) = (0, false)
    /// Calls whose signed token is being verified, by token and in order of arrival.
    private var callsByToken: [String: [UnverifiedCall]] = [:]

    init(
        _ member: MemberState, _ reads: ReadIndexQueue, _ admission: AdmissionControl, _ jobs: WorkerJobs,
        _ continuations: ContinuationQueue
    ) {
        self.member = member
        self.reads = reads
        self.admission = admission
        self.jobs = jobs
        self.continuations = continuations
    }

    // MARK: Permission to write

    /// The reason to refuse a proposal; nil if it is permitted. The permission is checked again when the entry is applied,
    /// because users and roles may change in between.
    func refusal(of write: WriteOperation, _ metadata: CallMetadata) -> EtcdError? {
        guard member.isAuthEnabled else { return nil }
        do throws(EtcdError) {
            if let body = try body(of: write) { try member.authorize(.request(body), metadata) }
            return nil
        } catch {
            return error
        }
    }

    /// Nil if the request needs no permission.
    private func body(of write: WriteOperation) throws(EtcdError) -> InternalRaftRequest.Body? {
        switch write {
        // An `Authenticate` request has no user yet.
        case .encoded(.authenticate, _): nil
        case .encoded(let kind, let request):
            try decode(request) { bytes throws(WireError) in try InternalRaftRequest.Body(kind, decoding: bytes) }
        case .decoded(.put(let put)): .put(put)
        case .decoded(.deleteRange(let delete)): .deleteRange(delete)
        case .decoded(.txn(let txn)): .txn(txn)
        case .decoded(.range), .decoded(.none): nil
        }
    }

    /// Whether the caller is permitted to propose the write now. If not, the write is checked again when this member has applied
    /// everything that is committed, because one of these entries may grant the missing role.
    /// - Parameters:
    ///   - memoryBytes: the memory that the request needs while it waits.
    ///   - continuation: gets the result of the second check.
    func isPermitted(
        _ operation: WriteOperation, memoryBytes: Int, _ metadata: CallMetadata,
        otherwise continuation: @autoclosure () -> PermissionContinuation
    ) -> Bool {
        guard let refusal = refusal(of: operation, metadata) else { return true }
        let continuation = continuation()
        if refusal == .invalidAuthToken {
            // Waiting cannot help: the call has already waited for its token.
            continuations.append(.permission(continuation, refusal))
        } else if let memory = admission.refusedWrites.hold(memoryBytes, for: continuation.caller) {
            let write = RefusedWrite(operation: operation, metadata: metadata, memory: memory, continuation: continuation)
            reads.wait(then: .refusedWrite(write), now: member.now)
        } else {
            continuations.append(.permission(continuation, .requestTooManyRequests))
        }
        return false
    }

    func checkAgain(_ write: RefusedWrite) { finish(write, refusal(of: write.operation, write.metadata)) }
    func fail(_ write: RefusedWrite, _ error: EtcdError) { finish(write, error) }

    private func finish(_ write: RefusedWrite, _ refusal: EtcdError?) {
        continuations.append(.permission(write.continuation, refusal))
    }

    // MARK: Tokens

    /// Whether the call has no token, or this member can tell now whether the token is valid. If not, the call waits: for a job that
    /// verifies a signed token, or for the entry with a simple token that another member may have just assigned.
    func isTokenKnown(_ metadata: CallMetadata, otherwise continuation: @autoclosure () -> TokenContinuation) -> Bool {
        guard let token = metadata.token else { return true }
        switch member.tokenKind {
        case .none: return true
        case .signed:
            // Also while authentication is off, because it may be enabled before the call is finished.
            if callsByToken[token] == nil, member.isTokenVerified(token) { return true }
            if let call = admit(continuation()) { verify(token, for: call) }
        case .simple:
            guard member.isAuthEnabled else { return true }
            guard let index = SimpleTokens.index(of: token), index >= member.appliedIndex, !member.isTokenKnown(token) else { return true }
            guard let call = admit(continuation()) else { return false }
            parkedIndexMin = min(parkedIndexMin, index)
            let deadline = member.now + member.settings.services.requestTimeout
            parked.append(ParkedCall(after: index, deadline: deadline, read: tokenReads.requested + 1, call: call))
            requestReadIndex()
        }
        return false
    }

    private func requestReadIndex() {
        guard !tokenReads.isPending, parked.last?.read ?? 0 > tokenReads.requested else { return }
        tokenReads = (tokenReads.requested + 1, true)
        reads.wait(then: .unknownTokens, now: member.now)
    }

    /// A client gets its token when that entry is committed. So one that is still beyond the log is from before a restore.
    func readIndexEnded(isApplied: Bool) {
        tokenReads.isPending = false
        if isApplied { resumeParkedCalls(through: tokenReads.requested) }
        requestReadIndex()
    }

    /// Counts a call that has to wait. Returns nil if it is refused.
    private func admit(_ continuation: TokenContinuation) -> UnverifiedCall? {
        guard !admission.isStopped, let memory = admission.unverifiedCalls.hold(continuation.memoryBytes, for: continuation.caller) else {
            continuations.append(.token(continuation, admission.isStopped ? .stopped : .requestTooManyRequests))
            return nil
        }
        return UnverifiedCall(continuation: continuation, memory: memory)
    }

    private func finish(_ call: UnverifiedCall, _ error: EtcdError?) {
        continuations.append(.token(call.continuation, error))
    }

    /// Verifies a signed token on another thread. Calls with the same token share one verification.
    private func verify(_ token: String, for call: UnverifiedCall) {
        if callsByToken[token] == nil { jobs.run(.verifyToken(token), for: call.continuation.caller, then: .verifiedToken(token)) }
        callsByToken[token, default: []].append(call)
    }

    /// - Parameters:
    ///   - subject: nil if the token is invalid.
    ///   - expiry: in seconds since 1970; nil if the token never expires.
    func verified(_ token: String, _ subject: AuthSubject?, expiry: Double?) {
        member.tokenVerified(token, subject, expiry: expiry)
        for call in callsByToken.removeValue(forKey: token) ?? [] { finish(call, nil) }
    }

    /// Whether `resumeParkedCalls` would continue a call because of an applied entry.
    var hasResumableCalls: Bool { !parked.isEmpty && member.appliedIndex > parkedIndexMin }

    /// Continues the calls whose token is known now, and refuses those that have waited too long. Called when entries
    /// were applied and with every tick.
    /// - Parameter read: the number of a read index that is applied.
    func resumeParkedCalls(through read: UInt64 = 0) {
        let applied = member.appliedIndex
        // The first call has the earliest deadline. So most of the time, this comparison suffices, and the other calls need no
        // check.
        guard let oldest = parked.first, applied > parkedIndexMin || oldest.deadline <= member.now || oldest.read <= read else { return }
        let calls = parked
        parked = []
        parkedIndexMin = .max
        for waiting in calls {
            if waiting.call.continuation.isOpen, waiting.after >= applied, waiting.deadline > member.now, waiting.read > read {
                parkedIndexMin = min(parkedIndexMin, waiting.after)
                parked.append(waiting)
            } else {
                finish(waiting.call, waiting.after < applied ? nil : .invalidAuthToken)
            }
        }
    }

    /// Refuses all waiting calls.
    func stop() {
        for call in parked.map(\.call) + callsByToken.values.joined() { finish(call, .stopped) }
        (parked, callsByToken) = ([], [:])
    }
}

/// The auth revision at which a permission was checked; nil if authentication was off.
struct PermissionStamp {
    fileprivate let revision: UInt64?

    /// The stamp of a request that needs no permission. It is never outdated.
    static let none = PermissionStamp(revision: nil)
}

extension MemberState {
    var permissionStamp: PermissionStamp { PermissionStamp(revision: isAuthEnabled ? authRevision : nil) }

    /// Whether users or roles have changed since the permission was checked. The caller may have lost it.
    func isOutdated(_ stamp: PermissionStamp) -> Bool { stamp.revision.map { $0 != authRevision } ?? false }
}
