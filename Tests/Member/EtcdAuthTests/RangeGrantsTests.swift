import EtcdAuth
import EtcdBase
import Testing

@Suite("Granted ranges")
struct RangeGrantsTests {
    /// A small generator (SplitMix64) with a seed.
    private struct Generator: RandomNumberGenerator {
        var state: UInt64
        mutating func next() -> UInt64 {
            state &+= 0x9e37_79b9_7f4a_7c15
            var z = state
            z = (z ^ (z >> 30)) &* 0xbf58_476d_1ce4_e5b9
            z = (z ^ (z >> 27)) &* 0x94d0_49bb_1331_11eb
            return z ^ (z >> 31)
        }
    }

    /// Each letter stands for all keys that begin with it, because all ranges begin and end between two letters.
    private static let letters: [UInt8] = Array("abcdefgh".utf8)

    @Test("a user may read exactly the keys that at least one role permits", arguments: 0..<60)
    func againstModel(_ seed: Int) throws {
        var generator = Generator(state: UInt64(seed))
        var store = AuthStore()
        _ = store.initializeRevision()
        _ = try store.addUser("root", password: nil, noPassword: true)
        _ = try store.grant(role: "root", to: "root")
        _ = try store.addUser("u", password: nil, noPassword: true)
        var allowed: Set<UInt8> = []
        for role in ["r", "s"] as [Bytes] {
            _ = try store.addRole(role)
            _ = try store.grant(role: role, to: "u")
            for _ in 0..<Int.random(in: 0..<3, using: &generator) {
                let first = Int.random(in: 0..<8, using: &generator)
                let last = Int.random(in: first..<8, using: &generator)
                let isOpen = Bool.random(using: &generator) && last == 7
                let end: Bytes = isOpen ? [0] : [Self.letters[last] + 1]
                let kind: PermissionKind = Bool.random(using: &generator) ? .read : .readWrite
                _ = try store.grant(Permission(kind: kind, range: KeyRange(key: [Self.letters[first]], end: end)), to: role)
                allowed.formUnion(Self.letters[first...last])
            }
        }
        // A grant may replace an earlier one of the same range, but both permit reading.
        _ = try store.enable()
        let subject = AuthSubject(user: "u", revision: store.revision)
        func mayRead(_ range: KeyRange) -> Bool {
            do throws(AuthError) {
                try store.check(subject, .read, on: range)
                return true
            } catch {
                return false
            }
        }
        for first in 0..<8 {
            #expect(mayRead(KeyRange(key: [Self.letters[first], 1])) == allowed.contains(Self.letters[first]))
            for last in first..<8 {
                let wanted = Self.letters[first...last]
                let range = KeyRange(key: [Self.letters[first]], end: [Self.letters[last] + 1])
                #expect(mayRead(range) == wanted.allSatisfy(allowed.contains), "\(seed) \(first) \(last)")
            }
        }
    }

    /// The responses of Go etcd 3.7.1. All members of a cluster must refuse the same transactions.
    ///
    /// The ranges that are read begin with the letters "bdfhjlnp", and end with each of them that does not come later.
    @Test(
        "a range that ends before it begins needs a permission that etcd finds in its search tree",
        arguments: [
            ("k", "000000000000000000000000000000000000"),
            ("lo g", "000000000000000000111000111100000000"),
            ("bc n gi", "100000111100000000000000111100000000"),
            ("kl fg kn mn de", "011111000000000000111000000000000000"),
            ("gi df k hj lo dg g ef op", "011111000100000000011000011100000000"),
            ("e f gi bd jl hk i gj dg np mn cd c df", "111001001100011000000000000100000000"),
        ])
    func emptyRanges(permissions: String, expected: String) throws {
        var store = AuthStore(isEnabled: true, revision: 1, users: [User(name: "u", roles: ["r"])], roles: [Role(name: "r")])
        for permission in permissions.split(separator: " ") {
            let range = KeyRange(key: Bytes(String(permission.prefix(1))), end: Bytes(String(permission.dropFirst())))
            _ = try store.grant(Permission(kind: .read, range: range), to: "r")
        }
        var results = ""
        for key in "bdfhjlnp" {
            for end in "bdfhjlnp" where end <= key {
                results += store.isRangePermitted("u", KeyRange(key: Bytes(String(key)), end: Bytes(String(end)))) ? "1" : "0"
            }
        }
        #expect(results == expected)
    }

    /// Databases of etcd before 3.4.25 and 3.5.8 can have such permissions.
    @Test("a permission whose range begins with an empty key allows nothing", arguments: [[], [0], "z"] as [Bytes])
    func emptyKey(end: Bytes) {
        let granted = [KeyRange(key: Bytes(), end: end), KeyRange(key: "c", end: "e")].map { Permission(kind: .read, range: $0) }
        let store = AuthStore(
            isEnabled: true, revision: 1, users: [User(name: "u", roles: ["r"])], roles: [Role(name: "r", permissions: granted)])
        #expect(store.isRangePermitted("u", KeyRange(key: "d")))
        for range in [KeyRange(key: "a"), KeyRange(key: "k"), KeyRange(key: "a", end: "b"), KeyRange(key: [0], end: [0])] {
            #expect(!store.isRangePermitted("u", range))
        }
        #expect(store.isRangePermitted("u", KeyRange(key: "d", end: "d")))
        #expect(!store.isRangePermitted("u", KeyRange(key: "n", end: "l")))
    }

    /// It used to permit reading.
    @Test("a permission of an unknown kind allows nothing, and keeps its number")
    func unknownKind() throws {
        // Kinds of 7 and -1 for the key "k".
        for kind in [[7], Array(repeating: 0xff, count: 9) + [1]] as [[UInt8]] {
            let row = Bytes([0x08] + kind + [0x12, 1, UInt8(ascii: "k")])
            let permission = try Permission(decoding: row)
            let store = AuthStore(
                isEnabled: true, revision: 1, users: [User(name: "u", roles: ["r"])], roles: [Role(name: "r", permissions: [permission])])
            #expect(permission.range.key == "k" && !store.isRangePermitted("u", permission.range))
            #expect(permission.encoded == row)
        }
    }

    @Test("users lose a permission as soon as their role loses it")
    func following() throws {
        var store = AuthStore()
        _ = store.initializeRevision()
        _ = try store.addUser("root", password: nil, noPassword: true)
        _ = try store.grant(role: "root", to: "root")
        _ = try store.addUser("u", password: nil, noPassword: true)
        _ = try store.addRole("r")
        _ = try store.grant(role: "r", to: "u")
        _ = try store.enable()
        let range = KeyRange(key: "k")
        #expect(!store.isRangePermitted("u", range))
        _ = try store.grant(Permission(kind: .read, range: range), to: "r")
        #expect(store.isRangePermitted("u", range))
        var revoked = store
        _ = try revoked.revoke(range, from: "r")
        #expect(!revoked.isRangePermitted("u", range))
        var deleted = store
        _ = try deleted.deleteRole("r")
        #expect(!deleted.isRangePermitted("u", range))
        _ = try deleted.addRole("r")
        _ = try deleted.grant(Permission(kind: .read, range: range), to: "r")
        #expect(!deleted.isRangePermitted("u", range), "a new role of the same name is another")
        _ = try store.revoke(role: "r", from: "u")
        #expect(!store.isRangePermitted("u", range))
        _ = try store.deleteUser("u")
        #expect(!store.isRangePermitted("u", range))
    }

    @Test("permissions loaded from rows work like new ones")
    func loading() throws {
        let range = KeyRange(key: "a", end: "c")
        let store = AuthStore(
            isEnabled: true, revision: 9, users: [User(name: "u", roles: ["r"])],
            roles: [Role(name: "r", permissions: [Permission(kind: .write, range: range)])])
        #expect(throws: Never.self) { try store.check(AuthSubject(user: "u", revision: 9), .write, on: KeyRange(key: "b")) }
        #expect(throws: AuthError.permissionDenied) { try store.check(AuthSubject(user: "u", revision: 9), .read, on: KeyRange(key: "b")) }
        #expect(throws: AuthError.oldRevision) { try store.check(AuthSubject(user: "u", revision: 8), .write, on: KeyRange(key: "b")) }
    }

    @Test("only users with a password can log in with one")
    func passwords() throws {
        var store = AuthStore(
            isEnabled: false, revision: 9, users: [User(name: "u", password: "hash"), User(name: "n", hasNoPassword: true)], roles: [])
        #expect(throws: AuthError.notEnabled) { try store.userForPassword("u") }
        store = AuthStore(
            isEnabled: true, revision: 9, users: [User(name: "u", password: "hash"), User(name: "n", hasNoPassword: true)], roles: [])
        #expect(try store.userForPassword("u").password == "hash")
        #expect(throws: AuthError.noPasswordUser) { try store.userForPassword("n") }
        #expect(throws: AuthError.failed) { try store.userForPassword("x") }
    }
}
