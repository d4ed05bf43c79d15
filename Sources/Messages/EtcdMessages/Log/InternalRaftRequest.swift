// The content of a normal Raft entry: a header and one request.
//
// Frequent requests are decoded here. Requests about users and roles stay encoded until they are needed, and are then read as
// an `AuthRequest`. Go applies at most one request of an entry. If an entry contains several, which no member writes, the
// last one counts.

package import EtcdBase
package import EtcdWireFormat

/// The payload of a normal raft entry.
package struct InternalRaftRequest: WireMessage {
    package enum Body: Sendable, Equatable {
        /// No known request is set.
        case none
        case range(RangeRequest)
        case put(PutRequest)
        case deleteRange(DeleteRangeRequest)
        case txn(TxnRequest)
        case compaction(CompactionRequest)
        case leaseGrant(LeaseGrantRequest)
        case leaseRevoke(LeaseRevokeRequest)
        case alarm(AlarmRequest)
        case leaseCheckpoint(LeaseCheckpointRequest)
        case clusterVersionSet(ClusterVersionSetRequest)
        case clusterMemberAttributesSet(ClusterMemberAttributesSetRequest)
        case downgradeInfoSet(DowngradeInfoSetRequest)
        /// A request that this codec does not decode. Its encoding was not checked.
        case encoded(RaftRequestKind, Bytes)
    }

    static let headerField = 100

    package var header: RequestHeader?
    /// The field in which older members store the request's identifier.
    package var legacyID: UInt64
    package var body: Body

    package init(header: RequestHeader? = nil, legacyID: UInt64 = 0, body: Body = .none) {
        self.header = header
        self.legacyID = legacyID
        self.body = body
    }

    package init() { self.init(header: nil) }

    package init(decoding bytes: Bytes) throws(WireError) {
        self = try .parsed(bytes, rules: .entry)
        if case .txn(let txn) = body, txn.withNested.contains(where: { $0.isDeferred }) { throw .truncated }
    }

    package func encoded() -> Bytes { serialized() }
    package var encodedSize: Int { measured() }

    /// The identifier by which the proposer recognizes its request when the entry is applied; 0 if the entry has none.
    package var requestID: UInt64 { legacyID != 0 ? legacyID : header?.id ?? 0 }

    /// Encodes an entry with an already encoded request, such as the bytes that a client sent.
    package static func encode(header: RequestHeader?, kind: RaftRequestKind, request: Bytes) -> Bytes {
        InternalRaftRequest(header: header, body: .encoded(kind, request)).encoded()
    }

    func write(to sink: inout some FieldSink) {
        sink.field(1, legacyID)
        if let kind = body.kind, kind.rawValue > Self.headerField {
            sink.message(Self.headerField, header)
            body.write(to: &sink)
        } else {
            body.write(to: &sink)
            sink.message(Self.headerField, header)
        }
    }

    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError) {
        var reader = rules.reader(bytes)
        var hasMethod = false
        while let field = try reader.next() {
            if field.number == 2 { hasMethod = true }
            switch (field.number, field.type) {
            case (1, .varint): legacyID = try reader.uint64(field)
            case (Self.headerField, .lengthDelimited): try reader.merge(field, into: &header, rules: rules)
            case (let number, let type):
                guard let kind = RaftRequestKind(rawValue: number), type == .lengthDelimited || hasMethod else {
                    try reader.skip(field)
                    continue
                }
                // Members up to 3.5 also put requests of the v2 store into entries. This error reveals such an entry: its field 2
                // is a method and its field 5 a bool, while the requests of an `InternalRaftRequest` are always length-delimited.
                guard type == .lengthDelimited else { throw .unexpectedWireType }
                try body.merge(kind, field, from: &reader, rules: rules)
            }
        }
    }
}

extension InternalRaftRequest.Body {
    /// Decodes a request as a member decodes it from an entry.
    package init(_ kind: RaftRequestKind, decoding request: Bytes) throws(WireError) {
        self = try InternalRaftRequest(decoding: InternalRaftRequest.encode(header: nil, kind: kind, request: request)).body
    }

    /// Which request this is; nil for none.
    package var kind: RaftRequestKind? {
        switch self {
        case .none: nil
        case .range: .range
        case .put: .put
        case .deleteRange: .deleteRange
        case .txn: .txn
        case .compaction: .compaction
        case .leaseGrant: .leaseGrant
        case .leaseRevoke: .leaseRevoke
        case .alarm: .alarm
        case .leaseCheckpoint: .leaseCheckpoint
        case .clusterVersionSet: .clusterVersionSet
        case .clusterMemberAttributesSet: .clusterMemberAttributesSet
        case .downgradeInfoSet: .downgradeInfoSet
        case .encoded(let kind, _): kind
        }
    }

    func write(to sink: inout some FieldSink) {
        guard let number = kind?.rawValue else { return }
        switch self {
        case .none: break
        case .range(let request): sink.message(number, request)
        case .put(let request): sink.message(number, request)
        case .deleteRange(let request): sink.message(number, request)
        case .txn(let request): sink.message(number, request)
        case .compaction(let request): sink.message(number, request)
        case .leaseGrant(let request): sink.message(number, request)
        case .leaseRevoke(let request): sink.message(number, request)
        case .alarm(let request): sink.message(number, request)
        case .leaseCheckpoint(let request): sink.message(number, request)
        case .clusterVersionSet(let request): sink.message(number, request)
        case .clusterMemberAttributesSet(let request): sink.message(number, request)
        case .downgradeInfoSet(let request): sink.message(number, request)
        case .encoded(_, let request): sink.explicit(number, request)
        }
    }

    mutating func merge(
        _ kind: RaftRequestKind, _ field: WireReader.Field, from reader: inout WireReader, rules: DecodingRules
    ) throws(WireError) {
        switch kind {
        case .range:
            var request = RangeRequest()
            if case .range(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .range(request)
        case .put:
            var request = PutRequest()
            if case .put(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .put(request)
        case .deleteRange:
            var request = DeleteRangeRequest()
            if case .deleteRange(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .deleteRange(request)
        case .txn:
            var request = TxnRequest()
            if case .txn(let present) = self { (request, self) = (present, .none) }
            try reader.merge(field, into: &request, rules: rules)
            self = .txn(request)
        case .compaction:
            var request = CompactionRequest()
            if case .compaction(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .compaction(request)
        case .leaseGrant:
            var request = LeaseGrantRequest()
            if case .leaseGrant(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .leaseGrant(request)
        case .leaseRevoke:
            var request = LeaseRevokeRequest()
            if case .leaseRevoke(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .leaseRevoke(request)
        case .alarm:
            var request = AlarmRequest()
            if case .alarm(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .alarm(request)
        case .leaseCheckpoint:
            var request = LeaseCheckpointRequest()
            if case .leaseCheckpoint(let present) = self { (request, self) = (present, .none) }
            try reader.merge(field, into: &request, rules: rules)
            self = .leaseCheckpoint(request)
        case .clusterVersionSet:
            var request = ClusterVersionSetRequest()
            if case .clusterVersionSet(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .clusterVersionSet(request)
        case .clusterMemberAttributesSet:
            var request = ClusterMemberAttributesSetRequest()
            if case .clusterMemberAttributesSet(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .clusterMemberAttributesSet(request)
        case .downgradeInfoSet:
            var request = DowngradeInfoSetRequest()
            if case .downgradeInfoSet(let present) = self { request = present }
            try reader.merge(field, into: &request, rules: rules)
            self = .downgradeInfoSet(request)
        default:
            var present: Bytes?
            if case .encoded(kind, let content) = self { present = content }
            self = .encoded(kind, joined(present, try reader.bytes(field)))
        }
    }
}
