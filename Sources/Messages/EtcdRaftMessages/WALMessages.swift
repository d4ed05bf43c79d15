// The messages in the records of the write-ahead log. Entries and hard states are Raft's own messages.

package import EtcdBase
package import EtcdWireFormat

/// The type of a record in the log.
package enum WALRecordType: Int64, Sendable, Hashable {
    case metadata = 1
    case entry
    case state
    case crc
    case snapshot
}

/// The position of a snapshot from which the log can be read.
package struct WALSnapshot: WireMessage {
    package var index: LogIndex
    package var term: Term
    /// The members at this position. Nil in logs from before 3.5, and in the first snapshot record of a log.
    package var confState: ConfState?

    package init(index: LogIndex = 0, term: Term = 0, confState: ConfState? = nil) {
        self.index = index
        self.term = term
        self.confState = confState
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: index = try reader.uint64(field)
            case 2: term = try reader.uint64(field)
            case 3: confState = try ConfState(decoding: try reader.bytes(field))
            default: try reader.skip(field)
            }
        }
    }

    package var encodedSize: Int {
        let size = numberFieldSize(index) + numberFieldSize(term)
        guard let confState else { return size }
        return size + lengthDelimitedFieldSize(confState.encodedSize)
    }

    package func encode(into writer: inout WireWriter) {
        writer.explicit(1, index)
        writer.explicit(2, term)
        if let confState { writer.message(3, confState) }
    }
}
