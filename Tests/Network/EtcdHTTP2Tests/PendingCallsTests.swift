import EtcdAdmission
import NIOCore
import Testing

@testable import EtcdHTTP2

/// Clients without a password could fill the memory with calls that send nothing but their heads.
@Suite("Memory of calls without messages")
struct PendingCallsTests {
    private static let streams = stride(from: UInt32(1), to: 201, by: 2)

    /// A connection that may keep only 64 KB, because other clients have used up the memory for unfinished requests.
    private func client() throws -> RawClient {
        let all = ConnectionMemory()
        var others = all.requests.account()
        others.record(640 << 20)
        let client = try RawClient(memory: all)
        client.application.isResponding = false
        return client
    }

    @Test("calls without a message are limited, and others are not", arguments: [false, true])
    func calls(hasMessage: Bool) throws {
        let client = try client()
        for stream in Self.streams {
            client.call(stream)
            if hasMessage { client.data(stream, RawClient.message([1]), ends: false) }
        }
        #expect(client.meter.counts[.incompleteRequests].refusals == 100 - client.handler.openStreams)
        if hasMessage {
            #expect(client.handler.openStreams == 100)
        } else {
            #expect((50...64).contains(client.handler.openStreams) && client.fields(199)["grpc-status"] == "8")
        }
    }

    @Test("a client with many watches is not refused, although their heads differ")
    func watches() throws {
        let client = try client()
        for stream in stride(from: UInt32(1), to: 601, by: 2) {
            client.call(stream, fields: [("token", String(stream) + String(repeating: "x", count: 100))])
            client.data(stream, RawClient.message([1]), ends: false)
        }
        #expect(client.handler.openStreams == 300 && client.application.ends.isEmpty)
    }

    @Test("bodies that arrive in pieces are not limited after their first piece")
    func pieces() throws {
        let client = try client()
        client.application.wantsPieces = true
        let block: [UInt8] = [0x83, 0x86] + RawClient.literal(":path", "/v3/watch") + RawClient.literal(":authority", "a")
        for stream in Self.streams {
            client.send(RawClient.frame(1, 4, stream, block))
            client.data(stream, [1], ends: false)
        }
        #expect(client.handler.openStreams == 100 && client.application.ends.isEmpty)
    }

    @Test("large heads count until their streams close")
    func heads() throws {
        let client = try client()
        for stream in Self.streams {
            let value = String(repeating: "x", count: 100) + String(stream)
            client.call(stream, fields: (0..<20).map { ("field\($0)", value) })
            if client.application.ends.isEmpty { client.data(stream, RawClient.message([1]), ends: false) }
        }
        #expect((20...40).contains(client.handler.openStreams))
        for stream in client.application.streams { stream.finish(status: 0) }
        client.advanceTime(by: .seconds(1))
        let ends = client.application.ends.count
        client.call(201)
        #expect(client.handler.openStreams == 1 && client.application.ends.count == ends)
    }
}
