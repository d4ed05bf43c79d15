// A request that waits is a value: a case of an enumeration that names its next step and has the data for it. This folder has one
// such enumeration for each thing that a request can wait for, and passes each case to its service.
//
// The shared components don't know the services. If a wait ends while one of them runs, for example because a proposal is refused, it
// adds the continuation to a queue. The member empties the queue after each event, so services are never called from within each other.

import DequeModule
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine

/// The continuations whose wait has ended, in order. Confined to the member's thread.
final class ContinuationQueue {
    /// A continuation with the result that it has waited for. A nil error means success.
    indirect enum Entry {
        case proposal(ProposalContinuation, Result<Reply, EtcdError>)
        case failedRead(ReadContinuation, EtcdError)
        case leadership(Renewal, leads: Bool)
        case permission(PermissionContinuation, EtcdError?)
        case token(TokenContinuation, EtcdError?)
        case disk(DiskContinuation, EtcdError?)
        case hash(HashContinuation, Result<HashKVResult, MVCCError>)
        /// `AdmissionControl` has not parked the call, or has stopped.
        case refusedCall(CallContinuation, any ResponseWriter, EtcdError)
        /// A call has left a limit of `AdmissionControl`, so others may enter.
        case capacityFreed
        /// The client has read responses, so its waiting calls may continue.
        case backlogShrank(ClientConnection)
    }

    private var entries = Deque<Entry>()

    var isEmpty: Bool { entries.isEmpty }

    func append(_ entry: Entry) { entries.append(entry) }

    func popFirst() -> Entry? { entries.popFirst() }
}

extension MemberServices {
    /// Continues the requests whose wait has ended. Services must not call this.
    @inline(__always)
    package func resumeRequests() {
        while !shared.continuations.isEmpty, let entry = shared.continuations.popFirst() { resume(entry) }
    }

    private func resume(_ entry: ContinuationQueue.Entry) {
        switch entry {
        case .proposal(let continuation, let outcome): resume(continuation, outcome)
        case .failedRead(let continuation, let error): fail(continuation, error)
        case .leadership(let renewal, let leads): leases.leadershipChecked(for: renewal, leads: leads)
        case .permission(let continuation, let error): resume(continuation, refusal: error)
        case .token(let continuation, let error): resume(continuation, error)
        case .disk(let continuation, let error): resume(continuation, error)
        case .hash(let continuation, let outcome): resume(continuation, outcome)
        case .refusedCall(let continuation, let writer, let error): fail(continuation, writer, error)
        case .capacityFreed: startWaitingCalls()
        case .backlogShrank(let connection): while let writer = connection.nextWaiting() { unpark(writer) }
        }
    }
}
