// The list of all RPCs of a member. The client listener uses it to route calls, the JSON gateway to convert requests, and
// server reflection to list the services.

package import EtcdBase
package import SwiftProtobuf

/// Which side of a call sends more than one message.
package enum StreamingKind: Sendable {
    case unary
    case serverStreaming
    case bidirectional
}

/// The effect of an RPC on the cluster.
package enum RPCEffect: Sendable, Hashable {
    /// The request becomes an entry of the Raft log.
    case replicated(RaftRequestKind)
    /// Reads users or roles. Go's etcd sends such requests through the log. Here each member responds by itself, with the same
    /// permissions and metrics.
    case query(RaftRequestKind)
    /// Changes nothing, and ends by itself.
    case read
    /// Reports changes until the client ends the call.
    case observation
    /// Changes something, but the log never contains the request itself. MemberAdd, for example, becomes a `ConfChange`.
    case change
}

/// A remote procedure of a member.
package enum RPC: Int, Sendable, Hashable, CaseIterable {
    case range
    case rangeStream
    case put
    case deleteRange
    case txn
    case compact

    case watch

    case leaseGrant
    case leaseRevoke
    case leaseKeepAlive
    case leaseTimeToLive
    case leaseLeases

    case memberAdd
    case memberRemove
    case memberUpdate
    case memberList
    case memberPromote

    case alarm
    case status
    case defragment
    case hash
    case hashKV
    case snapshot
    case moveLeader
    case downgrade

    case authEnable
    case authDisable
    case authStatus
    case authenticate
    case authUserAdd
    case authUserGet
    case authUserList
    case authUserDelete
    case authUserChangePassword
    case authUserGrantRole
    case authUserRevokeRole
    case authRoleAdd
    case authRoleGet
    case authRoleList
    case authRoleDelete
    case authRoleGrantPermission
    case authRoleRevokePermission

    case electionCampaign
    case electionProclaim
    case electionLeader
    case electionObserve
    case electionResign

    case lock
    case unlock

    case healthCheck
    case healthWatch
    case healthList

    case reflectionV1
    case reflectionV1Alpha

    case clientUsage
    case prefixUsage
    case queueUsage
}

/// The properties of an RPC.
package struct RPCDefinition: Sendable {
    /// `/package.Service/Method`, gRPC's `:path`.
    package let path: String
    /// `package.Service`.
    package let service: String
    /// `Method`.
    package let method: String
    package let streaming: StreamingKind
    package let effect: RPCEffect
    /// The JSON gateway's paths for POST; none for methods the gateway does not know.
    package let gatewayPaths: [String]
    /// The generated messages. Reflection has none, and names the empty message.
    package let request: any SwiftProtobuf.Message.Type
    package let response: any SwiftProtobuf.Message.Type
    /// Whether a waiting call goes before its caller's other ones: leases expire if they are not renewed in time, clients leave a member
    /// whose health check is late, and compaction frees memory.
    let isUrgent: Bool

    init(
        _ path: String,
        _ streaming: StreamingKind,
        _ effect: RPCEffect,
        _ gatewayPaths: [String],
        _ request: any SwiftProtobuf.Message.Type = Google_Protobuf_Empty.self,
        _ response: any SwiftProtobuf.Message.Type = Google_Protobuf_Empty.self,
        isUrgent: Bool = false
    ) {
        self.path = path
        self.streaming = streaming
        self.effect = effect
        self.gatewayPaths = gatewayPaths
        self.request = request
        self.response = response
        self.isUrgent = isUrgent
        service = String(path.dropFirst().prefix { $0 != "/" })
        method = String(path.dropFirst(service.count + 2))
    }
}

extension RPC {
    private static let definitions = allCases.map(\.row)

    package var definition: RPCDefinition { Self.definitions[rawValue] }

    private static let streamingKinds = allCases.map(\.definition.streaming)

    /// Whether a call has one request and one response.
    package var isUnary: Bool { Self.streamingKinds[rawValue] == .unary }

    /// Whether client and server both send any number of messages.
    package var isBidirectional: Bool { Self.streamingKinds[rawValue] == .bidirectional }

    private static let effects = allCases.map(\.definition.effect)

    package var effect: RPCEffect { Self.effects[rawValue] }

    private static let urgencies = allCases.map(\.definition.isUrgent)

    package var isUrgent: Bool { Self.urgencies[rawValue] }

    /// Whether the call continues until the client ends it.
    package var isEndless: Bool { effect == .observation }

    /// Whether a call can be repeated without harm.
    package var isRepeatable: Bool {
        switch effect {
        case .read, .query: true
        case .replicated, .observation, .change: false
        }
    }

    /// The RPC with this path, as in gRPC's header `:path`; nil if there is none.
    package init?(path: String) {
        guard let rpc = Self.byPath[path] else { return nil }
        self = rpc
    }

    /// The RPC with this path in the JSON gateway, or nil. `/v3beta/` is an older name of `/v3/`.
    package init?(gatewayPath: String) {
        let older = "/v3beta/"
        let path = gatewayPath.hasPrefix(older) ? "/v3/" + gatewayPath.dropFirst(older.count) : gatewayPath
        guard let rpc = Self.byGatewayPath[path] else { return nil }
        self = rpc
    }

    /// The services by full name, in the table's order.
    package static let services: [String] = allCases.reduce(into: []) { names, rpc in
        let name = rpc.definition.service
        if names.last != name { names.append(name) }
    }

    private static let byPath = Dictionary(uniqueKeysWithValues: allCases.map { ($0.definition.path, $0) })

    private static let byGatewayPath = Dictionary(
        uniqueKeysWithValues: allCases.flatMap { rpc in rpc.definition.gatewayPaths.map { ($0, rpc) } }
    )
}

extension RPCDefinition {
    /// Whether the bytes can be decoded as a request of this method.
    package func accepts(_ bytes: Bytes) -> Bool {
        (try? request.init(serializedBytes: bytes.array)) != nil
    }

    /// The encoded request without the fields that this method does not know, or that have another type; nil if it cannot be decoded.
    package func withoutUnknownFields(_ bytes: Bytes) -> Bytes? {
        var options = BinaryDecodingOptions()
        options.discardUnknownFields = true
        return try? request.init(serializedBytes: bytes.array, options: options).encodedBytes()
    }
}
