import EtcdBase
import EtcdHTTP2
import EtcdMessages
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Turns of requests over HTTP/1")
struct HTTP1TurnsTests {
    private final class Observer: CallObserver {
        var requests = 0
        func observes(_ rpc: RPC) -> Bool { true }
        func finished(_ call: FinishedCall) {}
        func received(_ request: StreamRequest) { requests += 1 }
    }

    @Test("a request is handled at once, but waits for other clients while the event loop is busy")
    func busy() throws {
        let body = #"{"create_request":{"key":"YQ=="}}"#
        let request = "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: \(body.utf8.count)\r\n\r\n" + body
        for isBusy in [false, true] {
            let connection = try TestConnection()
            let observer = Observer()
            connection.listener.observers.add(observer)
            if isBusy { connection.listener.turns.charge(.milliseconds(1)) }
            try connection.channel.writeInbound(ByteBuffer(string: request))
            #expect(observer.requests == (isBusy ? 0 : 1))
            connection.channel.embeddedEventLoop.run()
            #expect(observer.requests == 1)
            _ = try? connection.channel.finish()
        }
    }
}
