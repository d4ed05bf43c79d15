// A request of a simulated client, with everything that is needed to check its response.

import EtcdBase
import EtcdLease
import EtcdMember
import EtcdMessages
import EtcdWireFormat

struct ClientOperation {
    /// The RPCs that read a key.
    enum ReadForm {
        case range, txn, stream
    }

    enum Kind {
        case put(PutRequest)
        case delete(DeleteRangeRequest)
        case txn(TxnRequest)
        case grant(LeaseGrantRequest)
        case revoke(LeaseRevokeRequest)
        case compact(CompactionRequest)
        case addMember(slot: Int, asLearner: Bool)
        case promote(UInt64)
        case removeMember(UInt64)
        case read(Bytes, ReadForm = .range)
        case renew(LeaseID)
        case timeToLive(LeaseID)
        case lock(name: Bytes, LeaseID)
        case unlock(key: Bytes)
        case campaign(name: Bytes, LeaseID)
        case resign(V3electionpb_LeaderKey)
        case proclaim(V3electionpb_LeaderKey, value: Bytes)
        case observe(name: Bytes)
        case authenticate(user: String, password: String)
        case changeAccess(AccessChange)

        /// The lock or election that the request enters.
        var queueEntry: (name: Bytes, lease: LeaseID)? {
            switch self {
            case .lock(let name, let lease), .campaign(let name, let lease): (name, lease)
            default: nil
            }
        }

        /// The key of a lock or election that the request gives up.
        var releasedKey: Bytes? {
            switch self {
            case .unlock(let key): key
            case .resign(let leader): Bytes(leader.key)
            default: nil
            }
        }
    }

    var client: Int
    var slot: Int
    var kind: Kind
    var requestedAt: VirtualTime
    /// The highest revision in any response before the request was sent. The response to this request must not be older.
    var floor: Int64
    /// The information for the permission checker; nil in runs without authentication.
    var access: CallAccess?
    /// The message of a streamed range, until the stream ends.
    var streamed: Bytes?
    /// For the remaining time of a lease, the term in which the member led when the request was sent. Nil if it did not lead, or if
    /// no client could rely on the lease.
    var leaderTerm: UInt64?
    var isFlood = false

    /// Whether the client's request itself becomes an entry of the log.
    var isWrite: Bool {
        switch kind {
        case .put, .delete, .txn, .grant, .revoke, .compact: true
        default: false
        }
    }

    /// The RPC and its encoded request, which `number` identifies in the log.
    func message(_ number: UInt64) -> (RPC, Bytes) {
        var writer = WireWriter()
        switch kind {
        case .put(let request): return (.put, ClientNumber.mark(request.encoded(), number))
        case .delete(let request): return (.deleteRange, ClientNumber.mark(request.encoded(), number))
        case .txn(let request): return (.txn, ClientNumber.mark(request.encoded(), number))
        case .revoke(let request): return (.leaseRevoke, ClientNumber.mark(request.encoded(), number))
        case .compact(let request): return (.compact, ClientNumber.mark(request.encoded(), number))
        case .grant(let request): return (.leaseGrant, request.encoded())
        case .read(let key, .range): return (.range, RangeRequest(key: key).encoded())
        case .read(let key, .txn): return (.txn, TxnRequest(success: [.range(RangeRequest(key: key))]).encoded())
        case .read(let key, .stream): return (.rangeStream, RangeRequest(key: key).encoded())
        case .timeToLive(let lease): return (.leaseTimeToLive, LeaseQuery(lease, wantsKeys: false).encoded)
        case .renew(let lease): return (.leaseKeepAlive, LeaseKeepAliveRequest(id: lease).encoded())
        case .addMember(let slot, let asLearner):
            writer.field(1, SimulatedMember.peerURL(slot))
            writer.field(2, asLearner)
            return (.memberAdd, writer.bytes)
        case .promote(let id):
            writer.field(1, id)
            return (.memberPromote, writer.bytes)
        case .removeMember(let id):
            writer.field(1, id)
            return (.memberRemove, writer.bytes)
        case .lock(let name, let lease):
            writer.field(1, name)
            writer.field(2, lease)
            return (.lock, writer.bytes)
        case .unlock(let key):
            writer.field(1, key)
            return (.unlock, writer.bytes)
        case .campaign(let name, let lease):
            writer.field(1, name)
            writer.field(2, lease)
            return (.electionCampaign, writer.bytes)
        case .resign(let leader):
            writer.explicit(1, (try? leader.encodedBytes()) ?? Bytes())
            return (.electionResign, writer.bytes)
        case .proclaim(let leader, let value):
            writer.explicit(1, (try? leader.encodedBytes()) ?? Bytes())
            writer.field(2, value)
            return (.electionProclaim, writer.bytes)
        case .observe(let name):
            writer.field(1, name)
            return (.electionObserve, writer.bytes)
        case .authenticate(let user, let password):
            writer.field(1, user)
            writer.field(2, password)
            return (.authenticate, writer.bytes)
        case .changeAccess(let change): return (change.rpc, change.request)
        }
    }
}

/// A number that identifies a client's request in the log, so that checkers can find its result. It is in a protobuf field that
/// etcd does not know and therefore leaves unchanged.
enum ClientNumber {
    private static let field = 2047

    static func mark(_ message: Bytes, _ number: UInt64) -> Bytes {
        var writer = WireWriter()
        writer.append(message)
        writer.field(field, number)
        return writer.bytes
    }

    /// The number of the client request in an entry; nil if a member proposed the entry by itself.
    static func find(in entry: Bytes) -> UInt64? {
        do throws(WireError) {
            var reader = WireReader(entry)
            while let part = try reader.next() {
                guard part.type == .lengthDelimited else {
                    try reader.skip(part)
                    continue
                }
                if let number = try number(in: try reader.bytes(part)) { return number }
            }
        } catch {}
        return nil
    }

    private static func number(in request: Bytes) throws(WireError) -> UInt64? {
        var reader = WireReader(request)
        while let part = try reader.next() {
            if part.number == field { return try reader.uint64(part) }
            try reader.skip(part)
        }
        return nil
    }
}
