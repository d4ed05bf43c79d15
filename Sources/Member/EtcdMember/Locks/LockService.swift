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

    static func respond(_ operation: KeyQueueOperation, locked key: Bytes, _ revision: Int64) {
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
