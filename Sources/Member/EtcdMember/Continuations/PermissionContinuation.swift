// The requests that wait in `CallAuthorizer`, for their token or for another check of their permission.

import EtcdBase
import EtcdMessages

/// What follows when a write that seemed forbidden was checked again.
indirect enum PermissionContinuation {
    case proposal(ClientProposal)
    case write(KVService.Write, CallMetadata, any ResponseWriter)
    /// The writes of a transaction contradict each other. Only callers with the permission for them get this error.
    case conflict(EtcdError, any ResponseWriter)
    case newPassword(NewPassword)
    case keyQueueLease(KeyQueueOperation, KeyQueueOperation.Entry, LeaseID)

    var caller: CallerName {
        switch self {
        case .proposal(let proposal): proposal.recipient.caller
        case .write(_, _, let writer), .conflict(_, let writer): writer.caller
        case .newPassword(let call): call.writer.caller
        case .keyQueueLease(let operation, _, _): operation.writer.caller
        }
    }
}

/// What follows when this member knows whether a token is valid.
indirect enum TokenContinuation {
    /// The only request of a call, or one of a stream.
    case request(CheckedRequest, CallMetadata, any ResponseWriter)
    case user(token: String, UserRecipient)
    /// Another member has forwarded the token of its client.
    case promotion(Promotion)

    var isOpen: Bool { if case .request(_, _, let writer) = self { writer.isOpen } else { true } }
    var caller: CallerName { if case .request(_, _, let writer) = self { writer.caller } else { .unknown } }

    /// The memory that the request and its token need while they wait, in bytes.
    var memoryBytes: Int {
        switch self {
        case .request(let request, let metadata, _): request.memoryBytes + (metadata.token?.utf8.count ?? 0)
        case .user(let token, _): token.utf8.count
        case .promotion(let promotion): promotion.metadata.token?.utf8.count ?? 0
        }
    }
}

/// Gets the user to whom a token was given.
enum UserRecipient {
    case eventLoop(ClientCalls, CallID)
    case host(token: UInt64)
}

extension MemberServices {
    /// - Parameter refusal: nil if the write is permitted.
    func resume(_ continuation: PermissionContinuation, refusal: EtcdError?) {
        if let refusal { return fail(continuation, refusal) }
        switch continuation {
        case .proposal(let proposal): shared.proposer.propose(proposal, as: .permitted)
        case .write(let write, let metadata, let writer): kv.proposeWhenReady(write, metadata, writer)
        case .conflict(let error, let writer): writer.finish(error)
        case .newPassword(let call): auth.hash(call)
        case .keyQueueLease(let operation, let entry, let lease): operation.grant(lease, for: entry)
        }
    }

    private func fail(_ continuation: PermissionContinuation, _ error: EtcdError) {
        switch continuation {
        case .proposal(let proposal): shared.proposer.refuse(proposal.recipient, error)
        case .write(_, _, let writer), .conflict(_, let writer): shared.recorder.abandon(writer, error)
        case .newPassword(let call): shared.recorder.abandon(call.writer, error)
        case .keyQueueLease(let operation, _, _): shared.recorder.abandon(operation.writer, error)
        }
    }

    /// - Parameter error: why the request cannot wait any longer; nil if the token is known.
    func resume(_ continuation: TokenContinuation, _ error: EtcdError?) {
        switch continuation {
        case .request(let request, let metadata, let writer):
            if let error { return writer.finish(error) }
            guard writer.isOpen else { return }
            switch request.rpc {
            case .leaseKeepAlive: leases.renew(request, metadata, writer)
            case .watch: watchService.take(request, metadata, writer)
            default: start(request, metadata, writer)
            }
        case .user(let token, let recipient): respond(to: recipient, error == nil ? member.owner(ofToken: token) : nil)
        case .promotion(let promotion):
            if let error { cluster.finish(promotion, .failure(error)) } else { cluster.attempt(promotion) }
        }
    }

    func respond(to recipient: UserRecipient, _ user: String?) {
        switch recipient {
        case .eventLoop(let calls, let id): calls.respond(.user(id, user))
        case .host(let token): member.respond(toHost: token, .user(user))
        }
    }
}
