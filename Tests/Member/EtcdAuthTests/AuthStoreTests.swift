import EtcdAuth
import EtcdBase
import Testing

@Suite("Auth store")
struct AuthStoreTests {
    func storeWithRoot() throws -> AuthStore {
        var store = AuthStore()
        _ = store.initializeRevision()
        _ = try store.addUser("root", password: "hash", noPassword: false)
        _ = try store.addRole("root")
        _ = try store.grant(role: "root", to: "root")
        return store
    }

    @Test("the estimate of memory follows users, roles and the permissions that each user gets")
    func memory() throws {
        var store = AuthStore()
        _ = try store.addRole("role")
        for name in ["a", "b"] as [Bytes] {
            _ = try store.addUser(name, password: "hash", noPassword: false)
            _ = try store.grant(role: "role", to: name)
        }
        let before = store.memoryBytes
        _ = try store.grant(Permission(kind: .read, range: KeyRange(key: "k")), to: "role")
        #expect(before > 1500 && store.memoryBytes == before + 201 + 2 * 350)
        _ = try store.deleteUser("a")
        _ = try store.deleteRole("role")
        _ = try store.deleteUser("b")
        #expect(store.memoryBytes == 0)
    }

    @Test("enabling needs the root user with the root role")
    func enabling() throws {
        var store = AuthStore()
        #expect(throws: AuthError.rootUserMissing) { try store.enable() }
        _ = try store.addUser("root", password: "hash", noPassword: false)
        #expect(throws: AuthError.rootRoleMissing) { try store.enable() }
        _ = try store.grant(role: "root", to: "root")
        let before = store.revision
        #expect(try store.enable() == [AuthRow(table: .settings, key: "authEnabled", value: [1])])
        #expect(store.isEnabled && store.revision == before)
        #expect(throws: AuthError.invalidManagement) { try store.deleteUser("root") }
        #expect(throws: AuthError.invalidManagement) { try store.revoke(role: "root", from: "root") }
    }

    @Test("each change raises the revision by one; a repeated grant doesn't")
    func revisions() throws {
        var store = AuthStore()
        #expect(store.initializeRevision() == [AuthRow(table: .settings, key: "authRevision", value: [0, 0, 0, 0, 0, 0, 0, 1])])
        _ = try store.addUser("u", password: "hash", noPassword: false)
        _ = try store.addRole("r")
        _ = try store.grant(role: "r", to: "u")
        #expect(store.revision == 4)
        #expect(try store.grant(role: "r", to: "u") == [])
        #expect(store.revision == 4)
        #expect(throws: AuthError.roleNotGranted) { try store.revoke(role: "x", from: "u") }
        #expect(store.revision == 4)
    }

    @Test("a name that is too long for the database is refused")
    func nameLength() throws {
        var store = AuthStore()
        let longest = String(repeating: "é", count: AuthStore.nameBytesMax / 2)
        _ = try store.addUser(Bytes(longest), password: nil, noPassword: true)
        _ = try store.addRole(Bytes(longest))
        let before = store
        #expect(throws: AuthError.nameTooLong) { try store.addUser(Bytes(longest + "x"), password: nil, noPassword: true) }
        #expect(throws: AuthError.nameTooLong) { try store.addRole(Bytes(longest + "x")) }
        #expect(store == before)
    }

    /// Go etcd compares bytes, and all members of a cluster must have the same users.
    @Test("roles and users are different if their names have other bytes, even for the same letters")
    func encodings() throws {
        let (composed, decomposed): (Bytes, Bytes) = ("caf\u{e9}", "cafe\u{301}")
        var store = AuthStore()
        _ = try store.addUser("u", password: nil, noPassword: true)
        for role in [composed, decomposed] {
            _ = try store.addRole(role)
            _ = try store.grant(role: role, to: "u")
        }
        #expect(store.user("u")?.roles.count == 2)
        _ = try store.revoke(role: composed, from: "u")
        _ = try store.deleteRole(composed)
        #expect(store.user("u")?.roles.count == 1)
        #expect(AuthSubject(user: composed, revision: 1) != AuthSubject(user: decomposed, revision: 1))
    }

    @Test("deleting a role removes it from its users")
    func roleDeletion() throws {
        var store = AuthStore()
        _ = try store.addUser("u", password: nil, noPassword: true)
        _ = try store.addRole("r")
        _ = try store.grant(role: "r", to: "u")
        let rows = try store.deleteRole("r")
        #expect(rows.map(\.table) == [.roles, .users, .settings])
        #expect(store.user("u")?.roles == [])
    }

    @Test("adjacent ranges are merged, keys between ranges are denied, and root may do everything")
    func permissions() throws {
        var store = try storeWithRoot()
        _ = try store.addUser("u", password: "hash", noPassword: false)
        _ = try store.addRole("r")
        _ = try store.grant(role: "r", to: "u")
        _ = try store.grant(Permission(kind: .read, range: KeyRange(key: "a", end: "c")), to: "r")
        _ = try store.grant(Permission(kind: .readWrite, range: KeyRange(key: "c", end: "e")), to: "r")
        _ = try store.grant(Permission(kind: .read, range: KeyRange(key: "x", end: [0])), to: "r")
        _ = try store.enable()
        let subject = AuthSubject(user: "u", revision: store.revision)
        func allowed(_ kind: PermissionKind, _ key: Bytes, _ end: Bytes = Bytes()) -> Bool {
            (try? store.check(subject, kind, on: KeyRange(key: key, end: end))) != nil
        }
        #expect(allowed(.read, "a", "e"))
        #expect(allowed(.read, "b"))
        #expect(!allowed(.read, "a", "f"))
        #expect(!allowed(.write, "b"))
        #expect(allowed(.write, "c", "e"))
        #expect(allowed(.read, "y", [0]))
        #expect(!allowed(.read, "e"))
        #expect(throws: AuthError.userEmpty) { try store.check(nil, .read, on: KeyRange(key: "a")) }
        #expect(throws: AuthError.oldRevision) {
            try store.check(AuthSubject(user: "u", revision: 1), .read, on: KeyRange(key: "a"))
        }
        let root = AuthSubject(user: "root", revision: store.revision)
        #expect(throws: Never.self) { try store.check(root, .write, on: KeyRange(key: "zzz")) }
        #expect(throws: AuthError.permissionDenied) { try store.checkAdministrator(subject) }
    }

    @Test("a grant replaces the permission for the same range, and an empty range is refused")
    func grants() throws {
        var store = AuthStore()
        _ = try store.addRole("r")
        _ = try store.grant(Permission(kind: .read, range: KeyRange(key: "a", end: "b")), to: "r")
        _ = try store.grant(Permission(kind: .write, range: KeyRange(key: "a", end: "b")), to: "r")
        #expect(store.role("r")?.permissions == [Permission(kind: .write, range: KeyRange(key: "a", end: "b"))])
        #expect(throws: AuthError.invalidManagement) {
            try store.grant(Permission(kind: .read, range: KeyRange(key: "b", end: "a")), to: "r")
        }
        #expect(throws: AuthError.permissionNotGranted) { try store.revoke(KeyRange(key: "a"), from: "r") }
    }

    @Test("a grant also replaces the permission if a later one begins with the same key")
    func grantsWithEqualKeys() throws {
        var store = AuthStore()
        _ = try store.addRole("r")
        let (short, long) = (KeyRange(key: "a", end: "b"), KeyRange(key: "a", end: "c"))
        _ = try store.grant(Permission(kind: .readWrite, range: short), to: "r")
        _ = try store.grant(Permission(kind: .read, range: long), to: "r")
        _ = try store.grant(Permission(kind: .read, range: short), to: "r")
        #expect(store.role("r")?.permissions == [Permission(kind: .read, range: short), Permission(kind: .read, range: long)])
    }

    @Test("users and roles can be restored from their rows")
    func rows() throws {
        let user = User(name: "u", password: "hash", roles: ["a", "b"], hasNoPassword: false)
        #expect(try User(decoding: user.encoded) == user)
        let role = Role(name: "r", permissions: [Permission(kind: .readWrite, range: KeyRange(key: "k", end: [0]))])
        #expect(try Role(decoding: role.encoded) == role)
    }
}
