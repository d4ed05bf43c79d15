import EtcdAuth
import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdStateMachine
import Testing

@testable import EtcdReplica

/// A client may have millions of watches. They used to be ended or checked all at once, which delayed Raft.
@Suite("Ending and checking many watches")
struct WatcherSweepTests {
    private static let count = 10_000
    private static let keys = KeyRange(key: "k", end: "l")

    /// Creates watches of the key "k" on one stream, and forgets the responses.
    private func watch(_ host: HostedMember, _ metadata: CallMetadata = CallMetadata(), from revision: Int64 = 0) -> RecordingClient {
        let client = RecordingClient()
        for _ in 0..<Self.count { host.watches?.received(.create(WatchCreateRequest(key: "k", startRevision: revision)), metadata, client) }
        client.messages = []
        return client
    }

    @Test("the watches of an ended stream are removed in several iterations, and get no events meanwhile")
    func endedStream() throws {
        let host = try HostedMember()
        let (leaving, staying) = (watch(host), watch(host))
        host.endsWithMore = true
        leaving.leave(host)
        #expect(host.hasMore)
        #expect(host.watches?.counts.watchers == Self.count && host.watches?.counts.slow == 0)
        host.endsWithMore = false
        #expect(try host.response(to: .put, PutRequest(key: "k").encoded()) != nil)
        #expect(leaving.messages.isEmpty && staying.messages.count == Self.count)
    }

    /// Its watches used to stay for ever.
    @Test("a stream that the member ends because of an invalid request has no watches any more")
    func invalidRequest() throws {
        let host = try HostedMember()
        let (id, event) = host.call(.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded())
        try host.run([.clients(loop: 0, [event])])
        #expect(host.watches?.counts.watchers == 1)
        try host.run([.clients(loop: 0, [.request(id, CheckedRequest(.watch, [0xff]))])])
        #expect(host.watches?.counts.streams == 0 && host.watches?.counts.watchers == 0)
    }

    @Test("watches that read the history get no events while their permission is not checked")
    func lostPermissionInHistory() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, PutRequest(key: "k").encoded())
        let (user, _) = try host.enableAuthentication(granting: Permission(kind: .read, range: Self.keys))
        // Their scans run on another thread, and have no result yet.
        host.watches?.shortHistoryRevisions = 0
        host.areJobsPaused = true
        let client = watch(host, user, from: 1)
        try host.run([.tick(connections: [:])])
        _ = try host.state?.replica.apply.state.auth.revoke(Self.keys, from: "r")
        host.areJobsPaused = false
        try host.run([])
        let responses = try client.messages.map { try WatchResponse(decoding: $0) }
        #expect(responses.count == Self.count && responses.allSatisfy { $0.canceled && $0.events.isEmpty })
    }

    @Test("watches without permission are cancelled in several iterations, and get no events meanwhile", arguments: [false, true])
    func lostPermission(hasEvent: Bool) throws {
        let host = try HostedMember()
        let (user, root) = try host.enableAuthentication(granting: Permission(kind: .read, range: Self.keys))
        let client = watch(host, user)
        try host.run([.tick(connections: [:])])
        _ = try host.state?.replica.apply.state.auth.revoke(Self.keys, from: "r")
        host.endsWithMore = true
        try host.run([.tick(connections: [:])])
        #expect((1..<Self.count / 2).contains(client.messages.count))
        if hasEvent { host.services?.call(.put, PutRequest(key: "k").encoded(), root, RecordingClient()) }
        host.endsWithMore = false
        try host.run([])
        #expect(host.state?.view.contains("k") == hasEvent)
        let responses = try client.messages.map { try WatchResponse(decoding: $0) }
        #expect(responses.count == Self.count && responses.allSatisfy { $0.canceled && $0.events.isEmpty })
    }
}
