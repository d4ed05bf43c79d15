import EtcdAdmission
import EtcdHTTP2
import NIOCore
import Testing

@Suite("Bursts of large requests")
struct LargeRequestsTests {
    private static let message = RawClient.message([UInt8](repeating: 1, count: 100_000))

    /// Five requests have filled their windows. There is memory for two.
    private func burst() throws -> RawClient {
        var sizes = PoolSizes()
        sizes.requests = 400_000
        let client = try RawClient(memory: ConnectionMemory(sizes))
        (client.application.isResponding, client.application.responseBytes) = (false, 1)
        for stream in [1, 3, 5, 7, 9] as [UInt32] {
            client.call(stream)
            send(0..<65_535, of: stream, client)
        }
        return client
    }

    private func send(_ part: Range<Int>, of stream: UInt32, _ client: RawClient) {
        for start in stride(from: part.lowerBound, to: part.upperBound, by: 16_000) {
            let end = min(start + 16_000, part.upperBound)
            client.data(stream, Array(Self.message[start..<end]), ends: end == Self.message.count)
        }
    }

    private func opened(_ client: RawClient) -> Set<UInt32> { Set(client.frames.filter { $0.type == 8 && $0.stream > 0 }.map(\.stream)) }

    @Test("a window opens when an earlier call has ended, and small requests pass meanwhile")
    func turns() throws {
        let client = try burst()
        client.call(11)
        client.data(11, RawClient.message([2]))
        #expect(opened(client) == [1, 3] && client.application.messages == [[2]])
        send(65_535..<Self.message.count, of: 1, client)
        #expect(opened(client) == [1, 3] && client.application.messages.count == 2)
        client.send(RawClient.frame(3, 0, 5, [0, 0, 0, 8]))
        client.application.streams[0].finish(status: 0)
        client.runDeferredWork()
        #expect(opened(client) == [1, 3, 7])
    }

    @Test("a client that stalls loses its turn after a second, and a call without a response after ten")
    func lapse() throws {
        let client = try burst()
        for stream in [1, 3] as [UInt32] { send(65_535..<Self.message.count, of: stream, client) }
        for _ in 1...9 { client.advanceTime(by: .seconds(1)) }
        #expect(opened(client) == [1, 3])
        client.advanceTime(by: .seconds(1))
        #expect(opened(client) == [1, 3, 5, 7])
        client.advanceTime(by: .seconds(1))
        #expect(opened(client) == [1, 3, 5, 7, 9])
    }
}
