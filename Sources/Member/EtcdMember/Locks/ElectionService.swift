// The election service. Each candidate puts a key into the queue of the election, see `KeyQueueOperation`. The candidate with the
// oldest key is the leader, and the value of that key is the proclaimed value.

import EtcdBase
import EtcdLease
import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat

/// The message `LeaderKey`, with which a leader proves its leadership.
struct LeaderKey {
    var name = Bytes()
    var key = Bytes()
    var revision: Int64 = 0
    var lease: LeaseID = 0

    init(name: Bytes, key: Bytes, revision: Int64, lease: LeaseID) {
        self.name = name
        self.key = key
        self.revision = revision
        self.lease = lease
    }

    init(_ bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited): name = try reader.bytes(field).detached()
            case (2, .lengthDelimited): key = try reader.bytes(field).detached()
            case (3, .varint): revision = try reader.int64(field)
            case (4, .varint): lease = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }

    var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, name)
        writer.field(2, key)
        writer.field(3, revision)
        writer.field(4, lease)
        return writer.bytes
    }

    /// True as long as the leader's key exists. The leadership ends when the key is deleted.
    var comparison: Compare { Compare(key: key, createRevision: revision) }
}

final class ElectionService {
    private let queues: KeyQueues

    init(_ queues: KeyQueues) { self.queues = queues }

    func campaign(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let fields = try decode(request, ConcurrencyFields.init(_:))
        KeyQueueOperation(queues, name: fields.name, metadata, writer).enter(.campaign(value: fields.value), lease: fields.lease)
    }

    func leader(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let operation = KeyQueueOperation(queues, name: try decode(request, ConcurrencyFields.init(_:)).name, metadata, writer)
        operation.read(operation.ownerRequest, then: .leader)
    }

    /// Reports every leader and every value that it proclaims, until the client ends the call.
    func observe(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let fields = try decode(request, ofStream: true, ConcurrencyFields.init(_:))
        let operation = KeyQueueOperation(queues, name: fields.name, metadata, writer)
        queues.add(operation)
        operation.read(operation.ownerRequest, then: .observedLeader)
    }

    func proclaim(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let (leader, value) = try leadership(request)
        KeyQueueOperation(queues, name: leader.name, metadata, writer).transact(Self.proclamation(leader, value), then: .proclaimed)
    }

    func resign(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let (leader, _) = try leadership(request)
        let txn = TxnRequest(compare: [leader.comparison], success: [.deleteRange(DeleteRangeRequest(key: leader.key))])
        KeyQueueOperation(queues, name: leader.name, metadata, writer).transact(txn, then: .resigned)
    }

    private func leadership(_ request: Bytes) throws(EtcdError) -> (LeaderKey, Bytes) {
        let (leader, value) = try decode(request, Self.leadership)
        guard let leader else { throw .missingLeaderKey }
        // The transaction does not go through the KV service, which refuses empty keys. Nobody could read or delete such a key.
        if leader.key.isEmpty { throw .emptyKey }
        return (leader, value)
    }

    /// Decodes a leader's request: field 1 is the leader's key, field 2 the value to be proclaimed.
    private static func leadership(_ bytes: Bytes) throws(WireError) -> (LeaderKey?, Bytes) {
        // Protobuf merges a repeated message, which is the same as decoding all parts together.
        var (leader, hasLeader, value) = (WireWriter(), false, Bytes())
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch (field.number, field.type) {
            case (1, .lengthDelimited):
                leader.append(try reader.bytes(field))
                hasLeader = true
            case (2, .lengthDelimited): value = try reader.bytes(field).detached()
            default: try reader.skip(field)
            }
        }
        return (hasLeader ? try LeaderKey(leader.bytes) : nil, value)
    }

    static func respond(_ operation: KeyQueueOperation, elected leader: LeaderKey, _ revision: Int64) {
        var writer = WireWriter()
        writer.explicit(2, leader.encoded)
        operation.succeed(revision, writer.bytes)
    }

    private static func proclamation(_ leader: LeaderKey, _ value: Bytes) -> TxnRequest {
        // If the request does not name the lease, the key keeps the one that it has. Without a lease, it would stay when the leader
        // fails, and nobody else could be elected.
        let put = PutRequest(key: leader.key, value: value, lease: leader.lease, ignoreLease: leader.lease == 0)
        return TxnRequest(compare: [leader.comparison], success: [.put(put)])
    }

    static func respond(_ operation: KeyQueueOperation, leader: KeyValue?, _ revision: Int64) {
        guard let leader else { return operation.writer.finish(.electionNoLeader) }
        operation.succeed(revision, leaderBody(leader))
    }

    private static func leaderBody(_ pair: KeyValue) -> Bytes {
        var writer = WireWriter()
        writer.explicit(2, pair.encoded())
        return writer.bytes
    }

    /// Reports the leader to an observer and watches its key, or waits for a candidate if there is no leader.
    static func follow(_ operation: KeyQueueOperation, leader: KeyValue?, _ revision: Int64) {
        guard let leader else { return operation.listen(operation.range, from: revision, then: .firstCandidate) }
        operation.send(revision, leaderBody(leader))
        operation.listen(KeyRange(key: leader.key), from: revision + 1, then: .leaderChanged)
    }

    /// Reports the values that the leader has proclaimed. Looks for the next leader if its key was deleted.
    static func report(_ operation: KeyQueueOperation, _ events: [Event], revision: Int64?) {
        for event in events {
            if event.type == .delete {
                operation.stopListening()
                return operation.read(operation.ownerRequest, then: .observedLeader)
            }
            if let pair = event.kv { operation.send(revision, leaderBody(pair)) }
        }
    }
}
