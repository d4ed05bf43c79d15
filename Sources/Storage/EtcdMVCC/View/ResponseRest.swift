// The pairs or events of a response that is too large to be built whole. They were measured and verified, and are read again in pieces.

package import EtcdBase
import EtcdMessages
import EtcdWireFormat

package final class ResponseRest: Sendable {
    enum Cursor {
        case pairs(PairCursor)
        case events(EventCursor)
    }

    private let cursor: Cursor
    private let elementBytes: Int
    /// The fields after the last element.
    package let tail: Bytes

    /// - Parameter elementBytes: with their tags and lengths.
    init(_ cursor: Cursor, elementBytes: Int, tail: Bytes = Bytes()) {
        (self.cursor, self.elementBytes, self.tail) = (cursor, elementBytes, tail)
    }

    package var bytes: Int { elementBytes + tail.count }

    /// A compaction beyond this revision must not remove anything until the last piece is read.
    package var revision: Int64 {
        switch cursor {
        case .pairs(let pairs): pairs.revision
        case .events(let events): events.oldestRevision
        }
    }

    /// Reads the next piece, which has whole elements, and at least one. The view may be compacted beyond `revision`.
    /// - Parameters:
    ///   - head: what the piece begins with.
    ///   - bytesMax: the size of the elements. Several events stay below it, and pairs exceed it by one.
    /// - Returns: the piece, and what is left after it.
    package func next(
        on view: StoreView, after head: Bytes = Bytes(), bytesMax: Int
    ) throws(MVCCError) -> (piece: Bytes, rest: ResponseRest?) {
        let wanted: Int = min(bytesMax, elementBytes)
        var writer: WireWriter = WireWriter(capacity: head.count + wanted + wanted / 8 + tail.count)
        writer.append(head)
        let later: Cursor
        switch cursor {
        case .pairs(var pairs):
            var cost: ReadCost = ReadCost()
            var output: PairOutput = PairOutput(into: exchange(&writer, with: WireWriter()), bytesMax: wanted - 1)
            try pairs.read(view, into: &output, &cost)
            writer = output.finish()
            later = .pairs(pairs)
        case .events(var events):
            try events.read(view, into: &writer, bytesMax: bytesMax)
            later = .events(events)
        }
        let left: Int = elementBytes - (writer.count - head.count)
        // The client has been told the size.
        guard left >= 0, left < elementBytes else { throw .corruptRow(Revision(main: revision)) }
        if left == 0 { writer.append(tail) }
        return (writer.bytes, left == 0 ? nil : ResponseRest(later, elementBytes: left, tail: tail))
    }
}
