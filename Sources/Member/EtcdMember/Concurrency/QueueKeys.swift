// Decides when the key of a failed or cancelled call is deleted from the queue of a lock or election.
//
// Calls with the same name and lease have the same key, and a client usually repeats a call that has timed out. If the first call
// deleted the key after the second had found it, the second could win without a key, and so could the next call in the queue.

import EtcdBase
import EtcdLease
import EtcdMessages

/// The keys of the calls on this member whose client has supplied the lease.
final class QueueKeys {
    /// The state that the calls with one key share.
    final class SharedKey {
        fileprivate let key: Bytes
        /// The number of `Use` objects.
        fileprivate var calls = 0
        /// The number of times that a client was told that it has won with this key.
        fileprivate var wins = 0
        /// Whether the key is deleted when the last call ends.
        fileprivate var isAbandoned = false
        /// The calls that wait until the deletion has its outcome; nil if none was proposed.
        fileprivate var waiting: [(operation: KeyQueueOperation, entry: KeyQueueOperation.Entry, lease: LeaseID)]?

        fileprivate init(_ key: Bytes) { self.key = key }
    }

    /// One call's use of a key. `QueueKeys` proposes no deletion of the key while this object exists.
    final class Use {
        fileprivate let shared: SharedKey
        /// The value of `SharedKey.wins` when the call began, or created the key.
        private var wins: Int

        fileprivate init(_ shared: SharedKey) {
            self.shared = shared
            wins = shared.wins
            shared.calls += 1
        }

        deinit { shared.calls -= 1 }

        func keyCreated() { wins = shared.wins }

        func won() { (shared.wins, shared.isAbandoned) = (shared.wins + 1, false) }

        /// Asks for the deletion of the key, unless another call has won with it meanwhile.
        func abandon() { if wins == shared.wins { shared.isAbandoned = true } }
    }

    private let proposer: RequestProposer
    private var keys: [Bytes: SharedKey] = [:]

    init(_ proposer: RequestProposer) { self.proposer = proposer }

    /// Whether a deletion waits for the end of a call. A member that is about to stop must still propose it.
    var hasAbandonedKeys: Bool { keys.values.contains(where: \.isAbandoned) }

    /// - Returns: nil if the key is being deleted. The operation's `putKey` is then called again afterwards.
    func use(_ key: Bytes, for operation: KeyQueueOperation, _ entry: KeyQueueOperation.Entry, _ lease: LeaseID) -> Use? {
        let shared = keys[key] ?? SharedKey(key)
        keys[key] = shared
        if shared.waiting == nil { return Use(shared) }
        shared.waiting?.append((operation, entry, lease))
        return nil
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
        guard shared.calls == 0, shared.waiting == nil else { return }
        if shared.isAbandoned {
            (shared.isAbandoned, shared.waiting) = (false, [])
            proposer.proposeInternally(.deleteRange(DeleteRangeRequest(key: shared.key)), then: .queueKeyDeleted(shared))
        } else {
            keys[shared.key] = nil
        }
    }

    /// To be called when the deletion was applied or has failed.
    func deleted(_ shared: SharedKey) {
        keys[shared.key] = nil
        for call in shared.waiting.take() ?? [] where call.operation.writer.isOpen { call.operation.putKey(call.entry, call.lease) }
    }
}
