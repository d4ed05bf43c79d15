import EtcdHTTP2
import EtcdMember
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Reports of what clients have read")
struct StreamFlowTests {
    private final class Buffer: ResponseBuffer {
        var queuedBytes = 0
        private var callbacks: [(bytesMax: Int, body: () -> Void)] = []

        func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) { callbacks.append((bytesMax, body)) }

        func read(_ bytes: Int) {
            queuedBytes -= bytes
            let due = callbacks.filter { queuedBytes <= $0.bytesMax }
            callbacks.removeAll { queuedBytes <= $0.bytesMax }
            for callback in due { callback.body() }
        }
    }

    /// The last bytes used to stay unreported, so that the member could not tell a client that had read everything from one that had
    /// not.
    @Test("small amounts are reported together, and the last bytes, too")
    func reports() {
        let loop = EmbeddedEventLoop()
        var totals: [Int] = []
        let calls = CallDispatcher(loop, RequestLimits(), ConnectionMemory().handed) { events in
            for case .bytesRead(_, let total) in events { totals.append(total) }
        }
        let buffer = Buffer()
        let flow = StreamFlow(calls, 1, buffer)
        func send(_ bytes: Int) {
            buffer.queuedBytes += bytes
            flow.sent(bytes)
        }
        for _ in 0..<20 {
            send(1000)
            buffer.read(1000)
        }
        send(300_000)
        buffer.read(100_000)
        buffer.read(199_000)
        buffer.read(1000)
        loop.run()
        #expect(totals == [9000, 18_000, 120_000, 320_000])
    }
}
