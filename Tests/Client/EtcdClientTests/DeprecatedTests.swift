// Uses the library as programs for its first interface do. The tests are deprecated themselves, because warnings are errors.

import EtcdClientTLS
import EtcdMessages
import SwiftProtobuf
import Testing

@Suite("Deprecated names", .timeLimit(.minutes(3)))
struct DeprecatedTests {
    @available(*, deprecated)
    @Test("a program's own types are keys, and a grip unlocks")
    func keysAndLocks() async throws {
        struct Letter: Octets {
            var octets: [UInt8] { [101] }
        }
        // This would not compile if one protocol were an alias of the other.
        struct Both: Octets, BytesConvertible {
            var octets: [UInt8] { [102] }
        }
        #expect(Both().bytes == [102])
        let store = MemoryStore()
        let member = try await ScriptedMember.start(store.scripts)
        defer { member.stop() }
        let client = try makeClient([member.endpoint])
        defer { client.close() }
        let keys: [any Octets] = ["a", Substring("b"), [UInt8(99)], ArraySlice([UInt8(100)]), Letter()]
        #expect(keys.flatMap { $0.octets } == "abcde".octets)
        for key in keys { try await client.put(key, "") }
        let lock = DistributedLock(session: try await Session.start(on: client), name: "lock")
        let grip: DistributedLock.Grip = try await lock.lock()
        #expect(store.keys.last == grip.key)
        try await lock.unlock(grip)
        #expect(store.keys == ["a", "b", "c", "d", "e"])
    }

    @available(*, deprecated)
    @Test("scan and base pass on their portion and revision")
    func portions() async throws {
        let asked = Slot<[Int64]>()
        let member = try await ScriptedMember.start([
            .unary(.range) { request, _ in
                asked.value = [request.limit, request.revision]
                return .with { $0.header = header(9) }
            }
        ])
        defer { member.stop() }
        let client = try makeClient([member.endpoint])
        defer { client.close() }
        try await client.scan(.prefix("a"), revision: 5, portion: 2) { _ in }
        #expect(asked.value == [2, 5])
        let revision = try await Syncer(client).base(portion: 3) { _ in }
        #expect(revision == 9 && asked.value == [3, 0])
    }

    @available(*, deprecated)
    @Test("stages and conditions have their earlier names")
    func values() {
        #expect([ClientError.Stage.underWay, .answered] == [.interrupted, .responded])
        var condition = Transaction.Condition(.key("a"), .equal, Transaction.Condition.Quantity.version(1))
        #expect(condition.quantity == .version(1))
        condition.quantity = .lease(2)
        #expect(condition.target == .lease(2))
    }

    @Test("settings for TLS are equal if all their properties are")
    func security() {
        func all() -> [TransportSecurity] {
            [
                TransportSecurity(), TransportSecurity(trustedAuthorityFile: "a"), TransportSecurity(certificateFile: "a"),
                TransportSecurity(keyFile: "a"), TransportSecurity(serverName: "a"), TransportSecurity(skipsVerification: true),
            ]
        }
        #expect(all().map { all().firstIndex(of: $0) } == [0, 1, 2, 3, 4, 5])
        #expect(Set(all() + all()).count == 6)
    }
}
