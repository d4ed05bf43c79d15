// Delays a received database until its key index fits into memory. Freeing the old index achieves nothing while a job has a view of it.

import EtcdBase
import EtcdReplica
import EtcdStateMachine

/// The replies of the backend writer, from one that has to wait.
struct HeldCommits {
    fileprivate var replies: [CommitReply] = []
    fileprivate var since: Instant?
}

extension Member {
    /// Overlapping reads could keep some view for good.
    private static let viewWaitMax: Duration = .seconds(60)

    mutating func receive(_ replies: [CommitReply]) {
        tasks.heldCommits.replies += replies
        releaseHeldCommits()
    }

    mutating func releaseHeldCommits() {
        while let reply = tasks.heldCommits.replies.first {
            if reply.lacksKeys, state.replica.hasViews() {
                let since: Instant = tasks.heldCommits.since ?? state.now
                tasks.heldCommits.since = since
                if state.now - since < Self.viewWaitMax { return }
            }
            tasks.heldCommits.since = nil
            committed(tasks.heldCommits.replies.removeFirst())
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
