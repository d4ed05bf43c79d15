// The properties of each `RPC`, with one row for each method.

extension RPC {
    /// A switch, so that the compiler reports a missing row. `definition` has the same result and is faster.
    var row: RPCDefinition {
        switch self {
        case .range:
            RPCDefinition(
                "/etcdserverpb.KV/Range", .unary, .read, ["/v3/kv/range"],
                Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeResponse.self)
        case .rangeStream:
            RPCDefinition(
                "/etcdserverpb.KV/RangeStream", .serverStreaming, .read, [],
                Etcdserverpb_RangeRequest.self, Etcdserverpb_RangeStreamResponse.self)
        case .put:
            RPCDefinition(
                "/etcdserverpb.KV/Put", .unary, .replicated(.put), ["/v3/kv/put"],
                Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self)
        case .deleteRange:
            RPCDefinition(
                "/etcdserverpb.KV/DeleteRange", .unary, .replicated(.deleteRange), ["/v3/kv/deleterange"],
                Etcdserverpb_DeleteRangeRequest.self, Etcdserverpb_DeleteRangeResponse.self)
        case .txn:
            RPCDefinition(
                "/etcdserverpb.KV/Txn", .unary, .replicated(.txn), ["/v3/kv/txn"],
                Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self)
        case .compact:
            RPCDefinition(
                "/etcdserverpb.KV/Compact", .unary, .replicated(.compaction), ["/v3/kv/compaction"],
                Etcdserverpb_CompactionRequest.self, Etcdserverpb_CompactionResponse.self, isUrgent: true)
        case .watch:
            RPCDefinition(
                "/etcdserverpb.Watch/Watch", .bidirectional, .observation, ["/v3/watch"],
                Etcdserverpb_WatchRequest.self, Etcdserverpb_WatchResponse.self)
        case .leaseGrant:
            RPCDefinition(
                "/etcdserverpb.Lease/LeaseGrant", .unary, .replicated(.leaseGrant), ["/v3/lease/grant"],
                Etcdserverpb_LeaseGrantRequest.self, Etcdserverpb_LeaseGrantResponse.self, isUrgent: true)
        case .leaseRevoke:
            RPCDefinition(
                "/etcdserverpb.Lease/LeaseRevoke", .unary, .replicated(.leaseRevoke), ["/v3/lease/revoke", "/v3/kv/lease/revoke"],
                Etcdserverpb_LeaseRevokeRequest.self, Etcdserverpb_LeaseRevokeResponse.self, isUrgent: true)
        case .leaseKeepAlive:
            RPCDefinition(
                "/etcdserverpb.Lease/LeaseKeepAlive", .bidirectional, .change, ["/v3/lease/keepalive"],
                Etcdserverpb_LeaseKeepAliveRequest.self, Etcdserverpb_LeaseKeepAliveResponse.self, isUrgent: true)
        case .leaseTimeToLive:
            RPCDefinition(
                "/etcdserverpb.Lease/LeaseTimeToLive", .unary, .read, ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"],
                Etcdserverpb_LeaseTimeToLiveRequest.self, Etcdserverpb_LeaseTimeToLiveResponse.self, isUrgent: true)
        case .leaseLeases:
            RPCDefinition(
                "/etcdserverpb.Lease/LeaseLeases", .unary, .read, ["/v3/lease/leases", "/v3/kv/lease/leases"],
                Etcdserverpb_LeaseLeasesRequest.self, Etcdserverpb_LeaseLeasesResponse.self, isUrgent: true)
        case .memberAdd:
            RPCDefinition(
                "/etcdserverpb.Cluster/MemberAdd", .unary, .change, ["/v3/cluster/member/add"],
                Etcdserverpb_MemberAddRequest.self, Etcdserverpb_MemberAddResponse.self)
        case .memberRemove:
            RPCDefinition(
                "/etcdserverpb.Cluster/MemberRemove", .unary, .change, ["/v3/cluster/member/remove"],
                Etcdserverpb_MemberRemoveRequest.self, Etcdserverpb_MemberRemoveResponse.self)
        case .memberUpdate:
            RPCDefinition(
                "/etcdserverpb.Cluster/MemberUpdate", .unary, .change, ["/v3/cluster/member/update"],
                Etcdserverpb_MemberUpdateRequest.self, Etcdserverpb_MemberUpdateResponse.self)
        case .memberList:
            RPCDefinition(
                "/etcdserverpb.Cluster/MemberList", .unary, .read, ["/v3/cluster/member/list"],
                Etcdserverpb_MemberListRequest.self, Etcdserverpb_MemberListResponse.self)
        case .memberPromote:
            RPCDefinition(
                "/etcdserverpb.Cluster/MemberPromote", .unary, .change, ["/v3/cluster/member/promote"],
                Etcdserverpb_MemberPromoteRequest.self, Etcdserverpb_MemberPromoteResponse.self)
        case .alarm:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Alarm", .unary, .replicated(.alarm), ["/v3/maintenance/alarm"],
                Etcdserverpb_AlarmRequest.self, Etcdserverpb_AlarmResponse.self)
        case .status:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Status", .unary, .read, ["/v3/maintenance/status"],
                Etcdserverpb_StatusRequest.self, Etcdserverpb_StatusResponse.self)
        case .defragment:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Defragment", .unary, .change, ["/v3/maintenance/defragment"],
                Etcdserverpb_DefragmentRequest.self, Etcdserverpb_DefragmentResponse.self)
        case .hash:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Hash", .unary, .read, ["/v3/maintenance/hash"],
                Etcdserverpb_HashRequest.self, Etcdserverpb_HashResponse.self)
        case .hashKV:
            RPCDefinition(
                "/etcdserverpb.Maintenance/HashKV", .unary, .read, ["/v3/maintenance/hashkv"],
                Etcdserverpb_HashKVRequest.self, Etcdserverpb_HashKVResponse.self)
        case .snapshot:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Snapshot", .serverStreaming, .read, ["/v3/maintenance/snapshot"],
                Etcdserverpb_SnapshotRequest.self, Etcdserverpb_SnapshotResponse.self)
        case .moveLeader:
            RPCDefinition(
                "/etcdserverpb.Maintenance/MoveLeader", .unary, .change, ["/v3/maintenance/transfer-leadership"],
                Etcdserverpb_MoveLeaderRequest.self, Etcdserverpb_MoveLeaderResponse.self)
        case .downgrade:
            RPCDefinition(
                "/etcdserverpb.Maintenance/Downgrade", .unary, .replicated(.downgradeInfoSet), ["/v3/maintenance/downgrade"],
                Etcdserverpb_DowngradeRequest.self, Etcdserverpb_DowngradeResponse.self)
        case .authEnable:
            RPCDefinition(
                "/etcdserverpb.Auth/AuthEnable", .unary, .replicated(.authEnable), ["/v3/auth/enable"],
                Etcdserverpb_AuthEnableRequest.self, Etcdserverpb_AuthEnableResponse.self)
        case .authDisable:
            RPCDefinition(
                "/etcdserverpb.Auth/AuthDisable", .unary, .replicated(.authDisable), ["/v3/auth/disable"],
                Etcdserverpb_AuthDisableRequest.self, Etcdserverpb_AuthDisableResponse.self)
        case .authStatus:
            RPCDefinition(
                "/etcdserverpb.Auth/AuthStatus", .unary, .query(.authStatus), ["/v3/auth/status"],
                Etcdserverpb_AuthStatusRequest.self, Etcdserverpb_AuthStatusResponse.self)
        case .authenticate:
            RPCDefinition(
                "/etcdserverpb.Auth/Authenticate", .unary, .replicated(.authenticate), ["/v3/auth/authenticate"],
                Etcdserverpb_AuthenticateRequest.self, Etcdserverpb_AuthenticateResponse.self)
        case .authUserAdd:
            RPCDefinition(
                "/etcdserverpb.Auth/UserAdd", .unary, .replicated(.authUserAdd), ["/v3/auth/user/add"],
                Etcdserverpb_AuthUserAddRequest.self, Etcdserverpb_AuthUserAddResponse.self)
        case .authUserGet:
            RPCDefinition(
                "/etcdserverpb.Auth/UserGet", .unary, .query(.authUserGet), ["/v3/auth/user/get"],
                Etcdserverpb_AuthUserGetRequest.self, Etcdserverpb_AuthUserGetResponse.self)
        case .authUserList:
            RPCDefinition(
                "/etcdserverpb.Auth/UserList", .unary, .query(.authUserList), ["/v3/auth/user/list"],
                Etcdserverpb_AuthUserListRequest.self, Etcdserverpb_AuthUserListResponse.self)
        case .authUserDelete:
            RPCDefinition(
                "/etcdserverpb.Auth/UserDelete", .unary, .replicated(.authUserDelete), ["/v3/auth/user/delete"],
                Etcdserverpb_AuthUserDeleteRequest.self, Etcdserverpb_AuthUserDeleteResponse.self)
        case .authUserChangePassword:
            RPCDefinition(
                "/etcdserverpb.Auth/UserChangePassword", .unary, .replicated(.authUserChangePassword), ["/v3/auth/user/changepw"],
                Etcdserverpb_AuthUserChangePasswordRequest.self, Etcdserverpb_AuthUserChangePasswordResponse.self)
        case .authUserGrantRole:
            RPCDefinition(
                "/etcdserverpb.Auth/UserGrantRole", .unary, .replicated(.authUserGrantRole), ["/v3/auth/user/grant"],
                Etcdserverpb_AuthUserGrantRoleRequest.self, Etcdserverpb_AuthUserGrantRoleResponse.self)
        case .authUserRevokeRole:
            RPCDefinition(
                "/etcdserverpb.Auth/UserRevokeRole", .unary, .replicated(.authUserRevokeRole), ["/v3/auth/user/revoke"],
                Etcdserverpb_AuthUserRevokeRoleRequest.self, Etcdserverpb_AuthUserRevokeRoleResponse.self)
        case .authRoleAdd:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleAdd", .unary, .replicated(.authRoleAdd), ["/v3/auth/role/add"],
                Etcdserverpb_AuthRoleAddRequest.self, Etcdserverpb_AuthRoleAddResponse.self)
        case .authRoleGet:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleGet", .unary, .query(.authRoleGet), ["/v3/auth/role/get"],
                Etcdserverpb_AuthRoleGetRequest.self, Etcdserverpb_AuthRoleGetResponse.self)
        case .authRoleList:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleList", .unary, .query(.authRoleList), ["/v3/auth/role/list"],
                Etcdserverpb_AuthRoleListRequest.self, Etcdserverpb_AuthRoleListResponse.self)
        case .authRoleDelete:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleDelete", .unary, .replicated(.authRoleDelete), ["/v3/auth/role/delete"],
                Etcdserverpb_AuthRoleDeleteRequest.self, Etcdserverpb_AuthRoleDeleteResponse.self)
        case .authRoleGrantPermission:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleGrantPermission", .unary, .replicated(.authRoleGrantPermission), ["/v3/auth/role/grant"],
                Etcdserverpb_AuthRoleGrantPermissionRequest.self, Etcdserverpb_AuthRoleGrantPermissionResponse.self)
        case .authRoleRevokePermission:
            RPCDefinition(
                "/etcdserverpb.Auth/RoleRevokePermission", .unary, .replicated(.authRoleRevokePermission), ["/v3/auth/role/revoke"],
                Etcdserverpb_AuthRoleRevokePermissionRequest.self, Etcdserverpb_AuthRoleRevokePermissionResponse.self)
        case .electionCampaign:
            RPCDefinition(
                "/v3electionpb.Election/Campaign", .unary, .change, ["/v3/election/campaign"],
                V3electionpb_CampaignRequest.self, V3electionpb_CampaignResponse.self)
        case .electionProclaim:
            RPCDefinition(
                "/v3electionpb.Election/Proclaim", .unary, .change, ["/v3/election/proclaim"],
                V3electionpb_ProclaimRequest.self, V3electionpb_ProclaimResponse.self)
        case .electionLeader:
            RPCDefinition(
                "/v3electionpb.Election/Leader", .unary, .read, ["/v3/election/leader"],
                V3electionpb_LeaderRequest.self, V3electionpb_LeaderResponse.self)
        case .electionObserve:
            RPCDefinition(
                "/v3electionpb.Election/Observe", .serverStreaming, .observation, ["/v3/election/observe"],
                V3electionpb_LeaderRequest.self, V3electionpb_LeaderResponse.self)
        case .electionResign:
            RPCDefinition(
                "/v3electionpb.Election/Resign", .unary, .change, ["/v3/election/resign"],
                V3electionpb_ResignRequest.self, V3electionpb_ResignResponse.self)
        case .lock:
            RPCDefinition(
                "/v3lockpb.Lock/Lock", .unary, .change, ["/v3/lock/lock"],
                V3lockpb_LockRequest.self, V3lockpb_LockResponse.self)
        case .unlock:
            RPCDefinition(
                "/v3lockpb.Lock/Unlock", .unary, .change, ["/v3/lock/unlock"],
                V3lockpb_UnlockRequest.self, V3lockpb_UnlockResponse.self)
        case .healthCheck:
            RPCDefinition(
                "/grpc.health.v1.Health/Check", .unary, .read, [],
                Grpc_Health_V1_HealthCheckRequest.self, Grpc_Health_V1_HealthCheckResponse.self, isUrgent: true)
        case .healthWatch:
            RPCDefinition(
                "/grpc.health.v1.Health/Watch", .serverStreaming, .observation, [],
                Grpc_Health_V1_HealthCheckRequest.self, Grpc_Health_V1_HealthCheckResponse.self, isUrgent: true)
        case .healthList:
            RPCDefinition(
                "/grpc.health.v1.Health/List", .unary, .read, [],
                Grpc_Health_V1_HealthListRequest.self, Grpc_Health_V1_HealthListResponse.self, isUrgent: true)
        case .reflectionV1:
            RPCDefinition("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", .bidirectional, .observation, [])
        case .reflectionV1Alpha:
            RPCDefinition("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", .bidirectional, .observation, [])
        case .clientUsage:
            RPCDefinition(
                "/swiftetcd.Usage/Clients", .unary, .read, [],
                Swiftetcd_ClientUsageRequest.self, Swiftetcd_ClientUsageResponse.self)
        case .prefixUsage:
            RPCDefinition(
                "/swiftetcd.Usage/Prefixes", .unary, .read, [],
                Swiftetcd_PrefixUsageRequest.self, Swiftetcd_PrefixUsageResponse.self)
        case .queueUsage:
            RPCDefinition(
                "/swiftetcd.Usage/Queues", .unary, .read, [],
                Swiftetcd_QueueUsageRequest.self, Swiftetcd_QueueUsageResponse.self, isUrgent: true)
        }
    }
}
