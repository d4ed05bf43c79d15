import Testing

@testable import EtcdHTTP2

@Suite("Received bytes of a request")
struct RequestBufferTests {
    private var buffer = RequestBuffer()

    private mutating func append(_ bytes: [UInt8]) {
        bytes.withUnsafeBytes { buffer.append(messagePart: $0) }
    }

    @Test("a message's announced size reserves at most twice as much memory as has arrived")
    mutating func capacity() {
        append([0, 0x7f, 0xff, 0xff, 0xff])
        #expect(buffer.bytes.capacity < 100)
        append([UInt8](repeating: 7, count: 1000))
        #expect(buffer.bytes.count == 1005 && (2000..<4000).contains(buffer.bytes.capacity))
    }

    @Test("delivered messages leave the buffer, and the rest stays")
    mutating func rest() {
        append([1, 2, 3, 4, 5])
        let taken = buffer.take()
        #expect(taken == [1, 2, 3, 4, 5] && buffer.bytes.isEmpty)
        buffer.putBack(taken, used: 0)
        #expect(buffer.bytes == taken)
        buffer.putBack(buffer.take(), used: 3)
        #expect(buffer.bytes == [4, 5])
    }

    @Test("a body has exactly the length that the client has announced")
    mutating func length() {
        #expect(buffer.isComplete(length: nil) && !buffer.isComplete(length: 10))
        let isAllowed = [buffer.receive(6, ofLength: 10), buffer.receive(4, ofLength: 10)]
        #expect(isAllowed == [true, true] && buffer.isComplete(length: 10))
        let isMoreAllowed = buffer.receive(1, ofLength: 10)
        #expect(!isMoreAllowed)
    }

    @Test("the connection counts the buffered bytes, and the stream itself while its request is pending, until the stream ends")
    mutating func counts() {
        append([1, 2, 3])
        let changes = [
            buffer.countChange(isPending: false), buffer.countChange(isPending: false), buffer.countChange(isPending: true),
            buffer.discard(), buffer.discard(),
        ]
        #expect(changes == [3, 0, ServerStream.ownBytes, -3 - ServerStream.ownBytes, 0])
    }

    @Test("a large head counts until the stream closes")
    mutating func head() {
        buffer.keepHead(bytes: ServerStream.ownBytes)
        #expect(buffer.countChange(isPending: false) == 0)
        buffer.keepHead(bytes: 100 + ServerStream.ownBytes)
        append([1, 2, 3])
        let changes = [buffer.countChange(isPending: false), buffer.discard(), buffer.close(), buffer.close()]
        #expect(changes == [103, -3, -100, 0])
    }

    @Test("a large message counts as large from its first byte")
    mutating func largeMessage() {
        append([0, 0, 1, 0, 0, 7])
        #expect(buffer.countChange(isPending: false, isGRPC: true) == 6)
        _ = buffer.discard()
        append([0, 0, 1, 0, 1, 7])
        #expect(buffer.countChange(isPending: false, isGRPC: true) == 65_537)
    }
}
