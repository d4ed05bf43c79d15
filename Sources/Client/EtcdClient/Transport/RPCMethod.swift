// The methods of etcd's gRPC services, with the types of their messages and whether a call may be repeated.

package import EtcdMessages
package import SwiftProtobuf

/// One method of one gRPC service.
package struct RPCMethod<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>: Sendable {
    let procedure: Procedure

    package init(_ service: String, _ name: String, repeatable: Bool = false) {
        procedure = Procedure(service: service, name: name, isRepeatable: repeatable)
    }

    /// A method that `Client.forward` calls with one message.
    /// - Parameter isStream: whether the method has a stream of requests.
    package init(path: String, repeatable: Bool, isStream: Bool) {
        let parts = path.split(separator: "/")
        procedure = Procedure(
            service: parts.first.map(String.init) ?? "",
            name: parts.last.map(String.init) ?? "",
            isRepeatable: repeatable,
            isStream: isStream
        )
    }

    package var service: String { procedure.service }
    package var name: String { procedure.name }

    /// The same method for a request that the caller knows to be idempotent.
    package var asRepeatable: Self { Self(service, name, repeatable: true) }

    /// The path of the method in HTTP/2, such as `/etcdserverpb.KV/Put`.
    package var path: String { procedure.path }

    /// The encoded request.
    func encoded(_ request: Request) throws(ClientError) -> [UInt8] { try request.encoded() }

    /// Decodes a response.
    func decoded(_ response: [UInt8]) throws(ClientError) -> Response {
        do { return try Response(serializedBytes: response) } catch {
            throw ClientError(code: .internalError, message: "grpc: failed to unmarshal the received message: \(error)")
        }
    }
}

extension SwiftProtobuf.Message {
    func encoded() throws(ClientError) -> [UInt8] {
        do { return try serializedBytes() } catch {
            throw ClientError(code: .internalError, message: "grpc: error while marshaling: \(error)")
        }
    }
}

/// A method without the types of its messages. The code that sends calls handles only bytes, so that it is compiled once
/// and not once for each method.
struct Procedure: Sendable {
    let service: String
    let name: String
    /// Whether the method is idempotent, whatever its request says.
    let isRepeatable: Bool
    /// Whether the method has a stream of requests. If such a method is called with a single request, the client leaves the
    /// stream open after sending the request.
    let isStream: Bool
    /// The path of the method in HTTP/2, such as `/etcdserverpb.KV/Put`.
    let path: String

    init(service: String, name: String, isRepeatable: Bool, isStream: Bool = false) {
        self.service = service
        self.name = name
        self.isRepeatable = isRepeatable
        self.isStream = isStream
        path = "/\(service)/\(name)"
    }

    /// Whether this encoded request may be sent again although a member may have carried it out.
    func canRepeat(_ request: [UInt8]) -> Bool {
        if isRepeatable { return true }
        switch name {
        // A further token or revocation changes nothing that matters.
        case "Authenticate", "LeaseRevoke": return true
        // The lease of an earlier attempt expires unused. With a given identifier, the member would refuse the second attempt.
        case "LeaseGrant": return (try? Etcdserverpb_LeaseGrantRequest(serializedBytes: request))?.id == 0
        case "Alarm": return (try? Etcdserverpb_AlarmRequest(serializedBytes: request))?.action == .get
        default: return false
        }
    }
}

/// The type of `range`. It is declared here because the compiler does not count the conditions of the extensions below as uses
/// of `EtcdMessages`. Without this use, it would refuse the import.
package typealias RangeMethod = RPCMethod<Etcdserverpb_RangeRequest, Etcdserverpb_RangeResponse>

extension RPCMethod where Request == Etcdserverpb_RangeRequest, Response == Etcdserverpb_RangeResponse {
    package static var range: Self { Self("etcdserverpb.KV", "Range", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_PutRequest, Response == Etcdserverpb_PutResponse {
    package static var put: Self { Self("etcdserverpb.KV", "Put") }
}

extension RPCMethod where Request == Etcdserverpb_DeleteRangeRequest, Response == Etcdserverpb_DeleteRangeResponse {
    package static var deleteRange: Self { Self("etcdserverpb.KV", "DeleteRange") }
}

extension RPCMethod where Request == Etcdserverpb_TxnRequest, Response == Etcdserverpb_TxnResponse {
    package static var txn: Self { Self("etcdserverpb.KV", "Txn") }
}

extension RPCMethod where Request == Etcdserverpb_RangeRequest, Response == Etcdserverpb_RangeStreamResponse {
    package static var rangeStream: Self { Self("etcdserverpb.KV", "RangeStream", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_CompactionRequest, Response == Etcdserverpb_CompactionResponse {
    package static var compact: Self { Self("etcdserverpb.KV", "Compact") }
}

extension RPCMethod where Request == Etcdserverpb_WatchRequest, Response == Etcdserverpb_WatchResponse {
    package static var watch: Self { Self("etcdserverpb.Watch", "Watch") }
}

extension RPCMethod where Request == Etcdserverpb_LeaseGrantRequest, Response == Etcdserverpb_LeaseGrantResponse {
    package static var leaseGrant: Self { Self("etcdserverpb.Lease", "LeaseGrant") }
}

extension RPCMethod where Request == Etcdserverpb_LeaseRevokeRequest, Response == Etcdserverpb_LeaseRevokeResponse {
    package static var leaseRevoke: Self { Self("etcdserverpb.Lease", "LeaseRevoke") }
}

extension RPCMethod
where Request == Etcdserverpb_LeaseKeepAliveRequest, Response == Etcdserverpb_LeaseKeepAliveResponse {
    package static var leaseKeepAlive: Self { Self("etcdserverpb.Lease", "LeaseKeepAlive") }
}

extension RPCMethod
where Request == Etcdserverpb_LeaseTimeToLiveRequest, Response == Etcdserverpb_LeaseTimeToLiveResponse {
    package static var leaseTimeToLive: Self { Self("etcdserverpb.Lease", "LeaseTimeToLive", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_LeaseLeasesRequest, Response == Etcdserverpb_LeaseLeasesResponse {
    package static var leaseLeases: Self { Self("etcdserverpb.Lease", "LeaseLeases", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_MemberAddRequest, Response == Etcdserverpb_MemberAddResponse {
    package static var memberAdd: Self { Self("etcdserverpb.Cluster", "MemberAdd") }
}

extension RPCMethod where Request == Etcdserverpb_MemberRemoveRequest, Response == Etcdserverpb_MemberRemoveResponse {
    package static var memberRemove: Self { Self("etcdserverpb.Cluster", "MemberRemove") }
}

extension RPCMethod where Request == Etcdserverpb_MemberUpdateRequest, Response == Etcdserverpb_MemberUpdateResponse {
    package static var memberUpdate: Self { Self("etcdserverpb.Cluster", "MemberUpdate") }
}

extension RPCMethod where Request == Etcdserverpb_MemberListRequest, Response == Etcdserverpb_MemberListResponse {
    package static var memberList: Self { Self("etcdserverpb.Cluster", "MemberList", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_MemberPromoteRequest, Response == Etcdserverpb_MemberPromoteResponse {
    package static var memberPromote: Self { Self("etcdserverpb.Cluster", "MemberPromote") }
}

extension RPCMethod where Request == Etcdserverpb_AlarmRequest, Response == Etcdserverpb_AlarmResponse {
    package static var alarm: Self { Self("etcdserverpb.Maintenance", "Alarm") }
}

extension RPCMethod where Request == Etcdserverpb_StatusRequest, Response == Etcdserverpb_StatusResponse {
    package static var status: Self { Self("etcdserverpb.Maintenance", "Status", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_DefragmentRequest, Response == Etcdserverpb_DefragmentResponse {
    package static var defragment: Self { Self("etcdserverpb.Maintenance", "Defragment") }
}

extension RPCMethod where Request == Etcdserverpb_HashKVRequest, Response == Etcdserverpb_HashKVResponse {
    package static var hashKV: Self { Self("etcdserverpb.Maintenance", "HashKV", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_SnapshotRequest, Response == Etcdserverpb_SnapshotResponse {
    package static var snapshot: Self { Self("etcdserverpb.Maintenance", "Snapshot") }
}

extension RPCMethod where Request == Etcdserverpb_MoveLeaderRequest, Response == Etcdserverpb_MoveLeaderResponse {
    package static var moveLeader: Self { Self("etcdserverpb.Maintenance", "MoveLeader") }
}

extension RPCMethod where Request == Etcdserverpb_DowngradeRequest, Response == Etcdserverpb_DowngradeResponse {
    package static var downgrade: Self { Self("etcdserverpb.Maintenance", "Downgrade") }
}

extension RPCMethod where Request == Etcdserverpb_AuthEnableRequest, Response == Etcdserverpb_AuthEnableResponse {
    package static var authEnable: Self { Self("etcdserverpb.Auth", "AuthEnable") }
}

extension RPCMethod where Request == Etcdserverpb_AuthDisableRequest, Response == Etcdserverpb_AuthDisableResponse {
    package static var authDisable: Self { Self("etcdserverpb.Auth", "AuthDisable") }
}

extension RPCMethod where Request == Etcdserverpb_AuthStatusRequest, Response == Etcdserverpb_AuthStatusResponse {
    package static var authStatus: Self { Self("etcdserverpb.Auth", "AuthStatus", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_AuthenticateRequest, Response == Etcdserverpb_AuthenticateResponse {
    package static var authenticate: Self { Self("etcdserverpb.Auth", "Authenticate") }
}

extension RPCMethod where Request == Etcdserverpb_AuthUserAddRequest, Response == Etcdserverpb_AuthUserAddResponse {
    package static var userAdd: Self { Self("etcdserverpb.Auth", "UserAdd") }
}

extension RPCMethod where Request == Etcdserverpb_AuthUserGetRequest, Response == Etcdserverpb_AuthUserGetResponse {
    package static var userGet: Self { Self("etcdserverpb.Auth", "UserGet", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_AuthUserListRequest, Response == Etcdserverpb_AuthUserListResponse {
    package static var userList: Self { Self("etcdserverpb.Auth", "UserList", repeatable: true) }
}

extension RPCMethod
where Request == Etcdserverpb_AuthUserDeleteRequest, Response == Etcdserverpb_AuthUserDeleteResponse {
    package static var userDelete: Self { Self("etcdserverpb.Auth", "UserDelete") }
}

extension RPCMethod
where Request == Etcdserverpb_AuthUserChangePasswordRequest, Response == Etcdserverpb_AuthUserChangePasswordResponse {
    package static var userChangePassword: Self { Self("etcdserverpb.Auth", "UserChangePassword") }
}

extension RPCMethod
where Request == Etcdserverpb_AuthUserGrantRoleRequest, Response == Etcdserverpb_AuthUserGrantRoleResponse {
    package static var userGrantRole: Self { Self("etcdserverpb.Auth", "UserGrantRole") }
}

extension RPCMethod
where Request == Etcdserverpb_AuthUserRevokeRoleRequest, Response == Etcdserverpb_AuthUserRevokeRoleResponse {
    package static var userRevokeRole: Self { Self("etcdserverpb.Auth", "UserRevokeRole") }
}

extension RPCMethod where Request == Etcdserverpb_AuthRoleAddRequest, Response == Etcdserverpb_AuthRoleAddResponse {
    package static var roleAdd: Self { Self("etcdserverpb.Auth", "RoleAdd") }
}

extension RPCMethod where Request == Etcdserverpb_AuthRoleGetRequest, Response == Etcdserverpb_AuthRoleGetResponse {
    package static var roleGet: Self { Self("etcdserverpb.Auth", "RoleGet", repeatable: true) }
}

extension RPCMethod where Request == Etcdserverpb_AuthRoleListRequest, Response == Etcdserverpb_AuthRoleListResponse {
    package static var roleList: Self { Self("etcdserverpb.Auth", "RoleList", repeatable: true) }
}

extension RPCMethod
where Request == Etcdserverpb_AuthRoleDeleteRequest, Response == Etcdserverpb_AuthRoleDeleteResponse {
    package static var roleDelete: Self { Self("etcdserverpb.Auth", "RoleDelete") }
}

extension RPCMethod
where Request == Etcdserverpb_AuthRoleGrantPermissionRequest, Response == Etcdserverpb_AuthRoleGrantPermissionResponse {
    package static var roleGrantPermission: Self { Self("etcdserverpb.Auth", "RoleGrantPermission") }
}

extension RPCMethod
where Request == Etcdserverpb_AuthRoleRevokePermissionRequest, Response == Etcdserverpb_AuthRoleRevokePermissionResponse {
    package static var roleRevokePermission: Self { Self("etcdserverpb.Auth", "RoleRevokePermission") }
}

extension RPCMethod where Request == Swiftetcd_ClientUsageRequest, Response == Swiftetcd_ClientUsageResponse {
    package static var clientUsage: Self { Self("swiftetcd.Usage", "Clients", repeatable: true) }
}

extension RPCMethod where Request == Swiftetcd_PrefixUsageRequest, Response == Swiftetcd_PrefixUsageResponse {
    package static var prefixUsage: Self { Self("swiftetcd.Usage", "Prefixes", repeatable: true) }
}

extension RPCMethod where Request == Swiftetcd_QueueUsageRequest, Response == Swiftetcd_QueueUsageResponse {
    package static var queueUsage: Self { Self("swiftetcd.Usage", "Queues", repeatable: true) }
}
