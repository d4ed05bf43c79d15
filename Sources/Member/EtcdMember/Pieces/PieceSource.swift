// The responses that are read one piece at a time. Each piece is read in a new view, so a client that stalls keeps none.

package import EtcdBase
package import EtcdMVCC
package import EtcdMessages
import EtcdWireFormat

/// A part of one message. It has whole fields, and at least one pair or event.
package struct MessagePart: Sendable {
    package let bytes: Bytes
    /// The size of the earlier parts.
    package let offset: Int
    package let messageBytes: Int
    /// In the first part of a range: the message without its pairs, for the logs.
    package var outline: Bytes = Bytes()

    package var isFirst: Bool { offset == 0 }
    package var isLast: Bool { offset + bytes.count == messageBytes }
}

package enum Piece: Sendable {
    /// A whole message, in two halves.
    case message(Bytes, Bytes)
    case part(MessagePart)
}

package enum PieceSource: Sendable {
    /// The messages of `RangeStream`.
    case rangeStream(RangeStreamer, MessageHead)
    /// One message.
    /// - Parameters:
    ///   - head: the fields before `ResponseRest` that are not sent yet.
    ///   - offset: how many bytes were sent.
    case message(head: Bytes, ResponseRest, offset: Int, pieceBytes: Int)
    /// The events for a watcher that has asked for fragments.
    /// - Parameter head: the header and the watcher's ID.
    case fragments(head: Bytes, ResponseRest, fragmentBytes: Int)

    /// - Returns: the next piece, and the source of the later ones, if any.
    func next(on view: StoreView) throws(MVCCError) -> (piece: Piece, rest: PieceSource?) {
        switch self {
        case .rangeStream(var streamer, let head):
            let piece: Piece = Piece(ofStream: try streamer.next(on: view, head: head))
            return (piece, streamer.isFinished ? nil : .rangeStream(streamer, head))
        case .message(let head, let elements, let offset, let pieceBytes):
            let (bytes, rest) = try elements.next(on: view, after: head, bytesMax: pieceBytes)
            let part: MessagePart = MessagePart(bytes: bytes, offset: offset, messageBytes: offset + head.count + elements.bytes)
            return (.part(part), rest.map { .message(head: Bytes(), $0, offset: offset + bytes.count, pieceBytes: pieceBytes) })
        case .fragments(let head, let events, let fragmentBytes):
            let (bytes, rest) = try events.next(on: view, bytesMax: fragmentBytes - head.count - Watcher.fragmentField.count)
            let first: Bytes = rest == nil ? head : Bytes(head.array + Watcher.fragmentField.array)
            return (.message(first, bytes), rest.map { .fragments(head: head, $0, fragmentBytes: fragmentBytes) })
        }
    }
}

extension Piece {
    /// A message of `RangeStream`.
    init(ofStream result: RangeResult) {
        var field: WireWriter = WireWriter()
        field.header(1, length: result.body.count)
        self = .message(field.bytes, result.body)
    }
}

extension ResponseWriter {
    func send(_ piece: Piece) {
        switch piece {
        case .message(let first, let second): send(first, second, Bytes())
        case .part(let part): send(part)
        }
    }
}
