import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import Testing

@testable import EtcdSimulation

@Suite("Checkers")
struct CheckerTests {
    @Test("term, commit index and applied index may decrease only after a restart")
    func monotonicity() throws {
        var checker = Monotonicity()
        try checker.check(1, incarnation: 1, term: 3, commit: 9, applied: 8)
        try checker.check(1, incarnation: 1, term: 3, commit: 9, applied: 9)
        try checker.check(1, incarnation: 2, term: 3, commit: 7, applied: 5)
        #expect(throws: Violation.self) { try checker.check(1, incarnation: 2, term: 2, commit: 7, applied: 5) }
        #expect(throws: Violation.self) { try checker.check(1, incarnation: 2, term: 3, commit: 6, applied: 5) }
        #expect(throws: Violation.self) { try checker.check(1, incarnation: 2, term: 3, commit: 7, applied: 4) }
    }

    @Test("a term has at most one leader")
    func elections() throws {
        var checker = ElectionSafety()
        try checker.leads(1, term: 2)
        try checker.leads(1, term: 2)
        try checker.leads(2, term: 3)
        #expect(throws: Violation.self) { try checker.leads(1, term: 3) }
    }

    @Test("logs may differ only after their last common entry")
    func matching() throws {
        func log(_ terms: [Term], from first: LogIndex = 1, data: Bytes = "x") -> [Entry] {
            terms.enumerated().map { Entry(term: $1, index: first + LogIndex($0), data: data) }
        }
        let checker = LogMatching()
        try checker.compare(log([1, 1, 2]), log([1, 1, 3, 3]), "")
        try checker.compare(log([1, 2], from: 5), log([1, 1], from: 1), "")
        #expect(throws: Violation.self) { try checker.compare(log([1, 1, 3]), log([1, 2, 3]), "") }
        #expect(throws: Violation.self) { try checker.compare(log([1, 1]), log([1, 1], data: "y"), "") }
    }

    @Test("responses must match the reference store, and not be older than earlier ones")
    func linearizability() throws {
        var reference = ReferenceStore()
        func put(_ id: UInt64, _ value: Bytes, at index: LogIndex) throws {
            let request = InternalRaftRequest(header: RequestHeader(id: id), body: .put(PutRequest(key: "k", value: value)))
            _ = try reference.apply(Entry(term: 1, index: index, data: request.encoded()))
        }
        try put(1, "a", at: 1)
        try put(2, "b", at: 2)
        var checker = Linearizability()
        try checker.received(.write(request: 1, isSuccess: true, revision: 2, isThen: nil), requested: 0)
        try checker.received(.read(key: "k", value: "b", revision: 3), requested: checker.floor)
        try checker.check(reference, isFinal: true)
        #expect(throws: Violation.self) { try checker.received(.read(key: "k", value: "a", revision: 2), requested: 3) }
        try checker.received(.read(key: "k", value: "a", revision: 3), requested: 3)
        #expect(throws: Violation.self) { try checker.check(reference, isFinal: true) }
        #expect(throws: Violation.self) { try put(2, "c", at: 3) }
    }

    @Test("a lease lasts as long as promised, apart from clock drift")
    func leases() throws {
        var checker = LeasePromises()
        checker.held(7, seconds: 10, requested: 0)
        #expect(throws: Violation.self) { try checker.expired(7, now: .milliseconds(9000)) }
        checker.held(8, seconds: 10, requested: 0)
        try checker.expired(8, now: .milliseconds(9900))
    }

    @Test("a lock has one owner while the owner's lease holds")
    func locks() throws {
        var checker = MutualExclusion()
        try checker.acquired("lock", 1) { _ in true }
        #expect(throws: Violation.self) { try checker.acquired("lock", 2) { _ in true } }
        try checker.acquired("lock", 2) { $0 == 2 }
        checker.released("lock")
        try checker.acquired("lock", 3) { _ in true }
    }

    /// Key a leads from revision 2 to 7. Key b leaves while it waits, and key c leads from 8 on.
    private var queue: QueueHistory {
        let changes: [(String, Bytes?)] = [("a", "v"), ("b", "v"), ("c", "v"), ("b", nil), ("a", "v"), ("a", "v"), ("a", nil)]
        return QueueHistory(
            zip(Int64(2)..., changes).map { .init(key: Bytes("lock-0/\($1.0)"), value: $1.1, previous: nil, revision: $0) })
    }

    @Test("a winner has the oldest key, and keeps it until its release or the end of its lease")
    func winners() {
        func passes(_ key: String, _ claim: QueuePromises.Claim, released: Int64? = nil, revoked: Set<Int64> = []) -> Bool {
            var checker = QueuePromises()
            checker.received(claim, for: Bytes("lock-0/\(key)"))
            if let released { checker.released(Bytes("lock-0/\(key)"), after: released) }
            return (try? checker.checkWinners(queue, revocations: revoked)) != nil
        }
        #expect(passes("c", .locked(revision: 8)) && !passes("c", .locked(revision: 7)))
        #expect(passes("a", .elected(created: 2), revoked: [8]) && !passes("b", .elected(created: 3), revoked: [5]))
        #expect(passes("a", .elected(created: 2), released: 7) && !passes("a", .elected(created: 2), released: 8))
        #expect(!passes("a", .elected(created: 2)))
        #expect(passes("a", .proclaimed("v", created: 2, revision: 6), released: 7))
        #expect(!passes("c", .proclaimed("v", created: 4, revision: 4)))
    }

    @Test("a key may be left only if a call has won with it, or its member cannot know")
    func abandonedKeys() {
        func passes(slots: [Int], hasWon: Bool = false, incarnation: Int = 1) -> Bool {
            var checker = QueuePromises()
            for slot in slots { checker.called(1, for: "lock-0/c", at: .init(slot: slot, incarnation: 1, replacedAt: 0)) }
            if hasWon { checker.responded(to: 1) }
            let present = Set(slots.map { QueuePromises.Witness(slot: $0, incarnation: incarnation, replacedAt: 0) })
            return (try? checker.checkAbandonedKeys(queue, revocations: [], present: present)) != nil
        }
        #expect(!passes(slots: [0]) && !passes(slots: [0, 0]))
        #expect(passes(slots: [0, 1]) && passes(slots: [0], hasWon: true) && passes(slots: [0], incarnation: 2))
    }

    @Test("an observer sees only leaders, in order, each further value, and the last one")
    func observers() {
        func passes(_ seen: KeyValuePairs<String, Int64>) -> Bool {
            var checker = QueuePromises()
            for (key, revision) in seen {
                checker.observed(KeyValue(key: Bytes("lock-0/\(key)"), modRevision: revision, value: "v"), by: 1)
            }
            return (try? checker.checkObservers(queue, open: [1: "lock-0"])) != nil
        }
        #expect(passes(["a": 6, "a": 7, "c": 4]))
        #expect(!passes(["b": 3, "c": 4]) && !passes(["a": 2, "a": 7, "c": 4]))
        #expect(!passes(["c": 4, "a": 7, "c": 4]) && !passes(["a": 7]) && !passes([:]))
    }

    @Test("a client's request is identified in the log by its number")
    func numbers() {
        let put = ClientNumber.mark(PutRequest(key: "k", value: "v").encoded(), 7)
        let entry = InternalRaftRequest.encode(header: RequestHeader(id: 1), kind: .put, request: put)
        #expect(ClientNumber.find(in: entry) == 7)
        let own = InternalRaftRequest(header: RequestHeader(id: 1), body: .put(PutRequest(key: "k", value: "v")))
        #expect(ClientNumber.find(in: own.encoded()) == nil)
    }
}

@Suite("Checkers of members and watchers")
struct MemberCheckerTests {
    @Test("a new leader has all entries that were committed in earlier terms")
    func completeness() throws {
        var committed = CommittedLog()
        for index in LogIndex(1)...5 { try committed.applied(Entry(term: 2, index: index, data: "x"), by: 1, in: 2) }
        let checker = LeaderCompleteness()
        try checker.elected(1, in: 3, window: (3, 6), committed: committed, term: { _ in 2 })
        #expect(throws: Violation.self) { try checker.elected(1, in: 3, window: (3, 4), committed: committed, term: { _ in 2 }) }
        #expect(throws: Violation.self) { try checker.elected(1, in: 3, window: (3, 6), committed: committed, term: { $0 == 4 ? 3 : 2 }) }
        #expect(throws: Violation.self) { try committed.applied(Entry(term: 3, index: 5, data: "x"), by: 2, in: 3) }
        // A member that wins an old term through a late vote may lack the entries of newer terms.
        try committed.applied(Entry(term: 4, index: 6, data: "y"), by: 1, in: 4)
        try checker.elected(1, in: 3, window: (3, 5), committed: committed, term: { _ in 2 })
        #expect(throws: Violation.self) { try checker.elected(1, in: 5, window: (3, 5), committed: committed, term: { _ in 2 }) }
    }

    @Test("a restarted member still has its term, its vote and its acknowledged entries")
    func durability() throws {
        var checker = Durability()
        checker.sent(Message(type: .voteResponse, to: 2, from: 1, term: 4))
        checker.sent(Message(type: .appendResponse, to: 2, from: 1, term: 4, index: 9))
        try checker.restarted(1, term: 4, vote: 2, lastIndex: 9, problems: [])
        try checker.restarted(1, term: 5, vote: 0, lastIndex: 7, problems: [])
        #expect(throws: Violation.self) { try checker.restarted(1, term: 3, vote: 2, lastIndex: 9, problems: []) }
        #expect(throws: Violation.self) { try checker.restarted(1, term: 4, vote: 3, lastIndex: 9, problems: []) }
        #expect(throws: Violation.self) { try checker.restarted(1, term: 4, vote: 2, lastIndex: 8, problems: []) }
        #expect(throws: Violation.self) { try checker.restarted(1, term: 4, vote: 2, lastIndex: 9, problems: ["page 3"]) }
        checker.sent(Message(type: .vote, to: 2, from: 3, term: 6))
        try checker.restarted(3, term: 6, vote: 3, lastIndex: 0, problems: [])
        #expect(throws: Violation.self) { try checker.restarted(3, term: 5, vote: 0, lastIndex: 0, problems: []) }
    }

    @Test("all members have the same state at an index")
    func equality() throws {
        var checker = StateEquality<String>()
        try checker.check("a", at: 3, 1)
        try checker.check("a", at: 3, 2)
        try checker.check("b", at: 4, 1)
        #expect(throws: Violation.self) { try checker.check("a", at: 4, 2) }
    }

    private func reference() throws -> ReferenceStore {
        var reference = ReferenceStore()
        for (index, value) in ["a", "b", "c"].enumerated() {
            let put = PutRequest(key: "k", value: Bytes(value))
            let request = InternalRaftRequest(header: RequestHeader(id: UInt64(index) + 1), body: .put(put))
            _ = try reference.apply(Entry(term: 1, index: LogIndex(index) + 1, data: request.encoded()))
        }
        return reference
    }

    private func notified(_ value: String, _ revision: Int64) -> WatchCompleteness.ObservedEvent {
        WatchCompleteness.ObservedEvent(key: "k", value: Bytes(value), previous: nil, revision: revision)
    }

    @Test("a watcher gets every event, once and in order")
    func watches() throws {
        let reference = try reference()
        var fresh = WatchCompleteness()
        fresh.began(KeyRange(key: "k"))

        var good = fresh
        try good.notified(0, [notified("a", 2), notified("b", 3)], through: 3)
        try good.check(reference, isFinal: false)
        var unfinished = good
        #expect(throws: Violation.self) { try unfinished.check(reference, isFinal: true) }
        var again = good
        #expect(throws: Violation.self) { try again.notified(0, [notified("b", 3)], through: 3) }
        try good.notified(0, [notified("c", 4)], through: 4)
        try good.check(reference, isFinal: true)

        var missing = fresh
        try missing.notified(0, [notified("b", 3)], through: 3)
        #expect(throws: Violation.self) { try missing.check(reference, isFinal: false) }
        var disordered = fresh
        #expect(throws: Violation.self) { try disordered.notified(0, [notified("b", 3), notified("a", 2)], through: 3) }
        var wrong = fresh
        try wrong.notified(0, [notified("x", 2)], through: 2)
        #expect(throws: Violation.self) { try wrong.check(reference, isFinal: false) }
        var skipping = fresh
        try skipping.skipped(0, to: 3)
        #expect(throws: Violation.self) { try skipping.check(reference, isFinal: true) }
    }
}
