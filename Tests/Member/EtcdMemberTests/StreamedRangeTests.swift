import EtcdBase
import EtcdMember
import EtcdMessages
import Testing

/// A client could fill the memory with streams that it did not read.
@Suite("Memory of streamed ranges")
struct StreamedRangeTests {
    /// A store with four megabytes, and with room for eight megabytes of unread responses.
    private func host() throws -> HostedMember {
        let host = try HostedMember(readMemoryBudget: 8 << 20)
        for key in 0..<20 {
            let put = PutRequest(key: Bytes("k\(10 + key)"), value: Bytes([UInt8](repeating: 1, count: 200_000)))
            _ = try host.response(to: .put, put.encoded())
        }
        host.responses = []
        return host
    }

    private func hasEnded(_ id: CallID, _ host: HostedMember) -> Bool {
        host.responses.contains { response in
            switch response {
            case .success(id, _), .end(id, nil): true
            default: false
            }
        }
    }

    @Test("the unread part of a stream counts until the stream ends or its client has left", arguments: [true, false])
    func paused(isRead: Bool) throws {
        let (host, client) = (try host(), Reader())
        host.services?.call(.rangeStream, RangeRequest(key: "k", rangeEnd: "l").encoded(), CallMetadata(), client)
        try host.run([])
        #expect(client.isOpen && client.queuedBytes > 1 << 20 && client.countedBytes >= client.queuedBytes)
        if isRead { client.read(host) } else { client.leave(host) }
        try host.run([])
        #expect(!client.isOpen && client.countedBytes == 0)
    }

    @Test("finished streams that the client has not read delay further streams, but no small requests")
    func finished() throws {
        let host = try host()
        // A sorted stream has only one part.
        let request = RangeRequest(key: "k", rangeEnd: "l", sortTarget: .mod).encoded()
        let connection: ConnectionID = 1 << 40
        let streams = (0..<3).map { _ in host.call(.rangeStream, request, connection: connection) }
        try host.run([.clients(loop: 0, streams.map(\.event))])
        #expect(streams.allSatisfy { hasEnded($0.id, host) })
        let next = host.call(.rangeStream, request, connection: connection)
        let small = host.call(.range, RangeRequest(key: "k10").encoded(), connection: connection)
        let smallStreams = [RangeRequest(key: "x", rangeEnd: "y"), RangeRequest(key: "k", rangeEnd: "l", limit: 2)].map {
            host.call(.rangeStream, $0.encoded(), connection: connection)
        }
        try host.run([.clients(loop: 0, [next.event, small.event] + smallStreams.map(\.event))])
        #expect(!hasEnded(next.id, host) && hasEnded(small.id, host) && smallStreams.allSatisfy { hasEnded($0.id, host) })
        try host.run([.clients(loop: 0, streams.prefix(2).map { .closed($0.id) })])
        #expect(hasEnded(next.id, host))
    }

    /// A client may read its streams one after the other.
    @Test("a stream does not wait until the client has read others")
    func sequence() throws {
        let host = try host()
        let request = RangeRequest(key: "k", rangeEnd: "l").encoded()
        let streams = (0..<8).map { _ in host.call(.rangeStream, request, connection: 1 << 40) }
        try host.run([.clients(loop: 0, streams.map(\.event))])
        #expect(!streams.contains { hasEnded($0.id, host) })
        for (id, _) in streams {
            for _ in 0..<4 where !hasEnded(id, host) {
                var bytes = 0
                for case .parts(id, let head, let body, _) in host.responses { bytes += head.count + body.count }
                try host.run([.clients(loop: 0, [.bytesRead(id, total: bytes)])])
            }
            #expect(hasEnded(id, host))
            try host.run([.clients(loop: 0, [.closed(id)])])
        }
    }
}

/// A client that reads its stream only when the test tells it to.
private final class Reader: ResponseWriter {
    private(set) var isOpen = true
    private(set) var queuedBytes = 0
    /// What the member counts for running large reads of this client.
    private(set) var countedBytes = 0

    func send(_ message: Bytes) { queuedBytes += message.count }
    func finish(_ error: EtcdError?) { isOpen = false }
    func recordLargeRead(_ change: Int) { countedBytes += change }

    func read(_ host: HostedMember) {
        queuedBytes = 0
        host.services?.becameWritable(self)
    }

    func leave(_ host: HostedMember) {
        isOpen = false
        host.services?.clientLeft(self)
    }
}
