// The client's end of HTTP/2, tested with hand-made frames.

import NIOCore
import Testing

@testable import EtcdGRPCClient

@Suite("Client session")
struct SessionTests {
    @Test(
        "a unary call sends headers and a message, and receives a message and a status, however the bytes are split",
        arguments: [1, 2, 5, 9, 10, 100]
    )
    func unary(cut: Int) throws {
        let peer = try Peer()
        _ = peer.start([7, 8])
        let frames = peer.sent()
        #expect(frames.map(\.kind) == [1, 0] && frames.map(\.flags) == [4, 1] && frames.allSatisfy { $0.stream == 1 })
        #expect(frames[1].payload == framed([7, 8]))
        let events = try peer.receive(
            .head(1),
            .data(1, Array(framed([9, 10, 11]).prefix(3))),
            .data(1, Array(framed([9, 10, 11]).dropFirst(3))),
            .trailers(1),
            cut: cut
        )
        #expect(events == [.received(1, [9, 10, 11]), .ended(1, nil)])
        #expect(peer.session.callCount == 0 && peer.sent().isEmpty)
    }

    @Test("the only message of a stream leaves the client's side open until the response has arrived")
    func staysOpen() throws {
        let peer = try Peer()
        var request = CallRequest(path: "/service/Method", message: [7])
        request.staysOpen = true
        peer.session.start(Call(number: 1, request: request, receiver: nil), timeout: nil)
        #expect(peer.sent().map(\.flags) == [4, 0])
        #expect(try peer.receive(.head(1), .data(1, framed([8]))) == [.received(1, [8])])
        #expect(peer.sent() == [.data(1, [], ends: true)])
        #expect(try peer.receive(.trailers(1)) == [.ended(1, nil)])
    }

    @Test("the server reads the right head of each call, whatever calls came before and however small its table is")
    func heads() throws {
        let peer = try Peer()
        var decoder = HeaderDecoder()
        var rng = SeededGenerator(state: 7)
        for number in 1...500 {
            if number.isMultiple(of: 100) { try peer.receive(.settings([(1, UInt32([4096, 200, 0].randomElement(using: &rng)!))])) }
            _ = peer.sent()
            var request = CallRequest(path: "/service/\(Int.random(in: 0..<3, using: &rng))", message: [])
            // A token changes now and then, and evicts other fields from the table.
            request.metadata = [("token", String(repeating: "t", count: Int.random(in: 1...2, using: &rng) * 20 + number / 50))]
            peer.session.start(Call(number: number, request: request, receiver: nil), timeout: .seconds(1))
            var fields: [String: String] = [:]
            let block = try #require(peer.sent().first).payload
            try block.withUnsafeBytes { buffer in try decoder.decode(buffer) { fields[$0.name] = $0.value } }
            #expect(fields[":path"] == request.path && fields["token"] == request.metadata[0].1 && fields.count == 9)
        }
    }

    @Test("errors come from trailers, from responses that have only trailers, and from servers that don't speak gRPC")
    func errors() throws {
        func failure(_ frames: Frame...) throws -> CallFailure? {
            let peer = try Peer()
            _ = peer.start()
            let events = try peer.receive(frames.flatMap(\.bytes))
            guard case .ended(1, let failure)? = events.last else { return nil }
            return failure
        }
        #expect(
            try failure(.head(1), .trailers(1, 5, "no%20lease%25%")) == CallFailure(.notFound, "no lease%%", .server)
        )
        let alone = [
            (":status", "200"), ("content-type", "application/grpc"), ("grpc-status", "14"),
            ("grpc-message", "etcdserver: no leader"),
        ]
        #expect(
            try failure(.headers(1, alone, ends: true)) == CallFailure(.unavailable, "etcdserver: no leader", .server)
        )
        #expect(try failure(.head(1), .headers(1, [], ends: true)) == CallFailure(.unknown, "", .server))
        #expect(try failure(.head(1), .trailers(1, 99)) == CallFailure(.unknown, "", .server))
        let page = try failure(.headers(1, [(":status", "404"), ("content-type", "text/plain")]))
        #expect(page?.code == .unimplemented)
        #expect(
            page?.message
                == "unexpected HTTP status code received from server: 404 (Not Found); transport: received unexpected content-type \"text/plain\""
        )
        #expect(try failure(.headers(1, [(":status", "503")]))?.code == .unavailable)
        #expect(
            try failure(.head(1), .data(1, [], ends: true))?.message
                == "server closed the stream without sending trailers"
        )
        #expect(try failure(.head(1), .data(1, [0, 0, 0, 0, 9, 1]), .trailers(1))?.message == "unexpected EOF")
        #expect(try failure(.headers(1, [(":status", "103")]), .head(1), .trailers(1, 3))?.code == .invalidArgument)
    }

    @Test("a message above the limit ends its call, but not the connection")
    func messageLimit() throws {
        let peer = try Peer()
        _ = peer.start(responseBytesMax: 10)
        _ = peer.sent()
        #expect(
            try peer.receive(.head(1), .data(1, [0, 0, 0, 0, 11])) == [
                .ended(
                    1,
                    CallFailure(.resourceExhausted, "grpc: received message larger than max (11 vs. 10)", .server)
                )
            ]
        )
        #expect(peer.sent() == [.reset(1, 8)])
        #expect(try peer.receive(.data(1, [1, 2, 3])).isEmpty, "a little may still come")
        _ = peer.start()
        #expect(try peer.receive(.head(3), .data(3, framed([1])), .trailers(3)) == [.received(3, [1]), .ended(3, nil)])
    }

    @Test("every PING gets a response, and resets of finished calls have no effect")
    func harmlessFrames() throws {
        let peer = try Peer()
        for number in 0..<2000 {
            let stream = UInt32(number * 2 + 1)
            _ = peer.start()
            _ = peer.sent()
            #expect(
                try peer.receive(
                    .ping(UInt8(number & 0xff)),
                    .head(stream),
                    .data(stream, framed([])),
                    .trailers(stream),
                    .reset(stream, 0)
                )
                    == [.received(stream, []), .ended(stream, nil)]
            )
            #expect(peer.sent() == [.ping(UInt8(number & 0xff), flags: 1)])
        }
        try peer.receive(.ping(1, flags: 1))
        #expect(peer.session.pingsAcknowledged == 1 && peer.sent().isEmpty)
    }

    @Test("the error of a reset call says whether the server may have processed the call")
    func resets() throws {
        let peer = try Peer()
        for _ in 0..<3 { _ = peer.start() }
        let events = try peer.receive(.reset(1, 7), .reset(3, 8), .reset(5, 2))
        func text(_ code: String) -> String { "stream terminated by RST_STREAM with error code: \(code)" }
        #expect(
            events == [
                .ended(1, CallFailure(.unavailable, text("REFUSED_STREAM"), .unprocessed)),
                .ended(3, CallFailure(.cancelled, text("CANCEL"), .interrupted)),
                .ended(5, CallFailure(.internalError, text("INTERNAL_ERROR"), .interrupted)),
            ]
        )
    }

    @Test("after GOAWAY, calls that the server has not begun may be repeated, others finish, and new ones are refused")
    func goAway() throws {
        let peer = try Peer()
        for _ in 0..<3 { _ = peer.start() }
        // A server first announces the end, and then names the last call that it handles.
        #expect(try peer.receive(.goAway(0x7fff_ffff)).isEmpty)
        #expect(!peer.session.canStart && peer.session.isClosing && peer.session.callCount == 3)
        let unprocessed = CallFailure(.unavailable, "the connection is closing", .unprocessed)
        #expect(try peer.receive(.goAway(1)) == [.ended(3, unprocessed), .ended(5, unprocessed)])
        #expect(try peer.receive(.head(1), .data(1, framed([4])), .trailers(1)) == [.received(1, [4]), .ended(1, nil)])
        #expect(peer.session.callCount == 0)

        let idle = try Peer()
        #expect(try idle.receive(.goAway(0)).isEmpty && !idle.session.canStart)
        let early = try Peer(settings: nil)
        #expect(!early.session.canStart)
        #expect(throws: ProtocolViolation.self) { try early.receive(.goAway(0)) }
    }

    @Test("the client keeps the server's limit of simultaneous calls")
    func streamLimit() throws {
        let peer = try Peer(settings: [(3, 1)])
        _ = peer.start()
        #expect(!peer.session.canStart)
        try peer.receive(.head(1), .trailers(1, 1))
        #expect(peer.session.canStart)
        try peer.receive(.settings([(3, 0)]))
        #expect(!peer.session.canStart)
    }

    @Test("calls end with their connection")
    func close() throws {
        let peer = try Peer()
        for _ in 0..<2 { _ = peer.start() }
        peer.session.close(.connectionLost)
        #expect(peer.takeEvents() == [.ended(1, .connectionLost), .ended(3, .connectionLost)])
    }

    // MARK: Flow-control windows

    @Test("data beyond the server's windows is sent later, and the streams take turns")
    func sendWindows() throws {
        // The window has 10 bytes for each stream, and 65535 for the connection.
        let peer = try Peer(settings: [(4, 10)])
        let first = peer.start(Array(0..<20))
        let second = peer.start(Array(0..<5))
        func data() -> [Frame] { peer.sent().filter { $0.kind == 0 } }
        let (one, two) = (framed(Array(0..<20)), framed(Array(0..<5)))
        #expect(data() == [.data(1, Array(one[..<10])), .data(3, two, ends: true)])
        #expect(first.sendWindow == 0 && second.isSendingDone)
        try peer.receive(.window(1, 4))
        #expect(data() == [.data(1, Array(one[10..<14]))])
        // A new setting also applies to open streams.
        try peer.receive(.settings([(4, 11)]))
        #expect(data() == [.data(1, Array(one[14..<15]))])
        // A smaller window can also become negative.
        try peer.receive(.settings([(4, 0)]))
        try peer.receive(.window(1, 11))
        #expect(data().isEmpty && first.sendWindow == 0)
        try peer.receive(.window(1, 100))
        #expect(data() == [.data(1, Array(one[15...]), ends: true)])
    }

    @Test("a cancelled call is released even if the server never takes its message")
    func releaseOfUnsentCall() throws {
        let peer = try Peer(settings: [(4, 0)])
        weak var cancelled: Call?
        do {
            let call = peer.start([1, 2, 3])
            cancelled = call
            peer.session.cancel(call)
        }
        let isReleased = cancelled == nil
        #expect(isReleased)
    }

    @Test("the window of the connection is shared fairly")
    func connectionWindow() throws {
        let peer = try Peer(settings: [(4, 1 << 20)])
        for _ in 0..<3 { _ = peer.start([UInt8](repeating: 1, count: 60_000)) }
        let before = peer.sent().filter { $0.kind == 0 }
        #expect(before.reduce(0) { $0 + $1.payload.count } == 65_535)
        try peer.receive(.window(0, 200_000))
        let after = peer.sent().filter { $0.kind == 0 }
        #expect(
            after.map(\.stream).prefix(6) == [5, 3, 5, 3, 5, 3] || after.map(\.stream).prefix(6) == [3, 5, 3, 5, 3, 5]
        )
        #expect((before + after).reduce(0) { $0 + $1.payload.count } == 3 * 60_005)
        #expect(Set((before + after).filter { $0.flags == 1 }.map(\.stream)) == [1, 3, 5])
        #expect((before + after).allSatisfy { $0.payload.count <= 16 << 10 })
    }

    @Test("a stream is drained when its messages are written")
    func drained() throws {
        let peer = try Peer(settings: [(4, 10)])
        let call = peer.start(nil)
        peer.session.send([1], on: call, ends: false)
        #expect(peer.takeEvents() == [.drained(1)])
        peer.session.send([1, 2, 3], on: call, ends: false)
        peer.session.finishSending(call)
        #expect(peer.takeEvents().isEmpty)
        _ = peer.sent()
        #expect(try peer.receive(.window(1, 10)) == [.drained(1)])
        #expect(peer.sent().last?.flags == 1)
        peer.session.send([9], on: call, ends: false)
        #expect(peer.sent().isEmpty, "the client's side has ended")
    }

    @Test("a server may fill the reader's window, and gets more when the application takes messages")
    func readerHoldsBack() throws {
        let peer = try Peer()
        let call = peer.start(nil)
        _ = peer.sent()
        let message = [UInt8](repeating: 7, count: 16_000)
        try peer.receive(.head(1))
        var (sent, allowed) = (0, ClientSession.streamWindow)
        while allowed - sent >= message.count + 5 {
            try peer.receive(.data(1, framed(message)))
            sent += message.count + 5
            allowed += peer.sent().filter { $0.kind == 8 && $0.stream == 1 }.reduce(0) { $0 + Int($1.number) }
        }
        #expect(sent <= ClientSession.streamWindow)
        peer.session.take(message.count, of: call)
        #expect(peer.sent().isEmpty, "not for every message")
        peer.session.take(40 * message.count, of: call)
        let windows = peer.sent()
        #expect(windows.map(\.stream) == [1] && windows.allSatisfy { $0.number >= 1 << 19 })
    }

    @Test("a message larger than the window arrives", arguments: [true, false])
    func largeMessage(isStream: Bool) throws {
        let peer = try Peer()
        _ = peer.start(isStream ? nil : [])
        _ = peer.sent()
        let message = (0..<3 << 20).map { UInt8($0 % 251) }
        let bytes = framed(message)
        try peer.receive(.head(1))
        var (start, streamWindow, connectionWindow) = (0, ClientSession.streamWindow, ClientSession.connectionWindow)
        var events: [SessionEvent] = []
        while start < bytes.count {
            let end = start + min(16 << 10, bytes.count - start, streamWindow, connectionWindow)
            try #require(end > start, "the server is stuck")
            events += try peer.receive(.data(1, Array(bytes[start..<end])))
            (streamWindow, connectionWindow) = (streamWindow - (end - start), connectionWindow - (end - start))
            start = end
            for frame in peer.sent() where frame.kind == 8 {
                if frame.stream == 0 {
                    connectionWindow += Int(frame.number)
                } else {
                    streamWindow += Int(frame.number)
                }
            }
        }
        #expect(events == [.received(1, message)])
    }

    // MARK: Protocol violations

    @Test(
        "violations end the connection",
        arguments: [
            Frame.data(2, [1]), .data(9, [1]), .headers(9, [("a", "b")]),
            Frame(kind: 5, flags: 4, stream: 1, payload: [0, 0, 0, 2]),
            Frame(kind: 9, stream: 1), Frame(kind: 6, payload: [1, 2, 3]), Frame(kind: 3, stream: 1, payload: [1]),
            Frame(kind: 4, payload: [1]), .settings([(5, 1)]), .settings([(4, 0x8000_0000)]), .window(0, 0),
            .window(0, 0x7fff_ffff),
            Frame(kind: 1, flags: 4, stream: 1, payload: [0xff]), Frame(kind: 0, flags: 8, stream: 1, payload: [4, 0]),
            Frame(kind: 0, stream: 1, payload: [UInt8](repeating: 0, count: (16 << 10) + 1)),
        ]
    )
    func violations(frame: Frame) throws {
        let peer = try Peer()
        _ = peer.start()
        #expect(throws: ProtocolViolation.self) { try peer.receive(frame) }
    }

    @Test("padding, priorities, continued header blocks and unknown frames are read")
    func rareFrames() throws {
        let peer = try Peer()
        _ = peer.start()
        let head = Frame.head(1).payload
        let events = try peer.receive(
            Frame(kind: 99, payload: [1, 2]),
            Frame(kind: 2, stream: 1, payload: [0, 0, 0, 0, 1]),
            Frame(kind: 1, flags: 0x28, stream: 1, payload: [2, 0, 0, 0, 0, 9] + head[..<7] + [0, 0]),
            Frame(kind: 9, stream: 1, payload: Array(head[7..<9])),
            Frame(kind: 9, flags: 4, stream: 1, payload: Array(head[9...])),
            Frame(kind: 0, flags: 8, stream: 1, payload: [3] + framed([5]) + [0, 0, 0]),
            .trailers(1)
        )
        #expect(events == [.received(1, [5]), .ended(1, nil)])
    }

    @Test(
        "random frames never cause a crash, and lead to the same events however the bytes are split",
        arguments: 0..<300 as Range<UInt64>
    )
    func randomFrames(seed: UInt64) throws {
        var random = SeededGenerator(state: seed)
        func bytes(_ limit: Int) -> [UInt8] {
            (0..<Int.random(in: 0...limit, using: &random)).map { _ in UInt8.random(in: 0...255, using: &random) }
        }
        var input: [UInt8] = []
        for _ in 0..<40 {
            let stream = UInt32.random(in: 0...9, using: &random) | 1
            switch Int.random(in: 0..<12, using: &random) {
            case 0, 1: input += Frame.head(stream).bytes
            case 2, 3, 4: input += Frame.data(stream, framed(bytes(30)), ends: false).bytes
            case 5: input += Frame.data(stream, bytes(30)).bytes
            case 6: input += Frame.trailers(stream, Int.random(in: 0...17, using: &random)).bytes
            case 7: input += Frame.reset(stream, UInt32.random(in: 0...14, using: &random)).bytes
            case 8: input += Frame.ping(1, flags: UInt8.random(in: 0...1, using: &random)).bytes
            case 9: input += Frame.window(stream & ~1, UInt32.random(in: 0...100, using: &random)).bytes
            case 10:
                input +=
                    Frame.settings([
                        (UInt8.random(in: 1...6, using: &random), UInt32.random(in: 0...70_000, using: &random))
                    ]).bytes
            default:
                input +=
                    Frame(
                        kind: UInt8.random(in: 0...10, using: &random),
                        flags: bytes(1).first ?? 0,
                        stream: stream,
                        payload: bytes(20)
                    ).bytes
            }
        }
        if Bool.random(using: &random) { input += bytes(200) }
        func run(cut: Int) throws -> ([SessionEvent], [Frame]) {
            let peer = try Peer()
            for number in 0..<4 {
                let call = peer.start(number % 2 == 0 ? [1] : nil)
                if number == 1 { peer.session.send([1], on: call, ends: false) }
            }
            var events: [SessionEvent] = []
            do { events = try peer.receive(input, cut: cut) } catch { events = peer.takeEvents() }
            return (events, peer.sent())
        }
        let whole = try run(cut: .max)
        let pieces = try run(cut: Int.random(in: 1...20, using: &random))
        #expect(whole.0 == pieces.0 && whole.1 == pieces.1)
    }
}
