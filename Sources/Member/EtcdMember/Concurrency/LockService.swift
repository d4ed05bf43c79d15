// The lock service. Each caller puts a key into the queue of the lock, see `KeyQueueOperation`. The caller with the oldest key
// holds the lock.

import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat

final class LockService {
    private let member: MemberState
    private let proposer: RequestProposer
    private let queues: KeyQueues

    init(_ shared: SharedComponents, _ queues: KeyQueues) {
        member = shared.member
        proposer = shared.proposer
        self.queues = queues
    }

    func unlock(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        // Field 1 of an unlock request is the key.
        let delete = DeleteRangeRequest(key: try decode(request, ConcurrencyFields.init(_:)).name)
        try RequestChecks.check(delete)
        proposer.propose(.deleteRange, delete.encoded(), metadata, for: .step(.unlock(writer)))
    }

    func unlocked(_ writer: any ResponseWriter, _ outcome: Result<Reply, EtcdError>) {
        switch outcome {
        case .success(let reply): writer.succeed(member.message(reply.revision, Bytes()))
        case .failure(let error): writer.finish(error)
        }
    }

    func lock(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let fields = try decode(request, ConcurrencyFields.init(_:))
        KeyQueueOperation(queues, name: fields.name, metadata, writer).enter(.lock, lease: fields.lease)
    }

    /// The transaction that puts the caller's key into the queue. It also counts the keys: a caller whose key is the only one holds
    /// the lock. The count comes from the index, whereas finding the oldest key would mean reading the whole queue.
    static func entry(_ operation: KeyQueueOperation, _ lease: LeaseID) -> TxnRequest {
        let key = operation.key(of: lease)
        let length = RangeRequest(key: operation.range.key, rangeEnd: operation.range.end, countOnly: true)
        return TxnRequest(
            compare: [Compare(key: key, createRevision: 0)], success: [.put(PutRequest(key: key, lease: lease)), .range(length)],
            failure: [.range(RangeRequest(key: key)), .range(length)])
    }

    static func entered(_ operation: KeyQueueOperation, _ key: Bytes, _ response: TxnResponse, _ revision: Int64) {
        if case .range(let queue)? = response.responses.last, queue.count <= 1 { return respondLocked(operation, key, revision) }
        if response.succeeded { return wait(operation, key, createdAt: revision) }
        // An earlier call with this lease may hold the lock. Then the key must stay in the queue even if this call's client leaves.
        operation.read(operation.ownerRequest, then: .lockOwner(key: key, createRevision: response.pair(0)?.createRevision ?? 0))
    }

    static func ownerRead(_ operation: KeyQueueOperation, _ owner: KeyValue?, _ key: Bytes, createRevision: Int64, _ revision: Int64) {
        if owner?.key == key { respondLocked(operation, key, revision) } else { wait(operation, key, createdAt: createRevision) }
    }

    private static func wait(_ operation: KeyQueueOperation, _ key: Bytes, createdAt revision: Int64) {
        operation.abandonsKeyOnFailure = true
        operation.wait(for: .init(key: key, revision: revision - 1))
    }

    /// Responds when all older keys are deleted.
    static func keyRead(_ operation: KeyQueueOperation, _ key: Bytes, exists: Bool, _ revision: Int64) {
        if exists { return respondLocked(operation, key, revision) }
        // The lease has expired while the key was waiting.
        operation.abandonsKeyOnFailure = false
        operation.fail(.mutexSessionExpired)
    }

    private static func respondLocked(_ operation: KeyQueueOperation, _ key: Bytes, _ revision: Int64) {
        var writer = WireWriter()
        writer.field(2, key)
        operation.succeed(revision, writer.bytes)
    }
}

/// The fields that requests of the lock and election services have in common: a name or key, a lease and a value.
struct ConcurrencyFields {
    var name = Bytes()
    var lease: LeaseID = 0
    var value = Bytes()

    init(_ bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): name = try reader.bytes(field).detached()
            case (2, .varint): lease = try reader.int64(field)
            case (3, .lengthDelimited): value = try reader.bytes(field).detached()
            default: try reader.skip(field)
            }
        }
    }
}

extension TxnResponse {
    /// The first pair of the range response at `index`; nil if there is none.
    func pair(_ index: Int) -> KeyValue? {
        guard responses.indices.contains(index), case .range(let range) = responses[index], let row = range.kvs.first else {
            return nil
        }
        return try? KeyValue(decoding: row)
    }
}

extension Compare {
    /// A comparison that succeeds if the key was created at `createRevision` or, for 0, if the key does not exist.
    init(key: Bytes, createRevision: Int64) {
        self.init(result: .equal, target: .create, key: key, targetUnion: .createRevision(createRevision))
    }
}
