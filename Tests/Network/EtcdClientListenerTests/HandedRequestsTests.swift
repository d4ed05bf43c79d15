import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Requests on their way to the member")
struct HandedRequestsTests {
    private final class Responder: CallResponder {
        var errors: [EtcdError?] = []

        func handled(requests: Int) {}
        func send(_ message: Bytes) {}
        func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {}
        func send(_ part: MessagePart) {}
        func succeed(_ message: Bytes) {}
        func finish(_ error: EtcdError?) { errors.append(error) }
        func refuse(retryAfter: Duration) {}
    }

    @Test("while the member takes none, large ones are refused first, and small ones never")
    func stalledMember() {
        let loop = EmbeddedEventLoop()
        var sizes = PoolSizes()
        (sizes.requests, sizes.incompleteRequests) = (1_000_000, 0)
        var events: [ClientEvent] = []
        let responder = Responder()
        let calls = CallDispatcher(loop, RequestLimits(), ConnectionMemory(sizes).handed) { events += $0 }
        func passed(bytes: Int) -> Int {
            let before = events.count
            let put = PutRequest(key: "k", value: Bytes([UInt8](repeating: 1, count: bytes))).encoded()
            for _ in 0..<20 { _ = calls.begin(.put, put, CallMetadata(), connection: 1, trace: nil, responder) }
            loop.run()
            return events[before...].count { if case .call = $0 { true } else { false } }
        }
        #expect([passed(bytes: 100_000), passed(bytes: 50_000), passed(bytes: 1000)] == [5, 10, 20])
        #expect(responder.errors == Array(repeating: .requestTooManyRequests, count: 25))
        for case .handed(let bytes) in events { calls.receive([.taken(bytes: bytes)]) }
        #expect(passed(bytes: 100_000) == 5)
    }

    @Test("a large later request ends its stream, and the member counts the refusal for the stream's connection")
    func laterRequest() {
        let loop = EmbeddedEventLoop()
        var sizes = PoolSizes()
        (sizes.requests, sizes.incompleteRequests) = (1_000_000, 0)
        var events: [ClientEvent] = []
        let responder = Responder()
        let calls = CallDispatcher(loop, RequestLimits(), ConnectionMemory(sizes).handed) { events += $0 }
        let id = calls.begin(.watch, Bytes(), CallMetadata(), connection: 7, trace: nil, responder)
        for _ in 0..<6 { calls.request(id, .watch, Bytes([UInt8](repeating: 1, count: 100_000)), connection: 7) }
        loop.run()
        #expect(responder.errors == [.requestTooManyRequests])
        #expect(events.count { if case .refused(7) = $0 { true } else { false } } == 1)
    }
}
