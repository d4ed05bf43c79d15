import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Locks and elections")
struct KeyQueueTests {
    private static let locks = KeyRange(key: "l/", end: "l0")

    /// A request for a lock or election.
    private func request(_ lease: LeaseID = 0, name: Bytes = "l") -> Bytes {
        var writer = WireWriter()
        writer.field(1, name)
        writer.field(2, lease)
        return writer.bytes
    }

    /// Enables authentication.
    /// - Returns: the metadata of a user who may read and write `locks` by the role "r".
    private func enableAuthentication(_ host: HostedMember) throws -> CallMetadata {
        try host.enableAuthentication(granting: Permission(kind: .readWrite, range: Self.locks)).user
    }

    private func revokePermission(_ host: HostedMember) throws {
        let state = try #require(host.state)
        _ = try state.replica.apply.state.auth.revoke(Self.locks, from: "r")
    }

    /// They used to come as streams of one message. The JSON gateway never ended these, and a large one counted as unread forever.
    @Test("unary calls of locks and elections get a response that also ends the call")
    func unaryResponses() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        #expect(try host.response(to: .lock, request(7)) != nil)
        #expect(try host.response(to: .unlock, request(name: "l/7")) != nil)
        #expect(try host.response(to: .electionCampaign, request(7, name: "e")) != nil)
        #expect(try host.response(to: .electionLeader, request(name: "e")) != nil)
        #expect(!host.responses.contains { if case .message = $0 { true } else { false } })
    }

    /// Its key used to stay in the queue. The lock then passed to a client that no longer waited for it, and nobody else got it.
    @Test("a call that fails while it waits for a lock leaves the queue, and ends its watch")
    func failure() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, PutRequest(key: "l/holder").encoded())
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        let (caller, client) = (try enableAuthentication(host), RecordingClient())
        host.services?.call(.lock, request(7), caller, client)
        try host.run([])
        #expect(client.isOpen && host.watches?.counts.streams == 1 && host.state?.view.contains("l/7") == true)
        try revokePermission(host)
        try host.run([.tick(connections: [:])])
        #expect(client.error?.message == EtcdError.lostWatcher.message)
        #expect(host.watches?.counts.streams == 0 && host.state?.view.contains("l/7") == false)
    }

    /// A member on which another client owns the queue "l", and the lease 7 exists.
    private func hostWithOwner() throws -> HostedMember {
        let host = try HostedMember()
        _ = try host.response(to: .put, PutRequest(key: "l/holder").encoded())
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        return host
    }

    private func call(_ rpc: RPC, _ host: HostedMember) -> RecordingClient {
        let client = RecordingClient()
        host.services?.call(rpc, request(7), CallMetadata(), client)
        return client
    }

    /// The first call used to delete the key after the second had found it. Two candidates were then elected at the same time.
    @Test("a key stays until the last call with its lease is cancelled", arguments: [RPC.lock, .electionCampaign], [false, true])
    func repeatedCall(rpc: RPC, isWaiting: Bool) throws {
        let host = try hostWithOwner()
        let (first, second) = (call(rpc, host), call(rpc, host))
        if isWaiting { try host.run([]) }
        first.leave(host)
        try host.run([])
        #expect(second.isOpen && host.state?.view.contains("l/7") == true)
        second.leave(host)
        try host.run([])
        #expect(host.state?.view.contains("l/7") == false)
    }

    @Test("the deletion for a cancelled call spares the key of the next one", arguments: [RPC.lock, .electionCampaign])
    func callAfterDeletion(rpc: RPC) throws {
        let host = try hostWithOwner()
        let first = call(rpc, host)
        try host.run([])
        first.leave(host)
        let second = call(rpc, host)
        try host.run([])
        #expect(second.isOpen && host.state?.view.contains("l/7") == true)
    }

    @Test("a key with which a call has won stays, although an earlier call was cancelled", arguments: [RPC.lock, .electionCampaign])
    func wonAfterCancellation(rpc: RPC) throws {
        let host = try hostWithOwner()
        let (first, second) = (call(rpc, host), call(rpc, host))
        first.leave(host)
        try host.run([])
        _ = try host.response(to: .deleteRange, DeleteRangeRequest(key: "l/holder").encoded())
        try host.run([.tick(connections: [:])])
        #expect(second.messages.count == 1 && host.state?.view.contains("l/7") == true)
    }

    /// A cancelled call can arrive after the next one of its client, if they have different connections.
    @Test("a leader keeps its key if another campaign with its lease is cancelled", arguments: ["", "other value"] as [Bytes])
    func lateCampaign(value: Bytes) throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        _ = try host.response(to: .electionCampaign, request(7))
        var late = WireWriter()
        late.append(request(7))
        late.field(3, value)
        let client = RecordingClient()
        host.services?.call(.electionCampaign, late.bytes, CallMetadata(), client)
        client.leave(host)
        try host.run([])
        try host.run([.tick(connections: [:])])
        #expect(host.state?.view.contains("l/7") == true)
        #expect(try host.response(to: .electionCampaign, late.bytes) != nil)
    }

    @Test("a waiting call does not get the lock with a key that was put again behind others")
    func keyPutAgain() throws {
        let host = try hostWithOwner()
        let waiting = call(.lock, host)
        try host.run([])
        _ = try host.response(to: .unlock, request(name: "l/7"))
        for key in ["l/next", "l/7"] as [Bytes] { _ = try host.response(to: .put, PutRequest(key: key).encoded()) }
        _ = try host.response(to: .unlock, request(name: "l/holder"))
        try host.run([])
        #expect(waiting.error?.message == EtcdError.mutexSessionExpired.message)
    }

    /// Does what a call with the lease 7 does on another member.
    private func putElsewhere(_ host: HostedMember) throws {
        _ = try host.response(to: .put, PutRequest(key: "l/7", lease: 7).encoded())
    }

    @Test("a cancelled call spares a key that its repetition on another member has put", arguments: [RPC.lock, .electionCampaign])
    func repeatedElsewhere(rpc: RPC) throws {
        let host = try hostWithOwner()
        let first = call(rpc, host)
        try host.run([])
        try putElsewhere(host)
        first.leave(host)
        try host.run([.tick(connections: [:])])
        #expect(host.state?.view.contains("l/7") == true)
    }

    @Test(
        "a cancelled repetition deletes the key only if no earlier call can have won or has overtaken it",
        arguments: [RPC.lock, .electionCampaign], ["waiting", "oldest", "late"])
    func cancelledRepetition(rpc: RPC, state: String) throws {
        let host = try hostWithOwner()
        try putElsewhere(host)
        let client = call(rpc, host)
        if state != "late" { try host.run([]) }
        if state == "oldest" { host.services?.proposeInternally(.deleteRange(DeleteRangeRequest(key: "l/holder"))) }
        client.leave(host)
        try host.run([])
        try host.run([.tick(connections: [:])])
        #expect(host.state?.view.contains("l/7") == (state != "waiting"))
    }

    @Test("a call that ends before its key is put leaves no key", arguments: [RPC.lock, .electionCampaign], [false, true])
    func endedEarly(rpc: RPC, timesOut: Bool) throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        host.isLogPaused = true
        let client = call(rpc, host)
        try host.run([])
        if timesOut {
            host.time += 8_000_000_000
            host.services?.expire(now: Instant(nanoseconds: host.time))
        } else {
            client.leave(host)
        }
        #expect(!client.isOpen)
        host.isLogPaused = false
        try host.run([])
        #expect(host.state?.view.latestRevision == 3 && host.state?.view.contains("l/7") == false)
    }

    @Test("a candidate whose lease has ended is not elected")
    func campaignWithoutKey() throws {
        let host = try hostWithOwner()
        let client = call(.electionCampaign, host)
        try host.run([])
        _ = try host.response(to: .leaseRevoke, LeaseRevokeRequest(id: 7).encoded())
        _ = try host.response(to: .unlock, request(name: "l/holder"))
        try host.run([])
        #expect(client.messages.isEmpty && client.error?.message == EtcdError.electionNotLeader.message)
    }

    @Test("a lock does not pass to a key whose calls were all cancelled")
    func allCancelled() throws {
        let host = try hostWithOwner()
        call(.lock, host).leave(host)
        host.services?.call(.deleteRange, DeleteRangeRequest(key: "l/holder").encoded(), CallMetadata(), RecordingClient())
        call(.lock, host).leave(host)
        try host.run([])
        try host.run([.tick(connections: [:])])
        #expect(host.state?.view.contains("l/7") == false)
    }

    /// All calls for locks and elections used to share the memory of one caller.
    @Test("forbidden calls with long names do not get the calls of other clients refused for lack of memory")
    func forbiddenCalls() throws {
        let host = try HostedMember()
        let caller = try enableAuthentication(host)
        try revokePermission(host)
        let (other, last) = (RecordingClient(address: "10.0.0.2"), RecordingClient(address: "10.0.0.1"))
        // The memory that is left is always less than the next call needs.
        for power in (0...20).reversed() {
            let name = Bytes([UInt8](repeating: 97, count: 1 << power))
            for _ in 0..<2 { host.services?.call(.lock, request(7, name: name), caller, RecordingClient(address: "10.0.0.1")) }
        }
        host.services?.call(.lock, request(7), caller, last)
        host.services?.call(.lock, request(7), caller, other)
        try host.run([])
        #expect(last.error?.message == EtcdError.requestTooManyRequests.message)
        #expect(other.error?.message == EtcdError.permissionDenied.message)
    }

    /// The member used to check the token after each wait.
    @Test("calls that wait for a lock or a new leader survive the end of their token")
    func expiredToken() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, PutRequest(key: "l/holder").encoded())
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        let (caller, locking, observing) = (try enableAuthentication(host), RecordingClient(), RecordingClient())
        host.services?.call(.lock, request(7), caller, locking)
        host.services?.call(.electionObserve, request(), caller, observing)
        try host.run([])
        #expect(locking.messages.isEmpty && observing.messages.count == 1)
        host.state?.replica.apply.state.tokens.removeAll()
        try host.run([.propose(.deleteRange(DeleteRangeRequest(key: "l/holder")))])
        try host.run([])
        #expect(locking.messages.count == 1 && locking.error == nil)
        #expect(observing.messages.count == 2 && observing.isOpen)
    }

    /// The member used to make the call wait like any other. When its client left, the lock was lost.
    @Test("a call with the lease that holds the lock does not wait")
    func holder() throws {
        let host = try HostedMember()
        let (holder, other, again) = (RecordingClient(), RecordingClient(), RecordingClient())
        for (lease, client) in [(7, holder), (8, other), (7, again)] as [(LeaseID, RecordingClient)] {
            _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: lease).encoded())
            host.services?.call(.lock, request(lease), CallMetadata(), client)
            // The second call of the holder leaves before it has its response.
            if client === again { client.leave(host) }
            try host.run([])
        }
        #expect(holder.messages.count == 1 && host.state?.view.contains("l/7") == true)
        #expect(other.isOpen && other.messages.isEmpty)
    }

    @Test("a member that has stopped is freed although a client has observed an election")
    func freed() throws {
        weak var state: MemberState?
        do {
            let host = try HostedMember()
            state = host.state
            try host.run([.clients(loop: 0, [host.call(.electionObserve, request()).event])])
            _ = host.stop()
        }
        #expect(state == nil)
    }

    /// The key used to lose its lease. It then stayed when the leader failed, and nobody else was elected.
    @Test("a leader's key keeps its lease if the leader does not name it")
    func proclaimWithoutLease() throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        _ = try host.response(to: .put, PutRequest(key: "l/7", value: "a", lease: 7).encoded())
        var (leader, request) = (WireWriter(), WireWriter())
        leader.field(1, Bytes("l"))
        leader.field(2, Bytes("l/7"))
        leader.field(3, Int64(2))
        request.explicit(1, leader.bytes)
        // A repeated message is merged with the first one, as everywhere in protobuf.
        request.explicit(1, Bytes())
        request.field(2, Bytes("b"))
        _ = try host.response(to: .electionProclaim, request.bytes)
        let state = try #require(host.state)
        let pair = try KeyValue(decoding: try #require(try state.view.pair("l/7")))
        #expect(pair.value == "b" && pair.lease == 7 && state.lessor.lease(of: "l/7") == 7)
    }

    /// The value used to be stored under the empty key, which nobody can read or delete.
    @Test("a leader's key must not be empty", arguments: [RPC.electionProclaim, .electionResign])
    func emptyKey(rpc: RPC) throws {
        let host = try HostedMember()
        _ = try host.response(to: .leaseGrant, LeaseGrantRequest(ttl: 60, id: 7).encoded())
        var (leader, request) = (WireWriter(), WireWriter())
        leader.field(4, LeaseID(7))
        request.explicit(1, leader.bytes)
        request.field(2, Bytes("v"))
        let client = RecordingClient()
        host.services?.call(rpc, request.bytes, CallMetadata(), client)
        try host.run([])
        #expect(client.error?.message == EtcdError.emptyKey.message)
        #expect(host.state?.view.latestRevision == 1)
    }

    @Test("a caller needs the permission at the time of the read, even if this member learns only then that it was revoked")
    func revokedPermission() throws {
        let host = try HostedMember()
        _ = try host.response(to: .put, PutRequest(key: "l/leader", value: "v").encoded())
        let (caller, client) = (try enableAuthentication(host), RecordingClient())
        host.services?.call(.electionLeader, request(), caller, client)
        try revokePermission(host)
        try host.run([])
        #expect(client.messages.isEmpty && client.error?.message == EtcdError.permissionDenied.message)
    }
}
