// One position of the replicated log.

package import EtcdBase
package import EtcdWireFormat

/// The type of an entry's data.
package enum EntryType: Int, Sendable, Hashable {
    /// A proposal, or the empty entry with which a new leader begins its term.
    case normal = 0
    /// An encoded `ConfChange`.
    case confChange = 1
    /// An encoded `ConfChangeV2`. An entry without data leaves a joint configuration.
    case confChangeV2 = 2
}

package struct Entry: WireMessage {
    package var term: Term
    package var index: LogIndex
    package var type: EntryType
    /// The content of the entry. After decoding, it is a slice of the input.
    package var data: Bytes

    package init(term: Term = 0, index: LogIndex = 0, type: EntryType = .normal, data: Bytes = Bytes()) {
        self.term = term
        self.index = index
        self.type = type
        self.data = data
    }

    package init(decoding bytes: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: type = try reader.known(field)
            case 2: term = try reader.uint64(field)
            case 3: index = try reader.uint64(field)
            case 4: data = try reader.bytes(field)
            default: try reader.skip(field)
            }
        }
    }

    package var encodedSize: Int {
        var size = 2 + numberFieldSize(term) + numberFieldSize(index)
        if !data.isEmpty { size += lengthDelimitedFieldSize(data.count) }
        return size
    }

    package func encode(into writer: inout WireWriter) {
        writer.explicit(1, UInt64(type.rawValue))
        writer.explicit(2, term)
        writer.explicit(3, index)
        writer.field(4, data)
    }
}

extension Entry {
    /// About what the entry needs in memory.
    package var memoryBytes: Int { data.count + 96 }
}

package func memoryBytes(_ entries: ArraySlice<Entry>) -> Int {
    var bytes = 0
    for position in entries.indices { bytes += entries[position].memoryBytes }
    return bytes
}

/// An entry as it stands in a log, for copying it to another log. Only its position is decoded.
package struct EncodedEntry: Sendable, Equatable {
    package private(set) var term: Term = 0
    package private(set) var index: LogIndex = 0
    package let bytes: Bytes

    package init(decoding bytes: Bytes) throws(WireError) {
        self.bytes = bytes
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 2: term = try reader.uint64(field)
            case 3: index = try reader.uint64(field)
            default: try reader.skip(field)
            }
        }
    }

    package init(_ entry: Entry) {
        (term, index) = (entry.term, entry.index)
        bytes = entry.encoded()
    }
}

extension WireReader {
    /// Reads an enum value. Throws if the value is unknown, because such an entry can be neither applied nor replicated.
    mutating func known<Value: RawRepresentable>(_ field: Field) throws(WireError) -> Value
    where Value.RawValue == Int {
        guard let value = Value(rawValue: try enumeration(field)) else { throw .malformedTag }
        return value
    }
}
