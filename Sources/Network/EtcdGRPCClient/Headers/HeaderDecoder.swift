// Reads header blocks (HPACK, RFC 7541).

/// A malformed header block. The tables of client and server may differ after it, so the connection cannot continue.
struct HeaderBlockError: Error {}

struct HeaderDecoder {
    /// The largest total size of the fields in a header block, as RFC 7541 calculates it.
    private static let listBytesMax = 1 << 20

    private var table = HeaderTable()

    /// - Parameter take: receives the fields in their order.
    mutating func decode(_ block: UnsafeRawBufferPointer, _ take: (HeaderField) -> Void) throws(HeaderBlockError) {
        var reader = HeaderBlockReader(bytes: block)
        var listBytes = 0
        while let first = reader.peek() {
            let field: HeaderField
            if first & 0x80 != 0 {
                field = try known(reader.integer(prefixBits: 7))
            } else if first & 0x40 != 0 {
                field = try literal(&reader, prefixBits: 6)
                table.insert(field)
            } else if first & 0x20 != 0 {
                let size = try reader.integer(prefixBits: 5)
                guard size <= HeaderTable.defaultBytesMax else { throw HeaderBlockError() }
                table.resize(to: size)
                continue
            } else {
                field = try literal(&reader, prefixBits: 4)
            }
            listBytes += field.tableBytes
            guard listBytes <= Self.listBytesMax else { throw HeaderBlockError() }
            take(field)
        }
    }

    private func known(_ index: Int) throws(HeaderBlockError) -> HeaderField {
        guard let field = table.field(at: index) else { throw HeaderBlockError() }
        return field
    }

    private func literal(_ reader: inout HeaderBlockReader, prefixBits: Int) throws(HeaderBlockError) -> HeaderField {
        let index = try reader.integer(prefixBits: prefixBits)
        let name: (text: String, bytes: Int)
        if index == 0 {
            name = try reader.string()
        } else {
            let field = try known(index)
            name = (field.name, field.nameBytes)
        }
        let value = try reader.string()
        return HeaderField(name: name.text, value: value.text, nameBytes: name.bytes, valueBytes: value.bytes)
    }
}

/// Reads the integers and strings of a header block, one after the other.
private struct HeaderBlockReader {
    let bytes: UnsafeRawBufferPointer
    private var index = 0

    init(bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    func peek() -> UInt8? { index < bytes.count ? bytes[index] : nil }

    private mutating func next() throws(HeaderBlockError) -> UInt8 {
        guard index < bytes.count else { throw HeaderBlockError() }
        index += 1
        return bytes[index - 1]
    }

    mutating func integer(prefixBits: Int) throws(HeaderBlockError) -> Int {
        let mask = (1 << prefixBits) - 1
        var value = Int(try next()) & mask
        guard value == mask else { return value }
        // No valid number needs more than four bytes, but an encoder may pad it with zeros. Eight bytes cannot overflow.
        for shift in stride(from: 0, to: 56, by: 7) {
            let byte = try next()
            value += Int(byte & 0x7f) << shift
            if byte & 0x80 == 0 { return value }
        }
        throw HeaderBlockError()
    }

    mutating func string() throws(HeaderBlockError) -> (text: String, bytes: Int) {
        let isCompressed = (peek() ?? 0) & 0x80 != 0
        let count = try integer(prefixBits: 7)
        guard count <= bytes.count - index else { throw HeaderBlockError() }
        let text = UnsafeRawBufferPointer(rebasing: bytes[index..<index + count])
        index += count
        let plain = isCompressed ? try HeaderText.decode(text) : Array(text)
        return (String(decoding: plain, as: UTF8.self), plain.count)
    }
}

/// Strings that are compressed with HPACK's fixed Huffman code.
private enum HeaderText {
    private static let endOfString = 256

    static func decode(_ text: UnsafeRawBufferPointer) throws(HeaderBlockError) -> [UInt8] {
        var output: [UInt8] = []
        output.reserveCapacity(text.count * 2)
        var bits = Bits(bytes: text)
        while true {
            let start = bits.position
            guard let symbol = code.decode(&bits) else {
                // The unused bits of the last byte must be ones.
                guard bits.isFilledUp(from: start) else { throw HeaderBlockError() }
                return output
            }
            guard symbol < endOfString else { throw HeaderBlockError() }
            output.append(UInt8(symbol))
        }
    }

    /// Reads bits, the highest of each byte first.
    private struct Bits: IteratorProtocol {
        let bytes: UnsafeRawBufferPointer
        var position = 0

        init(bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

        mutating func next() -> Int? {
            guard position < bytes.count * 8 else { return nil }
            defer { position += 1 }
            return Int(bytes[position / 8] >> UInt8(7 - position % 8)) & 1
        }

        func isFilledUp(from start: Int) -> Bool {
            let count = bytes.count * 8 - start
            guard count > 0 else { return true }
            let mask = UInt8((1 << min(count, 8)) - 1)
            return count < 8 && bytes[bytes.count - 1] & mask == mask
        }
    }

    // swift-format-ignore
    /// The Huffman code of RFC 7541, appendix B.
    private static let code = PrefixCode(lengths: [
        13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
        6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
        13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
        15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
        20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
        22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
        26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
        20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
        30,
    ])
}
