// Checks permissions even if this member has not applied the newest entries yet. A call with a new simple token waits
// until the entry that assigns the token is applied. A write that seems forbidden is checked again when the last changes
// of users and roles are applied.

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

final class CallAuthorizer {
    /// A call whose simple token is not known here yet.
    private struct ParkedCall {
        /// The log index in the token. It is the index of the entry before the one that assigns the token.
        let after: UInt64
        let deadline: Instant
        let writer: any ResponseWriter
        let caller: CallerName
        let requestBytes: Int
        let run: () -> Void
    }

    private let member: MemberState
    private let reads: ReadIndexQueue
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    private let recorder: RequestRecorder
    private var parked: [ParkedCall] = []
    /// The lowest `after` of the parked calls.
    private var parkedIndexMin = UInt64.max
    /// Calls whose signed token is being verified, by token and in order of arrival.
    private var callsByToken: [String: [(writer: any ResponseWriter, caller: CallerName, requestBytes: Int, run: () -> Void)]] = [:]

    init(_ member: MemberState, _ reads: ReadIndexQueue, _ admission: AdmissionControl, _ jobs: WorkerJobs, _ recorder: RequestRecorder) {
        self.member = member
        self.reads = reads
        self.admission = admission
        self.jobs = jobs
        self.recorder = recorder
    }

    // MARK: Permission to write

    /// The reason to refuse a proposal; nil if it is permitted. The permission is checked again when the entry is applied,
    /// because users and roles may change in between.
    func refusal(of kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata) -> EtcdError? {
        // An `Authenticate` request has no user yet.
        guard member.isAuthEnabled, kind != .authenticate else { return nil }
        do throws(EtcdError) {
            let body = try decode(request) { bytes throws(WireError) in try InternalRaftRequest.Body(kind, decoding: bytes) }
            return refusal(ofDecoded: body, metadata)
        } catch {
            return error
        }
    }

    private func refusal(ofDecoded body: InternalRaftRequest.Body, _ metadata: CallMetadata) -> EtcdError? {
        do throws(EtcdError) { try member.authorize(.request(body), metadata) } catch { return error }
        return nil
    }

    /// The reason to refuse a write; nil if it is permitted. Takes the decoded request, because decoding 1.5 MiB again can take
    /// several milliseconds.
    private func refusal(of write: RequestOp, _ metadata: CallMetadata) -> EtcdError? {
        guard member.isAuthEnabled else { return nil }
        switch write {
        case .put(let put): return refusal(ofDecoded: .put(put), metadata)
        case .deleteRange(let delete): return refusal(ofDecoded: .deleteRange(delete), metadata)
        case .txn(let txn): return refusal(ofDecoded: .txn(txn), metadata)
        case .range, .none: return nil
        }
    }

    /// Runs `body` if the caller is permitted to propose the request. Otherwise the call ends with an error.
    func whenPermitted(
        _ kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter,
        _ body: @escaping () -> Void
    ) {
        guard let refusal = refusal(of: kind, request, metadata) else { return body() }
        confirm(refusal, of: kind, request, metadata, writer.caller) { [self] error in
            if let error { recorder.abandon(writer, error) } else { body() }
        }
    }

    /// The same for a decoded write.
    /// - Parameter memoryBytes: the memory that the request needs while it waits.
    func whenPermitted(
        _ write: RequestOp, memoryBytes: Int, _ metadata: CallMetadata, _ writer: any ResponseWriter, _ body: @escaping () -> Void
    ) {
        guard let first = refusal(of: write, metadata) else { return body() }
        confirm(first, memoryBytes: memoryBytes, writer.caller, check: { [self] in refusal(of: write, metadata) }) { [self] error in
            if let error { recorder.abandon(writer, error) } else { body() }
        }
    }

    /// Checks a refused request again when this member has applied everything that is committed now. One of these entries may grant
    /// the missing role.
    /// - Parameter body: gets the reason to refuse the request, or nil if it is permitted.
    func confirm(
        _ refusal: EtcdError, of kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata, _ caller: CallerName,
        _ body: @escaping (EtcdError?) -> Void
    ) {
        confirm(refusal, memoryBytes: request.count, caller, check: { [self] in self.refusal(of: kind, request, metadata) }, body)
    }

    private func confirm(
        _ refusal: EtcdError, memoryBytes: Int, _ caller: CallerName, check: @escaping () -> EtcdError?,
        _ body: @escaping (EtcdError?) -> Void
    ) {
        // Waiting cannot help: the call has already waited for its token.
        if refusal == .invalidAuthToken { return body(refusal) }
        guard admission.refusedWrites.enter(caller, requestBytes: memoryBytes) else { return body(.requestTooManyRequests) }
        let again: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            admission.refusedWrites.leave(caller, requestBytes: memoryBytes)
            if case .failure(let error) = outcome { return body(error) }
            body(check())
        }
        reads.wait(.callback(again), now: member.now)
    }

    // MARK: Tokens

    /// Runs `body` as soon as this member knows or has verified the call's token, or immediately if there is nothing to wait for.
    /// Another member may have just assigned a simple token, so the call waits for the entry with that token.
    /// - Parameter requestBytes: the size of the request data that is kept with the call while it waits.
    func whenTokenIsKnown(_ metadata: CallMetadata, _ writer: any ResponseWriter, requestBytes: Int, _ body: @escaping () -> Void) {
        guard let token = metadata.token, member.isAuthEnabled else { return body() }
        if member.tokenKind == .signed { return whenVerified(token, writer, requestBytes, body) }
        guard member.tokenKind == .simple, let index = SimpleTokens.index(of: token), index >= member.appliedIndex,
            !member.isTokenKnown(token)
        else { return body() }
        let caller = writer.caller
        guard admission.unverifiedCalls.enter(caller, requestBytes: requestBytes) else { return writer.finish(.requestTooManyRequests) }
        parkedIndexMin = min(parkedIndexMin, index)
        let deadline = member.now + member.settings.services.requestTimeout
        parked.append(
            ParkedCall(after: index, deadline: deadline, writer: writer, caller: caller, requestBytes: requestBytes, run: body))
    }

    /// Verifies new signed tokens on another thread. Calls with the same token share one verification.
    private func whenVerified(_ token: String, _ writer: any ResponseWriter, _ requestBytes: Int, _ body: @escaping () -> Void) {
        let isUnderWay = callsByToken[token] != nil
        if !isUnderWay, member.isTokenVerified(token) { return body() }
        if admission.isStopped { return writer.finish(.stopped) }
        let caller = writer.caller
        guard admission.unverifiedCalls.enter(caller, requestBytes: requestBytes) else { return writer.finish(.requestTooManyRequests) }
        callsByToken[token, default: []].append((writer, caller, requestBytes, body))
        if isUnderWay { return }
        jobs.run(.verifyToken(token), for: writer.caller) { [self] result in
            guard case .verifiedToken(let subject, let expiry) = result else { return }
            member.tokenVerified(token, subject, expiry: expiry)
            for call in callsByToken.removeValue(forKey: token) ?? [] {
                admission.unverifiedCalls.leave(call.caller, requestBytes: call.requestBytes)
                if call.writer.isOpen { call.run() }
            }
            reads.closeBurst()
        }
    }

    /// Whether `resumeParkedCalls` would continue a call because of an applied entry.
    var hasResumableCalls: Bool { !parked.isEmpty && member.appliedIndex > parkedIndexMin }

    /// Continues the calls whose token is known now, and refuses those that have waited too long. Called when entries
    /// were applied and with every tick.
    func resumeParkedCalls() {
        let applied = member.appliedIndex
        // The first call has the earliest deadline. So most of the time, this comparison suffices, and the other calls need no
        // check.
        guard let oldest = parked.first, applied > parkedIndexMin || oldest.deadline <= member.now else { return }
        let calls = parked
        parked = []
        parkedIndexMin = .max
        for call in calls {
            if call.writer.isOpen, call.after >= applied, call.deadline > member.now {
                parkedIndexMin = min(parkedIndexMin, call.after)
                parked.append(call)
                continue
            }
            admission.unverifiedCalls.leave(call.caller, requestBytes: call.requestBytes)
            guard call.writer.isOpen else { continue }
            if call.after < applied { call.run() } else { call.writer.finish(.invalidAuthToken) }
        }
    }

    /// Refuses all waiting calls.
    func stop() {
        for call in parked { call.writer.finish(.stopped) }
        for call in callsByToken.values.joined() { call.writer.finish(.stopped) }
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
