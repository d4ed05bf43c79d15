// Tests authentication in the state machine. Permissions are checked again when an entry is applied, and entries create the
// tokens. Everything except tokens is stored in the database.

import EtcdAuth
import EtcdBBolt
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("Authentication in the state machine")
struct AuthApplyTests {
    private func secured(_ member: SimulatedMember) throws {
        func must(_ kind: RaftRequestKind, _ body: Bytes) throws {
            _ = try #require(try member.request(kind, body)).get()
        }
        var root = Etcdserverpb_AuthUserAddRequest()
        root.name = "root"
        root.hashedPassword = "aGFzaA=="
        try must(.authUserAdd, try root.encodedBytes())
        var user = Etcdserverpb_AuthUserAddRequest()
        user.name = "u"
        user.hashedPassword = "aGFzaA=="
        try must(.authUserAdd, try user.encodedBytes())
        for (name, role) in [("root", "root"), ("u", "r")] {
            var add = Etcdserverpb_AuthRoleAddRequest()
            add.name = role
            try must(.authRoleAdd, try add.encodedBytes())
            var grant = Etcdserverpb_AuthUserGrantRoleRequest()
            grant.user = name
            grant.role = role
            try must(.authUserGrantRole, try grant.encodedBytes())
        }
        var permission = Etcdserverpb_AuthRoleGrantPermissionRequest()
        permission.name = "r"
        permission.perm.permType = .readwrite
        permission.perm.key = Bytes("k").data
        try must(.authRoleGrantPermission, try permission.encodedBytes())
        try must(.authEnable, Bytes())
    }

    private func auth(_ member: SimulatedMember) throws -> AuthStore {
        let auth = member.replica?.apply.state.auth
        return try #require(auth)
    }

    private func tokenCount(_ member: SimulatedMember) -> Int? { member.replica?.apply.state.tokens.count }

    private func failure(_ outcome: Result<Reply, EtcdError>?) -> EtcdError? {
        if case .failure(let error)? = outcome { error } else { nil }
    }

    @Test("the permission for an entry is checked again when it is applied")
    func staleness() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        try secured(member)
        let revision = try auth(member).revision
        let put = PutRequest(key: "k", value: "v").encoded()
        #expect(failure(try member.request(.put, put)) == .userEmpty)
        #expect(failure(try member.request(.put, put, user: "u", authRevision: revision)) == nil)
        #expect(failure(try member.request(.put, put, user: "u", authRevision: revision - 1)) == .authOldRevision)
        #expect(failure(try member.request(.put, put, user: "x", authRevision: revision)) == .permissionDenied)
        let other = PutRequest(key: "l", value: "v").encoded()
        #expect(failure(try member.request(.put, other, user: "u", authRevision: revision)) == .permissionDenied)
        #expect(try member.value("l") == nil)
        #expect(failure(try member.request(.put, other, user: "root", authRevision: revision)) == nil)
        // Administrative requests need a permitted user, but not the current auth revision.
        #expect(failure(try member.request(.authUserList, Bytes(), user: "root", authRevision: 1)) == nil)
        #expect(failure(try member.request(.authUserList, Bytes(), user: "u", authRevision: revision)) == .permissionDenied)
        #expect(failure(try member.request(.authUserList, Bytes(), user: "x", authRevision: revision)) == .userNotFound)
        #expect(failure(try member.request(.authStatus, Bytes())) == nil)
    }

    @Test("a user can neither use nor revoke a lease that has keys of others, but root can")
    func leases() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        try secured(member)
        let revision = try auth(member).revision
        _ = try member.request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 7).encoded(), user: "u", authRevision: revision)
        _ = try member.request(.put, PutRequest(key: "other", lease: 7).encoded(), user: "root", authRevision: revision)
        let put = PutRequest(key: "k", lease: 7).encoded()
        let revoke = LeaseRevokeRequest(id: 7).encoded()
        #expect(failure(try member.request(.put, put, user: "u", authRevision: revision)) == .permissionDenied)
        #expect(failure(try member.request(.leaseRevoke, revoke, user: "u", authRevision: revision)) == .permissionDenied)
        #expect(failure(try member.request(.leaseRevoke, revoke, user: "root", authRevision: 1)) == nil)
    }

    @Test("the permission for a lease with many keys is checked in slices, before anything is written")
    func largeLeases() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        try secured(member)
        let revision = try auth(member).revision
        var permission = Etcdserverpb_AuthRoleGrantPermissionRequest()
        permission.name = "r"
        permission.perm.permType = .readwrite
        permission.perm.key = Bytes("k").data
        permission.perm.rangeEnd = Bytes("l").data
        _ = try member.request(.authRoleGrantPermission, try permission.encodedBytes(), user: "root", authRevision: revision)
        member.replica?.apply.state.limits.keysPerSlice = 3
        func request(_ kind: RaftRequestKind, _ body: Bytes, as user: String) throws -> EtcdError? {
            failure(try member.request(kind, body, user: user, authRevision: try auth(member).revision))
        }
        for lease in LeaseID(7)...8 {
            _ = try request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: lease).encoded(), as: "root")
            for number in 0..<10 {
                #expect(try request(.put, PutRequest(key: Bytes("k\(lease)\(number)"), lease: lease).encoded(), as: "root") == nil)
            }
        }
        #expect(try request(.put, PutRequest(key: "other", lease: 8).encoded(), as: "root") == nil)
        let puts = [7, 8].map { RequestOp.put(PutRequest(key: Bytes("knew\($0)"), lease: $0)) }
        #expect(try request(.txn, TxnRequest(success: puts).encoded(), as: "u") == .permissionDenied)
        #expect(try member.value("knew7") == nil)
        #expect(try request(.txn, TxnRequest(success: [puts[0]]).encoded(), as: "u") == nil)
        let revocations = [LeaseID(7), 8].map { LeaseRevokeRequest(id: $0).encoded() }
        #expect(failure(try member.request(.leaseRevoke, revocations[0])) == .userEmpty)
        #expect(try request(.leaseRevoke, revocations[1], as: "u") == .permissionDenied)
        #expect(try request(.leaseRevoke, revocations[0], as: "u") == nil)
        #expect(try member.value("k70") == nil && member.value("k80") != nil)
    }

    @Test("the permission for all keys of a lease is cached until another key is attached to it")
    func rememberedLeases() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        try secured(member)
        let revision = try auth(member).revision
        func request(_ kind: RaftRequestKind, _ body: Bytes, as user: String) throws -> EtcdError? {
            failure(try member.request(kind, body, user: user, authRevision: revision))
        }
        func put(_ key: Bytes, as user: String) throws -> EtcdError? {
            try request(.put, PutRequest(key: key, lease: 7).encoded(), as: user)
        }
        for _ in 0..<2 {
            #expect(try request(.leaseGrant, LeaseGrantRequest(ttl: 100, id: 7).encoded(), as: "u") == nil)
            for _ in 0..<3 { #expect(try put("k", as: "u") == nil) }
            #expect(try put("other", as: "root") == nil)
            #expect(try put("k", as: "u") == .permissionDenied)
            #expect(try request(.deleteRange, DeleteRangeRequest(key: "other").encoded(), as: "root") == nil)
            #expect(try put("k", as: "u") == nil)
            #expect(try request(.leaseRevoke, LeaseRevokeRequest(id: 7).encoded(), as: "u") == nil)
        }
    }

    @Test("a simple token ends with the index of the entry before its own, and is removed with its user")
    func tokens() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        var login = Etcdserverpb_InternalAuthenticateRequest()
        login.name = "u"
        login.simpleToken = "abcdefghijklmnop"
        #expect(failure(try member.request(.authenticate, try login.encodedBytes())) == .authNotEnabled)
        try secured(member)
        let reply = try #require(try member.request(.authenticate, try login.encodedBytes())).get()
        let applied = member.replica?.apply.appliedIndex ?? 0
        #expect(applied > 1)
        let token = try Etcdserverpb_AuthenticateResponse(decoding: reply.body).token
        #expect(token == "abcdefghijklmnop.\(applied - 1)")
        let user = member.replica?.apply.state.tokens.user(of: token, now: member.clock)
        #expect(user == "u")
        // With signed tokens, the entry and its result have no token.
        login.simpleToken = ""
        let signed = try #require(try member.request(.authenticate, try login.encodedBytes())).get()
        #expect(signed.body.isEmpty)
        #expect(tokenCount(member) == 1)
        login.name = "x"
        #expect(failure(try member.request(.authenticate, try login.encodedBytes())) == .authFailed)
        var delete = Etcdserverpb_AuthUserDeleteRequest()
        delete.name = "u"
        _ = try member.request(.authUserDelete, try delete.encodedBytes(), user: "root", authRevision: 1)
        #expect(tokenCount(member) == 0)
    }

    @Test("simple tokens outlive a received snapshot only if no user or role has changed", arguments: [false, true])
    func tokensAfterSnapshot(isPasswordChanged: Bool) throws {
        // `ahead` has one more entry than `behind`, which gets its database.
        let (ahead, behind) = (try SimulatedMember(SimulatedDisk(seed: 1)), try SimulatedMember(SimulatedDisk(seed: 1)))
        var login = Etcdserverpb_InternalAuthenticateRequest()
        login.name = "u"
        login.simpleToken = "abcdefghijklmnop"
        for member in [ahead, behind] {
            try secured(member)
            _ = try member.request(.authenticate, try login.encodedBytes())
        }
        var change = Etcdserverpb_AuthUserChangePasswordRequest()
        change.name = "u"
        change.hashedPassword = "b3RoZXI="
        if isPasswordChanged {
            try requestAsRoot(ahead, .authUserChangePassword, try change.encodedBytes())
        } else {
            try requestAsRoot(ahead, .put, PutRequest(key: "k").encoded())
        }
        ahead.commit.take()?.close()
        let database = try Database.open("d/member/snap/db", fileSystem: ahead.disk)
        defer { database.close() }
        let reader = database.beginRead()
        let keys = Result { () throws(MVCCError) in try StoredKeys(reader) }
        #expect(try behind.replica?.apply.state.successor(reader, keys).tokens.count == (isPasswordChanged ? 0 : 1))
    }

    /// Sends a request as root, and waits until its changes are in the database.
    private func requestAsRoot(_ member: SimulatedMember, _ kind: RaftRequestKind, _ body: Bytes) throws {
        _ = try #require(try member.request(kind, body, user: "root", authRevision: try auth(member).revision)).get()
        member.replica?.apply.seal()
        member.replica?.collectApplied()
        try member.settle()
    }

    @Test("a plain password from a member before 3.5 is hashed with a salt that is equal on all members, but not for all entries")
    func plainPasswords() throws {
        var stored: [[Bytes]] = []
        for seed in UInt64(1)...2 {
            let member = try SimulatedMember(SimulatedDisk(seed: seed))
            var found: [Bytes] = []
            func password(_ name: String) throws -> Bytes { try #require(try auth(member).user(Bytes(name))).password }
            for name in ["a", "b"] {
                var add = Etcdserverpb_AuthUserAddRequest()
                add.name = name
                add.password = "secret"
                #expect(failure(try member.request(.authUserAdd, try add.encodedBytes())) == nil)
                found.append(try password(name))
            }
            var change = Etcdserverpb_AuthUserChangePasswordRequest()
            change.name = "a"
            change.password = "secret"
            for _ in 0..<2 {
                #expect(failure(try member.request(.authUserChangePassword, try change.encodedBytes())) == nil)
                found.append(try password("a"))
            }
            #expect(found.allSatisfy { $0.array.starts(with: Array("hash of secret with ".utf8)) && $0.count == 36 })
            #expect(Set(found).count == 4)
            // A request with both a hash and a password uses the hash. A password that cannot be hashed changes nothing.
            change.hashedPassword = "aGFzaA=="
            #expect(failure(try member.request(.authUserChangePassword, try change.encodedBytes())) == nil)
            #expect(try password("a") == "hash")
            change.hashedPassword = ""
            change.password = "too long"
            #expect(failure(try member.request(.authUserChangePassword, try change.encodedBytes())) == .noPasswordUser)
            #expect(try password("a") == "hash")
            var none = Etcdserverpb_AuthUserAddRequest()
            none.name = "c"
            none.password = "secret"
            none.options.noPassword = true
            #expect(failure(try member.request(.authUserAdd, try none.encodedBytes())) == nil)
            #expect(try password("c").isEmpty)
            stored.append(found)
        }
        #expect(stored[0] == stored[1])
    }

    @Test("the hash of a password may contain line breaks, as in etcd")
    func brokenLines() throws {
        #expect(Base64.decode("aGF\nzaA\r\n==\n") == "hash")
        for text in ["aGFzaA=\n", "aGFz aA==", "aGFzaA==\naGFz"] { #expect(Base64.decode(text) == nil) }
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        try secured(member)
        let revision = try auth(member).revision
        var change = Etcdserverpb_AuthUserChangePasswordRequest()
        change.name = "u"
        change.hashedPassword = "bmV3\n"
        let outcome = try member.request(.authUserChangePassword, try change.encodedBytes(), user: "root", authRevision: revision)
        #expect(failure(outcome) == nil)
        #expect(try auth(member).user("u")?.password == "new")
        #expect(try auth(member).revision == revision + 1)
    }

    @Test("the database accepts the longest names, and longer ones are refused")
    func longNames() throws {
        let disk = SimulatedDisk(seed: 5)
        let member = try SimulatedMember(disk)
        var add = Etcdserverpb_AuthRoleAddRequest()
        add.name = String(repeating: "r", count: AuthStore.nameBytesMax)
        #expect(failure(try member.request(.authRoleAdd, try add.encodedBytes())) == nil)
        add.name += "r"
        #expect(failure(try member.request(.authRoleAdd, try add.encodedBytes())) == EtcdError(AuthError.nameTooLong))
        member.replica?.apply.seal()
        member.replica?.collectApplied()
        try member.iterate()
        #expect(try auth(SimulatedMember(disk.crash())).roleNames.map(\.count) == [AuthStore.nameBytesMax])
    }

    @Test("users, roles and the revision survive a crash")
    func restart() throws {
        let disk = SimulatedDisk(seed: 4)
        let member = try SimulatedMember(disk)
        try secured(member)
        let before = try auth(member)
        let again = try SimulatedMember(disk.crash())
        #expect(try auth(again) == before)
        #expect(try auth(again).isEnabled)
        #expect(failure(try again.request(.put, PutRequest(key: "k").encoded(), user: "u", authRevision: before.revision)) == nil)
    }
}
