// Tests two members on loopback: messages through streams and posts, and the loss of one member.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@testable import EtcdPeerTransport

@Suite("Streams", .serialized)
struct StreamTests {
    private let loop = TestLoop()

    private static func append(_ index: LogIndex, count: Int = 1, size: Int = 10) -> Message {
        let entries = (1...UInt64(count)).map {
            Entry(term: 3, index: index + $0, data: Bytes([UInt8](repeating: UInt8($0 & 0xFF), count: size)))
        }
        return Message(type: .append, to: 2, from: 1, term: 3, logTerm: 3, index: index, entries: entries, commit: index)
    }

    @Test("messages arrive in order on each stream, and messages that were sent together arrive in few reads")
    func exchange() async throws {
        let (a, b) = try await loop.pair()
        let appends = (0..<100).map { Self.append(UInt64($0)) }
        let heartbeats = (0..<100).map { Message(type: .heartbeat, to: 2, from: 1, term: 3, commit: UInt64($0), context: "ctx") }
        try await loop.run { _ in a.value.transport.send(appends + heartbeats) }
        try await loop.wait(b) { $0.received.count >= 200 }
        try await loop.run { _ in
            let received = b.value.recorder.received
            #expect(received.filter { $0.type == .append } == appends)
            #expect(received.filter { $0.type == .heartbeat } == heartbeats)
            #expect(b.value.recorder.batches.count <= 20, "\(b.value.recorder.batches)")
            #expect(a.value.recorder.unreachable.isEmpty)
            #expect(a.value.transport.activeSince(2) != nil)
            #expect(a.value.transport.activePeers == 1)
            #expect(a.value.transport.counters[2]?.sentBytes ?? 0 > 1000)
            #expect(b.value.transport.counters[1]?.receivedBytes ?? 0 > 1000)
        }
        try await loop.run { _ in b.value.transport.send([Message(type: .appendResponse, to: 1, from: 2, term: 3, index: 100)]) }
        try await loop.wait(a) { $0.received.count == 1 }
        // The message came over a stream. The response to the request for it has told that the peer supports checkpoints.
        try await loop.run { _ in #expect(a.value.transport.peersSupportingCheckpoints == [2]) }
        try await loop.stop(a, b)
    }

    @Test("messages that exceed the connection's buffers wait, and arrive")
    func backpressure() async throws {
        let (a, b) = try await loop.pair()
        let appends = (0..<40).map { Self.append(UInt64($0) * 4, count: 4, size: 250_000) }
        try await loop.run { _ in a.value.transport.send(appends) }
        try await loop.wait(b) { $0.received.count >= 40 }
        try await loop.run { _ in
            #expect(b.value.recorder.received == appends)
            #expect(a.value.recorder.unreachable.isEmpty)
        }
        try await loop.stop(a, b)
    }

    @Test("held appends stay in the network while heartbeats pass")
    func hold() async throws {
        let (a, b) = try await loop.pair { ($0.readTimeout, $0.writeTimeout) = (.hours(1), .hours(1)) }
        let appends = (0..<40).map { Self.append(UInt64($0), size: 250_000) }
        try await loop.run { _ in
            b.value.transport.holdsAppends = true
            a.value.transport.send(appends)
        }
        for count in 1...10 {
            try await loop.run { _ in a.value.transport.send([Message(type: .heartbeat, to: 2, from: 1, term: 3)]) }
            try await loop.wait(b) { $0.received.count { $0.type == .heartbeat } == count }
        }
        try await loop.run { _ in
            #expect(b.value.recorder.received.count == 10)
            b.value.transport.holdsAppends = false
        }
        try await loop.wait(b) { $0.received.count >= 50 }
        try await loop.run { _ in
            #expect(Array(b.value.recorder.received.dropFirst(10)) == appends && a.value.recorder.unreachable.isEmpty)
        }
        try await loop.stop(a, b)
    }

    @Test("a hold ends by itself")
    func endOfHold() async throws {
        // The append fits into the sockets, so no timeout can strike, however long other tests keep the loop busy.
        let (a, b) = try await loop.pair { ($0.readTimeout, $0.writeTimeout) = (.hours(1), .seconds(1)) }
        try await loop.run { _ in
            b.value.transport.holdsAppends = true
            a.value.transport.send([Self.append(0)])
        }
        try await loop.wait(b) { $0.received == [Self.append(0)] }
        try await loop.stop(a, b)
    }

    @Test("messages beyond the queue's limit are dropped and reported")
    func overflow() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in
            // One append fills the connection; the rest must wait for it.
            a.value.transport.send([Self.append(0, count: 4, size: 4_000_000)])
            a.value.transport.send((1...4100).map { Self.append(UInt64($0)) })
            #expect(a.value.recorder.unreachable.count == 4100 - 4096)
            #expect(a.value.recorder.has("dropped internal Raft message since sending buffer is full"))
        }
        try await loop.wait(b) { $0.received.count == 4097 }
        try await loop.stop(a, b)
    }

    @Test("entries beyond the queue's limit in bytes are dropped, and the queue takes more when it has sent them")
    func overflowInBytes() async throws {
        let (a, b) = try await loop.pair()
        let count = try await loop.run { _ in a.value.transport.settings.queueBytesMax / 1_000_000 + 1 }
        let large = Self.append(0, count: 1, size: 1_000_000)
        try await loop.run { _ in
            a.value.transport.send([Self.append(0, count: 4, size: 4_000_000)])
            a.value.transport.send(Array(repeating: large, count: count + 3))
            #expect(a.value.recorder.unreachable.count == 3)
            a.value.transport.send([Message(type: .append, to: 2, from: 1, term: 3)])
            #expect(a.value.recorder.unreachable.count == 3)
        }
        try await loop.wait(b) { $0.received.count == count + 2 }
        try await loop.run { _ in a.value.transport.send([large]) }
        try await loop.wait(b) { $0.received.count == count + 3 }
        try await loop.stop(a, b)
    }

    @Test("a member that restarts is connected again")
    func reconnect() async throws {
        let (a, b) = try await loop.pair()
        let port = try await loop.run { _ in b.value.port }
        try await loop.stop(b)
        try await loop.wait(a) { $0.has("peer became inactive (message send to peer failed)") }
        try await loop.run { _ in
            #expect(a.value.transport.activeSince(2) == nil)
            a.value.transport.send([Message(type: .vote, to: 2, from: 1, term: 9)])
        }
        try await loop.wait(a) { $0.unreachable.contains(2) }
        let again = try await loop.member(2, port: port)
        try await loop.run { _ in
            again.value.transport.addPeer(1, urls: [a.value.url])
            #expect(a.value.transport.counters[2]?.disconnects ?? 0 >= 1)
        }
        try await loop.wait(again) { $0.count("established TCP streaming connection with remote peer") >= 4 }
        try await loop.run { _ in a.value.transport.send([Self.append(1), Self.append(2)]) }
        try await loop.wait(again) { $0.received.count == 2 }
        try await loop.stop(a, again)
    }

    @Test("an idle stream carries heartbeats, which Raft does not receive")
    func heartbeats() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2) { $0.readTimeout = .milliseconds(60) }
        try await loop.run { _ in
            a.value.transport.addPeer(2, urls: [b.value.url])
            b.value.transport.addPeer(1, urls: [a.value.url])
        }
        // Six heartbeats of a message stream are longer than everything that is sent when the streams open.
        let size = UInt64(8 + Message.linkHeartbeat.encodedSize)
        try await loop.until { _ in (a.value.transport.counters[2]?.receivedBytes ?? 0) >= size * 6 }
        try await loop.run { _ in #expect(a.value.recorder.received.isEmpty && b.value.recorder.received.isEmpty) }
        try await loop.stop(a, b)
    }

    @Test("a silent stream is closed")
    func silence() async throws {
        // B sends heartbeats less often than A's read timeout.
        let a = try await loop.member(1) { $0.readTimeout = .milliseconds(100) }
        let b = try await loop.member(2) { $0.readTimeout = .seconds(30) }
        try await loop.run { _ in
            a.value.transport.addPeer(2, urls: [b.value.url])
            b.value.transport.addPeer(1, urls: [a.value.url])
        }
        try await loop.wait(a) { recorder in
            recorder.lines.contains { line in
                line.message == "lost TCP streaming connection with remote peer"
                    && line.fields.contains { if case .text("i/o timeout") = $0.value { $0.key == "error" } else { false } }
            }
        }
        try await loop.stop(a, b)
    }

    @Test("without streams, messages are posted")
    func pipeline() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2)
        try await loop.run { _ in
            // Only A knows the other member. B refuses A's streams, but accepts its posts, and adds A as a remote peer.
            a.value.transport.addPeer(2, urls: [b.value.url])
            a.value.transport.send([Message(type: .vote, to: 2, from: 1, term: 5), Self.append(7)])
        }
        try await loop.wait(b) { $0.received.count == 2 }
        try await loop.wait(b) { $0.has("added new remote peer") }
        try await loop.run { _ in
            #expect(Set(b.value.recorder.received.map(\.type)) == [.vote, .append])
            b.value.transport.send([Message(type: .voteResponse, to: 1, from: 2, term: 5)])
        }
        try await loop.wait(a) { $0.received.map(\.type) == [.voteResponse] }
        try await loop.wait(a) { recorder in
            recorder.lines.contains { line in
                line.fields.contains { if case .text(let text) = $0.value { text.contains("failed to find local node 1") } else { false } }
            }
        }
        try await loop.stop(a, b)
    }

    @Test("an unreachable URL gives way to the next")
    func rotation() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2)
        let dead = try await loop.member(3)
        let deadURL = try await loop.run { _ in dead.value.url }
        try await loop.stop(dead)
        try await loop.run { _ in
            b.value.transport.addPeer(1, urls: [a.value.url])
            a.value.transport.addPeer(2, urls: [deadURL, b.value.url])
        }
        try await loop.wait(a) { $0.count("established TCP streaming connection with remote peer") >= 4 }
        try await loop.stop(a, b)
    }

    @Test("a removed member learns of its removal")
    func removed() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2)
        try await loop.run { _ in
            b.value.recorder.removed = [1]
            a.value.transport.addPeer(2, urls: [b.value.url])
            a.value.transport.send([Message(type: .vote, to: 2, from: 1, term: 5)])
        }
        try await loop.wait(a) { $0.localRemovals > 1 && $0.unreachable == [2] }
        try await loop.run { _ in
            #expect(b.value.recorder.received.isEmpty)
            #expect(b.value.recorder.has("rejected stream from remote peer because it was removed"))
            #expect(b.value.recorder.has("rejected Raft message from removed member"))
        }
        try await loop.stop(a, b)
    }

    /// The sender used to take the refusal for its own removal, and stopped for good.
    @Test("a message to a replaced member is refused by its successor at the same address, and the sender goes on")
    func replaced() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2)
        try await loop.run { _ in
            a.value.transport.addPeer(3, urls: [b.value.url])
            a.value.transport.send([Message(type: .preVote, to: 3, from: 1, term: 5)])
        }
        try await loop.wait(a) { $0.unreachable == [3] }
        try await loop.run { _ in
            #expect(b.value.recorder.received.isEmpty && b.value.recorder.has("rejected Raft message to mismatch member"))
            #expect(a.value.recorder.localRemovals == 0)
        }
        try await loop.stop(a, b)
    }

    @Test("members of another cluster are refused")
    func otherCluster() async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2, cluster: 0x88)
        try await loop.run { _ in
            b.value.transport.addPeer(1, urls: [a.value.url])
            a.value.transport.addPeer(2, urls: [b.value.url])
            a.value.transport.send([Message(type: .vote, to: 2, from: 1, term: 5)])
        }
        try await loop.wait(a) { $0.count("request sent was ignored by remote peer due to cluster ID mismatch") >= 3 }
        try await loop.wait(a) { $0.unreachable == [2] }
        try await loop.run { _ in #expect(b.value.recorder.received.isEmpty) }
        try await loop.stop(a, b)
    }

    @Test("members of incompatible releases are refused", arguments: [true, false])
    func otherVersion(isOld: Bool) async throws {
        let a = try await loop.member(1)
        let b = try await loop.member(2) { settings in
            if isOld { settings.serverVersion = SemanticVersion(2, 9) } else { settings.minimumClusterVersion = SemanticVersion(4, 0) }
        }
        try await loop.run { _ in
            a.value.transport.addPeer(2, urls: [b.value.url])
            b.value.transport.addPeer(1, urls: [a.value.url])
        }
        try await loop.wait(b) { $0.has("request sent was ignored by remote peer due to server version incompatibility") }
        try await loop.run { _ in #expect(a.value.recorder.has("failed version compatibility check")) }
        try await loop.stop(a, b)
    }

    @Test("the streams of a removed peer end, and a changed URL is used")
    func membership() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in
            a.value.transport.removePeer(2)
            #expect(a.value.transport.peerIDs.isEmpty)
            a.value.transport.send([Self.append(1)])
            a.value.transport.removePeer(2)
            #expect(a.value.recorder.has("skipped removing already removed peer"))
        }
        try await loop.wait(b) { $0.has("lost TCP streaming connection with remote peer") }
        try await loop.run { _ in
            #expect(b.value.recorder.received.isEmpty)
            a.value.transport.addPeer(2, urls: ["http://127.0.0.1:1"])
            a.value.transport.updatePeer(2, urls: [b.value.url])
        }
        try await loop.wait(a) { $0.count("established TCP streaming connection with remote peer") >= 8 }
        try await loop.stop(a, b)
    }

    @Test("messages to and from a paused peer are dropped")
    func pause() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in
            a.value.transport.pause(2)
            a.value.transport.send([Self.append(1)])
            a.value.transport.resume(2)
            a.value.transport.send([Self.append(2)])
        }
        try await loop.wait(b) { $0.received.count == 1 }
        try await loop.run { _ in #expect(b.value.recorder.received.first?.index == 2) }
        try await loop.stop(a, b)
    }

    @Test("a refusal is reported once, and only after the streams have ended")
    func refusal() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in a.value.transport.addPeer(3, urls: ["http://127.0.0.1:1"]) }
        try await loop.stop(b)
        try await loop.wait(a) { !$0.refusals.isEmpty }
        let failures = try await loop.run { _ in a.value.recorder.count("peer deactivated again") }
        try await loop.wait(a) { $0.count("peer deactivated again") > failures + 12 }
        try await loop.run { _ in #expect(a.value.recorder.refusals == [2]) }
        try await loop.stop(a)
    }

    @Test("a bound proposal takes a stream that has announced the rule, and is otherwise posted to a path of its own")
    func boundProposals() async throws {
        let (a, b) = try await loop.pair()
        let bound = Message(type: .propose, to: 2, from: 1, entries: [Entry(term: 3, data: "write")])
        try await loop.run { _ in a.value.transport.send([bound]) }
        try await loop.wait(b) { $0.received == [bound] }
        try await loop.run { _ in
            #expect(a.value.transport.peer(2)?.attach(EmbeddedChannel(), .message, request: [:])?.carries(bound) == false)
            a.value.transport.send([bound])
        }
        try await loop.wait(b) { $0.received == [bound, bound] }
        #expect(Pipeline.path(for: bound) == "/raft/bound" && Pipeline.path(for: Message(type: .propose, entries: [Entry()])) == "/raft")
        try await loop.stop(a, b)
    }

    @Test("vitals take only a stream that has asked for them, and are never posted")
    func vitals() async throws {
        let (a, b) = try await loop.pair()
        let vitals = Message(vitals: "well", to: 2, from: 1)
        let posted = Message(type: .propose, to: 2, from: 1, entries: [Entry(term: 3, data: "write")])
        try await loop.run { _ in a.value.transport.send([vitals]) }
        try await loop.wait(b) { $0.received == [vitals] }
        try await loop.run { _ in
            #expect(a.value.transport.peer(2)?.attach(EmbeddedChannel(), .message, request: [:])?.carries(vitals) == false)
            a.value.transport.send([vitals, posted])
        }
        try await loop.wait(b) { $0.received == [vitals, posted] }
        try await loop.stop(a, b)
    }

    @Test("the failure of a request from before a peer became active leaves it active")
    func outdatedFailure() async throws {
        let (a, b) = try await loop.pair()
        try await loop.run { _ in
            let peer = a.value.transport.peer(2)
            peer?.deactivated("write", on: "pipeline", PeerRequestError("503"), begun: .distantPast)
            #expect(a.value.transport.activeSince(2) != nil)
            peer?.deactivated("write", on: "pipeline", PeerRequestError("503"))
            #expect(a.value.transport.activeSince(2) == nil)
        }
        try await loop.stop(a, b)
    }

    @Test("a removed member keeps its streams, and gets no new connection")
    func retired() async throws {
        let (a, b) = try await loop.pair()
        let heartbeat = Message(type: .heartbeat, to: 2, from: 1, term: 3)
        try await loop.run { _ in
            a.value.transport.retirePeer(2)
            a.value.transport.send([heartbeat])
        }
        try await loop.wait(b) { $0.received == [heartbeat] }
        let dials = try await loop.run { _ in a.value.recorder.count("dial stream reader") }
        try await loop.stop(b)
        try await loop.wait(a) { $0.count("lost TCP streaming connection with remote peer") == 4 }
        try await loop.run { _ in a.value.transport.send([heartbeat]) }
        try await loop.wait { $0.scheduleTask(in: .milliseconds(200)) {}.futureResult }
        try await loop.run { _ in #expect(a.value.recorder.count("dial stream reader") == dials && a.value.recorder.unreachable.isEmpty) }
        try await loop.stop(a)
    }
}
