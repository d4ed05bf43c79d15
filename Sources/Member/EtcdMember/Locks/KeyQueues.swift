// The services that key queues use, and the calls that wait in the queues. Like etcd's lock and election services, key queues use
// the member's API as a client would.

import EtcdBase

final class KeyQueues {
    let member: MemberState
    let proposer: RequestProposer
    let authorizer: CallAuthorizer
    let reads: ReadIndexQueue
    let kv: KVService
    let watches: WatchHub
    let keys: QueueKeys
    /// The calls that have begun to wait for other clients, possibly forever, by their identity.
    private var calls: [ObjectIdentifier: KeyQueueOperation] = [:]
    /// The newest call in each queue, by the prefix of the queue.
    private var newestCalls: [Bytes: ObjectIdentifier] = [:]
    private(set) var isDraining = false

    init(_ shared: SharedComponents, _ kv: KVService, _ watches: WatchHub) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        self.kv = kv
        self.watches = watches
        keys = QueueKeys(shared.proposer)
    }

    /// Called when the member is about to stop and finishes its running calls. Calls in a queue wait for other clients and
    /// not for the member, so they end now.
    func beginDraining() {
        isDraining = true
        for operation in calls.values where operation.writer.isOpen { operation.giveUp() }
    }

    /// Keeps a call until it has ended.
    func add(_ operation: KeyQueueOperation) { calls[operation.writer.identity] = operation }

    /// Makes the call the newest one in its queue.
    /// - Returns: the key of the previous call that entered the same queue; nil if that call no longer waits.
    func entered(_ operation: KeyQueueOperation) -> Bytes? {
        newestCalls.updateValue(operation.writer.identity, forKey: operation.prefix).flatMap { calls[$0]?.queuedKey }
    }

    /// The watch that a call uses at the moment; nil if there is none.
    func watch(of writer: any ResponseWriter) -> (any ResponseWriter)? { calls[writer.identity]?.watch }

    func clientLeft(_ writer: any ResponseWriter) {
        guard let operation = calls.removeValue(forKey: writer.identity) else { return }
        if newestCalls[operation.prefix] == writer.identity { newestCalls[operation.prefix] = nil }
        operation.leaveQueue()
    }

    /// Drops the calls, because they refer to this object.
    func stop() { (calls, newestCalls) = ([:], [:]) }

    func forgetClosedCalls() {
        defer { keys.removeUnused() }
        if calls.isEmpty { return }
        calls = calls.filter { $0.value.writer.isOpen }
        newestCalls = newestCalls.filter { calls[$0.value] != nil }
    }
}
