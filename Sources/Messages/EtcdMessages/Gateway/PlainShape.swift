// The fields of the messages that `PlainJSONWriter` converts: the responses of the gateway's frequent calls.
// `PlainJSONTests` compares every row with the descriptors of the .proto files.

/// A message type with a fast JSON conversion.
package enum PlainShape: Sendable, CaseIterable {
    case responseHeader
    case keyValue
    case event

    case rangeResponse, putResponse, deleteRangeResponse, responseOp, txnResponse, compactionResponse
    case watchResponse
    case leaseGrantResponse, leaseRevokeResponse, leaseKeepAliveResponse

    package struct Field: Sendable {
        package enum Kind: Sendable {
            case bytes
            case int64
            case uint64
            case bool
            /// An enum, with the names of its values in the order of their numbers, from 0 on.
            case enumeration([StaticString])
            case message(PlainShape)
            case messages(PlainShape)
        }

        package let number: Int
        package let name: StaticString
        package let kind: Kind
        /// Whether the field belongs to a oneof. Such a field is written even if it has its default value.
        package let isInOneof: Bool

        init(_ number: Int, _ name: StaticString, _ kind: Kind, isInOneof: Bool = false) {
            self.number = number
            self.name = name
            self.kind = kind
            self.isInOneof = isInOneof
        }
    }

    /// The fields in ascending order of their numbers.
    package var fields: [Field] {
        switch self {
        case .responseHeader: Self.responseHeaderFields
        case .keyValue: Self.keyValueFields
        case .event: Self.eventFields
        case .rangeResponse: Self.rangeResponseFields
        case .putResponse: Self.putResponseFields
        case .deleteRangeResponse: Self.deleteRangeResponseFields
        case .responseOp: Self.responseOpFields
        case .txnResponse: Self.txnResponseFields
        case .watchResponse: Self.watchResponseFields
        case .leaseGrantResponse, .leaseKeepAliveResponse: Self.leaseTimeFields
        case .compactionResponse, .leaseRevokeResponse: Self.headerFields
        }
    }

    // MARK: Fields of each message

    private static let header = Field(1, "header", .message(.responseHeader))
    private static let headerFields = [header]
    private static let responseHeaderFields = [
        Field(1, "cluster_id", .uint64), Field(2, "member_id", .uint64),
        Field(3, "revision", .int64), Field(4, "raft_term", .uint64),
    ]
    private static let keyValueFields = [
        Field(1, "key", .bytes), Field(2, "create_revision", .int64),
        Field(3, "mod_revision", .int64), Field(4, "version", .int64), Field(5, "value", .bytes),
        Field(6, "lease", .int64),
    ]
    private static let eventFields = [
        Field(1, "type", .enumeration(["PUT", "DELETE"])), Field(2, "kv", .message(.keyValue)),
        Field(3, "prev_kv", .message(.keyValue)),
    ]
    private static let rangeResponseFields = [
        header, Field(2, "kvs", .messages(.keyValue)), Field(3, "more", .bool), Field(4, "count", .int64),
    ]
    private static let putResponseFields = [header, Field(2, "prev_kv", .message(.keyValue))]
    private static let deleteRangeResponseFields = [
        header, Field(2, "deleted", .int64), Field(3, "prev_kvs", .messages(.keyValue)),
    ]
    private static let responseOpFields = [
        Field(1, "response_range", .message(.rangeResponse), isInOneof: true),
        Field(2, "response_put", .message(.putResponse), isInOneof: true),
        Field(3, "response_delete_range", .message(.deleteRangeResponse), isInOneof: true),
        Field(4, "response_txn", .message(.txnResponse), isInOneof: true),
    ]
    private static let txnResponseFields = [
        header, Field(2, "succeeded", .bool), Field(3, "responses", .messages(.responseOp)),
    ]
    // `cancel_reason` is missing, so responses with a reason take the general conversion.
    private static let watchResponseFields = [
        header, Field(2, "watch_id", .int64), Field(3, "created", .bool), Field(4, "canceled", .bool),
        Field(5, "compact_revision", .int64), Field(7, "fragment", .bool),
        Field(11, "events", .messages(.event)),
    ]
    private static let leaseTimeFields = [header, Field(2, "ID", .int64), Field(3, "TTL", .int64)]
}

extension RPC {
    /// The type of the method's response; nil for a type without a fast JSON conversion.
    package var plainResponse: PlainShape? {
        switch self {
        case .range: .rangeResponse
        case .put: .putResponse
        case .deleteRange: .deleteRangeResponse
        case .txn: .txnResponse
        case .compact: .compactionResponse
        case .watch: .watchResponse
        case .leaseGrant: .leaseGrantResponse
        case .leaseRevoke: .leaseRevokeResponse
        case .leaseKeepAlive: .leaseKeepAliveResponse
        default: nil
        }
    }
}
