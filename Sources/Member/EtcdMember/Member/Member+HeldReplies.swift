// Delays a received database until its key index fits into memory. Freeing the old index achieves nothing while a job has a view of it.

import EtcdBase
import EtcdReplica
import EtcdStateMachine

/// The replies of the backend writer, from one that has to wait.
struct HeldReplies {
    fileprivate var replies: [CommitReply] = []
    fileprivate var since: Instant?
}

extension Member {
    /// Overlapping reads could keep some view for good.
    private static let viewWaitMax: Duration = .seconds(60)

    mutating func receive(_ replies: [CommitReply]) {
        tasks.heldReplies.replies += replies
        releaseHeldReplies()
    }

    mutating func releaseHeldReplies() {
        while let reply = tasks.heldReplies.replies.first {
            if reply.lacksKeys, state.replica.hasViews() {
                let since: Instant = tasks.heldReplies.since ?? state.now
                tasks.heldReplies.since = since
                if state.now - since < Self.viewWaitMax { return }
            }
            tasks.heldReplies.since = nil
            committed(tasks.heldReplies.replies.removeFirst())
        }
    }
}

extension CommitReply {
    fileprivate var lacksKeys: Bool {
        switch self {
        case .installed(_, _, .success(nil)), .repaired(_, _, nil, _): true
        default: false
        }
    }
}
