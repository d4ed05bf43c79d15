import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import Testing

@testable import EtcdMember

@Suite("Responses in pieces")
struct PiecesTests {
    private static let list = RangeRequest(key: "k", rangeEnd: "l").encoded()
    private let host: HostedMember

    /// 40 keys with 8 MB, at revision 41.
    init() throws {
        host = try HostedMember(readMemoryBudget: 8 << 20)
        for key in 10..<50 {
            let value = Bytes([UInt8](repeating: UInt8(key), count: 200_000))
            _ = try host.response(to: .put, PutRequest(key: Bytes("k\(key)"), value: value).encoded())
        }
    }

    private func begin(_ rpc: RPC, _ request: Bytes) throws -> CallID {
        let (id, event) = host.call(rpc, request)
        try host.run([.clients(loop: 0, [event])])
        return id
    }

    /// What a call has received. The last message may be incomplete.
    private func messages(_ call: CallID) -> [[UInt8]] {
        var messages: [[UInt8]] = []
        for response in host.responses {
            switch response {
            case .message(call, let message), .success(call, let message): messages.append(message.array)
            case .parts(call, let first, let second, let third): messages.append(first.array + second.array + third.array)
            case .part(call, let part) where part.isFirst: messages.append(part.bytes.array)
            case .part(call, let part): messages[messages.count - 1] += part.bytes.array
            default: break
            }
        }
        return messages
    }

    private func sentBytes(_ call: CallID) -> Int { messages(call).reduce(0) { $0 + $1.count } }

    private func readAll(_ call: CallID) throws -> [[UInt8]] {
        var before = -1
        while before != sentBytes(call) {
            before = sentBytes(call)
            try host.run([.clients(loop: 0, [.bytesRead(call, total: before)])])
        }
        return messages(call)
    }

    private func ends(_ call: CallID) -> [GRPCStatusCode] {
        host.responses.compactMap { if case .end(call, let error) = $0 { error?.code ?? .ok } else { nil } }
    }

    /// The response to a client that takes only whole messages.
    private func whole(_ request: Bytes) throws -> [[UInt8]] {
        let client = RecordingClient()
        host.services?.call(.range, request, CallMetadata(), client)
        try host.run([])
        return client.messages.map(\.array)
    }

    private func deleteAll() throws { _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded()) }

    private func compactAll() throws {
        _ = try host.response(to: .put, PutRequest(key: "other").encoded())
        _ = try host.response(to: .compact, CompactionRequest(revision: try #require(host.state?.latestRevision)).encoded())
        try goOnCompacting()
    }

    private func goOnCompacting(after seconds: UInt64 = 0) throws {
        host.time += seconds * 1_000_000_000
        try host.run([.tick(connections: [:])])
        for _ in 0..<10 { try host.run([.compactionSlice]) }
    }

    private var isCompacting: Bool { host.state?.replica.isCompacting == true }

    @Test("a list waits for its client without a view, and a compaction waits for the list")
    func listBesideACompaction() throws {
        let expected = try whole(Self.list)
        let call = try begin(.range, Self.list)
        #expect((1..<3 << 20).contains(sentBytes(call)))
        try deleteAll()
        try compactAll()
        #expect(isCompacting && ends(call).isEmpty)
        #expect(ends(try begin(.range, RangeRequest(key: "k", rangeEnd: "l", revision: 41).encoded())) == [.outOfRange])
        #expect(try readAll(call) == expected && ends(call) == [.ok])
        try goOnCompacting()
        #expect(!isCompacting)
        try host.run([.clients(loop: 0, [.closed(call)])])
        #expect(host.services?.admission.memory.responses.bytes == 0)
    }

    @Test("a compaction also waits for a list that is still being measured")
    func measuring() throws {
        let expected = try whole(Self.list)
        host.areJobsPaused = true
        let call = try begin(.range, Self.list)
        try deleteAll()
        try compactAll()
        #expect(host.state?.replica.stateMachine.store.isCompactingIndex == true)
        host.areJobsPaused = false
        #expect(try readAll(call) == expected)
    }

    @Test("a compaction waits a minute for a client, and not at all for one that has left", arguments: [false, true])
    func stalled(hasLeft: Bool) throws {
        let call = try begin(.range, Self.list)
        try goOnCompacting(after: 100)
        try compactAll()
        try goOnCompacting(after: 59)
        #expect(isCompacting && ends(call).isEmpty)
        if hasLeft { try host.run([.clients(loop: 0, [.closed(call)])]) }
        try goOnCompacting(after: hasLeft ? 0 : 1)
        #expect(!isCompacting && ends(call) == (hasLeft ? [] : [.unavailable]))
    }

    @Test("a later list does not make a compaction wait for ever")
    func laterList() throws {
        let first = try begin(.range, Self.list)
        _ = try host.response(to: .put, PutRequest(key: "k10").encoded())
        try compactAll()
        _ = try begin(.range, Self.list)
        try compactAll()
        _ = try readAll(first)
        try goOnCompacting()
        #expect(host.state?.replica.stateMachine.store.compactedRows == 1 && isCompacting)
    }

    @Test("a new store ends the responses that have begun")
    func newStore() throws {
        let call = try begin(.range, Self.list)
        host.services?.storeReplaced()
        try host.run([])
        #expect(ends(call) == [.unavailable])
    }

    @Test("a large revision is the same as if it were built whole, and nothing comes between its pieces", arguments: [false, true])
    func largeRevision(inFragments: Bool) throws {
        let create = WatchRequest.create(WatchCreateRequest(key: "k", rangeEnd: "l", prevKV: true, fragment: inFragments))
        let (call, reference) = (try begin(.watch, create.encoded()), RecordingClient())
        host.watches?.received(create, CallMetadata(), reference)
        try deleteAll()
        #expect((1 << 20..<3 << 20).contains(sentBytes(call)))
        let other = WatchRequest.create(WatchCreateRequest(key: "other"))
        try host.run([.clients(loop: 0, [.request(call, CheckedRequest(.watch, other.encoded()))])])
        host.watches?.received(other, CallMetadata(), reference)
        try compactAll()
        #expect(isCompacting)
        #expect(try readAll(call) == reference.messages.map(\.array))
        #expect(reference.messages.count == (inFragments ? 9 : 4))
        try goOnCompacting()
        #expect(!isCompacting)
    }

    @Test("streams that are not read share the memory for the pieces of a revision")
    func manyWatchers() throws {
        let create = WatchRequest.create(WatchCreateRequest(key: "k", rangeEnd: "l", prevKV: true)).encoded()
        let calls = try (0..<40).map { _ in try begin(.watch, create) }
        try deleteAll()
        #expect(calls.reduce(0) { $0 + sentBytes($1) } < 14 << 20)
        try host.run([.clients(loop: 0, calls.dropLast().map { .closed($0) })])
        #expect(try WatchResponse(decoding: Bytes(try readAll(calls[39])[1])).events.count == 40)
    }

    @Test("a list counts as unread for its connection, first with its large piece and then with the small ones")
    func unread() throws {
        let call = try begin(.range, Self.list)
        let memory = try #require(host.services?.admission.memory)
        #expect(memory.unreadBytes == sentBytes(call))
        try host.run([.clients(loop: 0, [.bytesRead(call, total: sentBytes(call))])])
        #expect(memory.unreadBytes == Limits.streamUnreadBytes + Limits.pieceBytes)
    }
}
