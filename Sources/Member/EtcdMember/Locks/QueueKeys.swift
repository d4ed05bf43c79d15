// Decides whether the key of a failed or cancelled call is deleted from the queue of a lock or election.
//
// Calls with the same name and lease have the same key, and a client usually repeats a call that has timed out, on any member. The
// calls and their deletions can reach the log in any order. Two rules keep a deletion away from a key with which a call has won:
//
// - Every call puts the key, and a deletion compares the mod revision that this member's last call wrote. So it spares later calls.
// - If the key came from an unknown call, the deletion also requires that an older key exists. Until then, no call can have won.
//
// In doubt, the key stays until its lease ends.

import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdStateMachine

/// The keys of the calls on this member whose client has supplied the lease.
final class QueueKeys {
    /// The result of putting a key into a queue.
    struct Put {
        let createRevision: Int64
        let modRevision: Int64
        /// The mod revision that the put has replaced; nil if it has created the key.
        let previousRevision: Int64?
    }

    /// What happens to a key after the last of its calls on this member.
    fileprivate enum CleanUp {
        case keep
        /// A call that this member does not know has put the key, too, and may win with it.
        case deleteIfWaiting
        /// Only calls on this member have put the key, and none has won.
        case delete
    }

    /// The state that the calls with one key share.
    final class SharedKey {
        fileprivate let key: Bytes
        fileprivate let queue: KeyRange
        /// The number of `Use` objects.
        fileprivate var calls = 0
        /// The newest put by a call on this member.
        fileprivate var last: Put?
        fileprivate var cleanUp = CleanUp.keep
        /// Whether a deletion was proposed and has no outcome yet.
        fileprivate var isBeingDeleted = false

        fileprivate init(_ key: Bytes, _ queue: KeyRange) { (self.key, self.queue) = (key, queue) }
    }

    /// One call's use of a key. `QueueKeys` proposes no deletion of the key while this object exists.
    final class Use {
        fileprivate let shared: SharedKey

        fileprivate init(_ shared: SharedKey) {
            self.shared = shared
            shared.calls += 1
        }

        deinit { shared.calls -= 1 }

        /// - Parameter isAwaited: whether the call's client still waits. Otherwise the call may have been overtaken by its own
        ///   repetition on another member, which must keep its place in the queue.
        func record(_ put: Put, isAwaited: Bool) {
            // Another thread completes large responses, so outcomes can come out of order.
            if let last = shared.last, last.modRevision > put.modRevision { return }
            if put.previousRevision == nil {
                shared.cleanUp = .delete
            } else if put.previousRevision != shared.last?.modRevision || shared.cleanUp == .keep {
                shared.cleanUp = isAwaited ? .deleteIfWaiting : .keep
            }
            shared.last = put
        }

        /// To be called when the client is told that it has won with the key of this create revision.
        func won(_ createRevision: Int64) { if shared.last?.createRevision == createRevision { shared.cleanUp = .keep } }
    }

    /// The errors after which a deletion is proposed again. Each comes after a timeout or a round trip through the log.
    private static let transientErrors: Set<EtcdError> = [
        .timeout, .timeoutDueToLeaderFail, .timeoutDueToConnectionLost, .waitExceeded, .authOldRevision,
    ]

    private let proposer: RequestProposer
    private var keys: [Bytes: SharedKey] = [:]

    init(_ proposer: RequestProposer) { self.proposer = proposer }

    /// Whether a deletion waits for the next tick. A member that is about to stop must still propose it.
    var hasAbandonedKeys: Bool { keys.values.contains { $0.calls == 0 && $0.cleanUp != .keep } }

    func use(_ key: Bytes, in queue: KeyRange) -> Use {
        let shared = keys[key] ?? SharedKey(key, queue)
        keys[key] = shared
        return Use(shared)
    }

    /// Ends a use, and sets it to nil.
    func end(_ use: inout Use?) {
        guard let shared = use?.shared else { return }
        use = nil
        removeIfUnused(shared)
    }

    /// To be called regularly, because a cancelled call may be freed without `end`.
    func removeUnused() {
        // The order keeps the simulator's runs reproducible.
        for shared in keys.values.filter({ $0.calls == 0 }).sorted(by: { $0.key < $1.key }) { removeIfUnused(shared) }
    }

    /// The member proposes the deletion in its own name. In the client's name, the proposal could be refused, because too many
    /// entries wait to be applied or the token has expired. The key would then block the queue for as long as its lease is renewed.
    private func removeIfUnused(_ shared: SharedKey) {
        guard shared.calls == 0, !shared.isBeingDeleted else { return }
        guard let put = shared.last, shared.cleanUp != .keep else {
            keys[shared.key] = nil
            return
        }
        var deletion = RequestOp.deleteRange(DeleteRangeRequest(key: shared.key))
        if shared.cleanUp == .deleteIfWaiting {
            var isOldest = Compare(
                result: .greater, target: .create, key: shared.queue.key, targetUnion: .createRevision(put.createRevision - 1))
            isOldest.rangeEnd = shared.queue.end
            deletion = .txn(TxnRequest(compare: [isOldest], failure: [deletion]))
        }
        let isUnchanged = Compare(result: .equal, target: .mod, key: shared.key, targetUnion: .modRevision(put.modRevision))
        shared.isBeingDeleted = true
        proposer.proposeInternally(
            .txn(TxnRequest(compare: [isUnchanged], success: [deletion])), then: .queueKeyDeleted(shared, modRevision: put.modRevision))
    }

    /// To be called when the deletion of the key with this mod revision was applied or has failed.
    func deleted(_ shared: SharedKey, modRevision: Int64, _ outcome: Result<Reply, EtcdError>) {
        shared.isBeingDeleted = false
        var isFinal = true
        if case .failure(let error) = outcome { isFinal = !Self.transientErrors.contains(error) }
        if isFinal, shared.last?.modRevision == modRevision { shared.cleanUp = .keep }
        removeIfUnused(shared)
    }
}
