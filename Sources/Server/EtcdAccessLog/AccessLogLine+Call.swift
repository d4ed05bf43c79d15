// Makes the line of a call for the access log. A line contains keys, names and numbers, but never a value, a password or a token.
// So it is made from single fields of the messages, and never from a whole message.

import EtcdBase
import EtcdClientListener
import EtcdMessages
import EtcdServerConfiguration
import EtcdServerLog
import EtcdWireFormat

extension AccessLogLine {
    /// The line without time, caller, address and method. `AccessLogOutput` writes these itself.
    init(restOf call: LoggedCall) {
        self.init(time: "", caller: nil, address: "", method: "")
        microseconds = (call.ended - call.begun).wholeNanoseconds / 1000
        code = call.code?.name ?? ""
        revision = call.response.flatMap { try? ResponseHeader(ofResponse: $0) }?.revision ?? 0
        guard let request = call.request else {
            // The request was too large to be kept.
            if call.rpc.accessLogVerb == .write, call.rpc != .compact { omittedKeys = 1 }
            return
        }
        // A member refuses a malformed request. The line then has no keys.
        try? add(request, call.response, of: call.rpc)
    }

    private mutating func add(_ request: Bytes, _ response: Bytes?, of rpc: RPC) throws {
        switch rpc {
        case .range, .rangeStream, .put, .deleteRange, .txn, .compact: try addStore(request, response, of: rpc)
        case .watch:
            if case .create(let watch) = try WatchRequest(decoding: request) { add(.watch, watch.key, end: watch.rangeEnd) }
        case .leaseGrant: lease = try response.map { try LeaseGrantResponse(decoding: $0).id } ?? 0
        case .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive: lease = Int64(bitPattern: try request.number(1))
        case .memberRemove, .memberUpdate, .memberPromote, .moveLeader: member = hexadecimal(try request.number(1))
        case .lock, .electionCampaign:
            add(.lock, try request.bytes(1))
            lease = Int64(bitPattern: try request.number(2))
        case .unlock: add(.unlock, try request.bytes(1))
        case .electionLeader, .electionObserve: add(.get, try request.bytes(1))
        // These requests contain the leader's key in a message of its own.
        case .electionProclaim:
            let leader = try request.message(1)
            let lease = Int64(bitPattern: try leader.number(4))
            add(PutRequest(key: try leader.bytes(2), lease: lease, ignoreLease: lease == 0))
            hasChanges = response != nil
        case .electionResign: add(.unlock, try request.message(1).bytes(2))
        default: try addAuthentication(request, of: rpc)
        }
    }

    private mutating func addAuthentication(_ request: Bytes, of rpc: RPC) throws {
        switch rpc {
        case .authenticate, .authUserAdd, .authUserGet, .authUserDelete, .authUserChangePassword:
            user = try request.bytes(1).description
        case .authUserGrantRole, .authUserRevokeRole:
            user = try request.bytes(1).description
            role = try request.bytes(2).description
        case .authRoleAdd, .authRoleGet, .authRoleDelete: role = try request.bytes(1).description
        case .authRoleGrantPermission:
            role = try request.bytes(1).description
            let permission = try request.message(2)
            add(.grant, try permission.bytes(2), end: try permission.bytes(3))
        case .authRoleRevokePermission:
            role = try request.bytes(1).description
            add(.revoke, try request.bytes(2), end: try request.bytes(3))
        default: break
        }
    }

    private mutating func add(_ operation: AccessedKeys.Operation, _ key: Bytes, end: Bytes = Bytes()) {
        keys.append(AccessedKeys(operation, key, end: end))
    }

    // MARK: The store

    private mutating func addStore(_ request: Bytes, _ response: Bytes?, of rpc: RPC) throws {
        switch rpc {
        case .put:
            add(try PutRequest(decoding: request))
            hasChanges = response != nil
        case .deleteRange:
            add(try DeleteRangeRequest(decoding: request), try response.map { try DeleteRangeResponse(decoding: $0) })
        case .txn:
            add(try TxnRequest(decoding: request), try response.map { try TxnResponse(decoding: $0) })
        case .compact: revision = try CompactionRequest(decoding: request).revision
        default:
            let range = try RangeRequest(decoding: request)
            add(.get, range.key, end: range.rangeEnd)
        }
    }

    private mutating func add(_ request: PutRequest) {
        keys.append(AccessedKeys(.put, request.key, lease: request.lease, keepsLease: request.ignoreLease))
    }

    private mutating func add(_ request: DeleteRangeRequest, _ response: DeleteRangeResponse?) {
        add(.delete, request.key, end: request.rangeEnd)
        if let response, response.deleted > 0 { hasChanges = true }
    }

    /// Adds the operations that were executed. Without a response, adds those of both branches, because the transaction may be
    /// executed after its client has left.
    private mutating func add(_ request: TxnRequest, _ response: TxnResponse?) {
        let operations = response.map { $0.succeeded ? request.success : request.failure } ?? request.success + request.failure
        for (position, operation) in operations.enumerated() {
            let result = response.flatMap { $0.responses.indices.contains(position) ? $0.responses[position] : nil }
            switch operation {
            case .none: break
            case .range(let range): add(.get, range.key, end: range.rangeEnd)
            case .put(let put):
                add(put)
                if response != nil { hasChanges = true }
            case .deleteRange(let deletion):
                if case .deleteRange(let result)? = result { add(deletion, result) } else { add(deletion, nil) }
            case .txn(let inner): if case .txn(let result)? = result { add(inner, result) } else { add(inner, nil) }
            }
        }
    }
}

extension ResponseHeader {
    /// Reads the header at the beginning of a response, without the rest of it.
    fileprivate init?(ofResponse response: Bytes) throws(WireError) {
        var reader = WireReader(response)
        guard let field = try reader.next(), field.number == 1, field.type == .lengthDelimited else { return nil }
        try self.init(decoding: reader.bytes(field))
    }
}

/// These functions read fields as protobuf does, so that a client cannot make the line differ from what the member has done: a field
/// of the wrong type is skipped, the last value counts, and repeated messages are merged.
extension Bytes {
    /// The bytes or text in a field of an encoded message. Empty if there is no such field.
    fileprivate func bytes(_ number: Int) throws(WireError) -> Bytes {
        var value = Bytes()
        try forEachValue(number) { value = $0 }
        return value
    }

    /// The message in a field of an encoded message. Empty if there is no such field.
    fileprivate func message(_ number: Int) throws(WireError) -> Bytes {
        var merged = WireWriter()
        try forEachValue(number) { merged.append($0) }
        return merged.bytes
    }

    private func forEachValue(_ number: Int, _ body: (Bytes) -> Void) throws(WireError) {
        var reader = WireReader(self)
        while let field = try reader.next() {
            if field.number == number, field.type == .lengthDelimited { body(try reader.bytes(field)) } else { try reader.skip(field) }
        }
    }

    /// The number in a field of an encoded message. 0 if there is no such field.
    fileprivate func number(_ number: Int) throws(WireError) -> UInt64 {
        var reader = WireReader(self)
        var value: UInt64 = 0
        while let field = try reader.next() {
            if field.number == number, field.type == .varint { value = try reader.uint64(field) } else { try reader.skip(field) }
        }
        return value
    }
}
