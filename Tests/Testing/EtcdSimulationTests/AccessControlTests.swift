import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import Testing

@testable import EtcdSimulation

/// Committed entries, and what the reference store and the checker know after them.
private struct CommittedRequests {
    static let keys = KeyRange(key: "a", end: "f")

    private(set) var reference = ReferenceStore()
    var checker = AccessControl()
    private(set) var index: LogIndex = 0

    /// The user alice may read and write the keys a to e, and authentication is enabled.
    init() throws {
        checker.isSimulated = true
        try change(.addUser("root"), .grantRole("root", to: "root"), .addRole("alice"), .grant(.readWrite, on: Self.keys, to: "alice"))
        try change(.addUser("alice"), .grantRole("alice", to: "alice"), .enable)
    }

    mutating func change(_ changes: AccessChange..., by user: String = "root") throws {
        for change in changes {
            guard case .replicated(let kind) = change.rpc.effect else { continue }
            try apply(kind, change.request, by: user)
        }
    }

    mutating func apply(_ kind: RaftRequestKind, _ request: Bytes, by user: String, authRevision: UInt64? = nil) throws {
        index += 1
        let header = RequestHeader(id: 1000 + index, username: Bytes(user), authRevision: authRevision ?? reference.access.revision)
        let entry = Entry(term: 1, index: index, data: InternalRaftRequest.encode(header: header, kind: kind, request: request))
        _ = try reference.apply(entry)
        try checker.applied(index, ClientNumber.find(in: entry.data), reference)
    }

    var alice: Caller { Caller(user: "alice", loginIndex: index) }

    /// A read of the key b whose permission was checked between two entries.
    func read(by caller: Caller?, _ first: LogIndex, _ last: LogIndex, refusal: EtcdError? = nil) -> AccessControl.Call {
        AccessControl.Call(client: 1, caller: caller, rights: [.read(KeyRange(key: "b"))], first: first, last: last, refusal: refusal)
    }
}

@Suite("Checker of permissions")
struct AccessControlTests {
    @Test("a right covers ranges that several permissions cover together")
    func ranges() throws {
        var log = try CommittedRequests()
        func allows(_ right: AccessRight) -> Bool { log.reference.access.allows(log.alice, right) }
        #expect(allows(.write(CommittedRequests.keys)) && allows(.read(KeyRange(key: "e"))))
        #expect(!allows(.read(KeyRange(key: "a", end: "g"))) && !allows(.read(KeyRange(key: "f"))) && !allows(.administration))
        try log.change(.grant(.read, on: KeyRange(key: "f"), to: "alice"), .grant(.read, on: KeyRange(key: "f\0", end: [0]), to: "alice"))
        #expect(allows(.read(KeyRange(key: "a", end: [0]))) && !allows(.write(KeyRange(key: "f"))))
    }

    @Test("a call may succeed if its user had the right at some time before the response")
    func success() throws {
        var log = try CommittedRequests()
        let (alice, before) = (log.alice, log.index)
        try log.change(.revoke(CommittedRequests.keys, from: "alice"))
        let after = log.index
        try log.checker.ended(log.read(by: alice, before, after))
        #expect(throws: Violation.self) { try log.checker.ended(log.read(by: alice, after, after)) }
        #expect(throws: Violation.self) { try log.checker.ended(log.read(by: nil, before, after)) }
        try log.change(.disable)
        try log.checker.ended(log.read(by: nil, after, log.index))
    }

    @Test("a write is judged by its caller and its place in the log, whoever the entry names")
    func writes() throws {
        var log = try CommittedRequests()
        let alice = log.alice
        func put(_ number: UInt64) -> Bytes { ClientNumber.mark(PutRequest(key: "b", value: "v").encoded(), number) }
        log.checker.sent(1, by: alice)
        try log.apply(.put, put(1), by: "alice")
        #expect(log.reference.outcomes[1]?.isSuccess == true)
        let revision = log.reference.access.revision
        try log.change(.revoke(CommittedRequests.keys, from: "alice"))
        log.checker.sent(2, by: alice)
        try log.apply(.put, put(2), by: "alice", authRevision: revision)
        #expect(log.reference.outcomes[2]?.isSuccess == false)
        log.checker.sent(3, by: alice)
        #expect(throws: Violation.self) { try log.apply(.put, put(3), by: "root") }
    }

    @Test("a token ends when its user is deleted or gets another password")
    func tokens() throws {
        for change in [AccessChange.deleteUser("alice"), .changePassword(of: "alice")] {
            var log = try CommittedRequests()
            let earlier = log.alice
            try log.change(change, .addUser("alice"), .grantRole("alice", to: "alice"))
            try log.checker.ended(log.read(by: log.alice, log.index, log.index))
            #expect(throws: Violation.self) { try log.checker.ended(log.read(by: earlier, log.index, log.index)) }
        }
    }

    @Test("a user with the right is never denied it, and refused for other reasons only a few times in a row")
    func refusals() throws {
        var log = try CommittedRequests()
        let (alice, first) = (log.alice, log.index)
        #expect(throws: Violation.self) { try log.checker.ended(log.read(by: alice, first, first, refusal: .permissionDenied)) }
        let refusal = log.read(by: alice, first, first, refusal: .invalidAuthToken)
        for _ in 0..<AccessControl.refusalsMax { try log.checker.ended(refusal) }
        try log.checker.ended(log.read(by: alice, first, first))
        for _ in 0..<AccessControl.refusalsMax { try log.checker.ended(refusal) }
        #expect(throws: Violation.self) { try log.checker.ended(refusal) }
        try log.change(.revoke(CommittedRequests.keys, from: "alice"))
        try log.checker.ended(log.read(by: alice, first, log.index, refusal: .permissionDenied))
    }

    @Test("a watch gets no events that were written after its user lost the right")
    func watches() throws {
        var log = try CommittedRequests()
        func event(_ revision: Int64) -> AccessControl.Call {
            var call = log.read(by: Caller(user: "alice", loginIndex: .max), 0, log.index)
            call.revision = revision
            return call
        }
        let put = PutRequest(key: "b", value: "v").encoded()
        try log.apply(.put, put, by: "root")
        try log.change(.revoke(CommittedRequests.keys, from: "alice"))
        try log.apply(.put, put, by: "root")
        try log.checker.ended(event(2))
        #expect(throws: Violation.self) { try log.checker.ended(event(3)) }
    }

    @Test("an acknowledged change of the members is in the log")
    func membership() throws {
        var checker = MembershipChanges()
        checker.applied(Entry(term: 1, index: 1, type: .confChange, data: ConfChange(type: .removeNode, nodeID: 7).encoded()))
        checker.succeeded(.removal(7))
        try checker.check()
        checker.succeeded(.removal(8))
        #expect(throws: Violation.self) { try checker.check() }
    }
}
