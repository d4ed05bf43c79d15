// Writes header blocks (HPACK, RFC 7541). Strings are not compressed: a field is sent as text once, then by its index.

import NIOCore

struct HeaderEncoder {
    private var table = HeaderTable()
    /// The number that each field got when it was inserted into the table. Fields that the table has evicted are removed from here
    /// only when there are many.
    private var numbers: [HeaderField: Int] = [:]
    /// The server's smallest and latest limit for the table since the last header block, which the next one must both announce
    /// (RFC 7541, section 4.2); nil if the limit has not changed.
    private var newLimits: (smallest: Int, latest: Int)?
    /// Counts the changes of the table. As long as the table does not change, equal fields are encoded as equal bytes.
    private var tableChanges = 0
    /// The last encoded head of each method.
    private var heads: [String: Head] = [:]

    private struct Head {
        let metadata: [(String, String)]
        let tableChanges: Int
        let bytes: [UInt8]
    }

    /// The largest encoded head that is kept in `heads`, in bytes. Most heads are smaller, because a field that is in the table
    /// takes only a byte or two.
    private static let headBytesMax = 256

    /// Limits the table to the size that the server allows.
    mutating func limitTable(to bytes: Int) {
        let bytesMax = min(bytes, HeaderTable.defaultBytesMax)
        if bytesMax != table.bytesMax || newLimits != nil { newLimits = (min(bytesMax, newLimits?.smallest ?? bytesMax), bytesMax) }
    }

    /// Must be called before the first field of each block.
    mutating func beginBlock(_ block: inout ByteBuffer) {
        guard let (smallest, latest) = newLimits else { return }
        newLimits = nil
        tableChanges += 1
        for bytesMax in smallest < latest ? [smallest, latest] : [latest] {
            table.resize(to: bytesMax)
            Self.write(bytesMax, prefixBits: 5, pattern: 0x20, to: &block)
        }
    }

    /// Writes the head of a request, apart from fields that differ from call to call. If the metadata is the same as in the
    /// method's last call, the bytes of that call's head are reused.
    /// - Parameter writeFields: writes the fields. They must depend on nothing but the path and the metadata.
    mutating func writeHead(
        _ path: String,
        _ metadata: [(String, String)],
        to block: inout ByteBuffer,
        _ writeFields: (inout HeaderEncoder, inout ByteBuffer) -> Void
    ) {
        if let head = heads[path], head.tableChanges == tableChanges, head.metadata.elementsEqual(metadata, by: ==) {
            block.writeBytes(head.bytes)
            return
        }
        let (start, changes) = (block.writerIndex, tableChanges)
        writeFields(&self, &block)
        let length = block.writerIndex - start
        guard tableChanges == changes, length <= Self.headBytesMax, let bytes = block.getBytes(at: start, length: length)
        else { return }
        heads[path] = Head(metadata: metadata, tableChanges: changes, bytes: bytes)
    }

    /// Writes a field of the static table.
    static func writeKnown(_ index: UInt8, to block: inout ByteBuffer) { block.writeInteger(0x80 | index) }

    /// Writes a field that later blocks will probably repeat.
    mutating func write(_ name: String, _ value: String, to block: inout ByteBuffer) {
        let field = HeaderField(name: name, value: value)
        if let number = numbers[field], let index = table.index(ofInserted: number) {
            return Self.write(index, prefixBits: 7, pattern: 0x80, to: &block)
        }
        // A field that takes much of the table would evict the others.
        let isKept = field.tableBytes * 4 <= table.bytesMax
        Self.writeLiteral(name, value, pattern: isKept ? 0x40 : 0, to: &block)
        guard isKept else { return }
        if numbers.count > 256 { numbers = numbers.filter { table.index(ofInserted: $0.value) != nil } }
        numbers[field] = table.inserted
        table.insert(field)
        tableChanges += 1
    }

    /// Writes a field that differs from call to call.
    static func writeOnce(_ name: String, _ value: String, to block: inout ByteBuffer) {
        writeLiteral(name, value, pattern: 0, to: &block)
    }

    private static func writeLiteral(_ name: String, _ value: String, pattern: UInt8, to block: inout ByteBuffer) {
        block.writeInteger(pattern)
        write(name.utf8.count, prefixBits: 7, pattern: 0, to: &block)
        block.writeString(name)
        write(value.utf8.count, prefixBits: 7, pattern: 0, to: &block)
        block.writeString(value)
    }

    private static func write(_ value: Int, prefixBits: Int, pattern: UInt8, to block: inout ByteBuffer) {
        let mask = (1 << prefixBits) - 1
        guard value >= mask else { return _ = block.writeInteger(pattern | UInt8(value)) }
        block.writeInteger(pattern | UInt8(mask))
        var rest = value - mask
        while rest >= 0x80 {
            block.writeInteger(UInt8(rest & 0x7f) | 0x80)
            rest >>= 7
        }
        block.writeInteger(UInt8(rest))
    }
}
