// The canonical Huffman code of HPACK: the lengths of the codes define the codes themselves.

/// A canonical prefix code with codes of at most 30 bits.
struct PrefixCode {
    private static let bitsMax = 30

    /// How many codes of each length there are.
    private var counts = [Int](repeating: 0, count: bitsMax + 1)
    /// All symbols that have a code, ordered by the length of the code, then by value.
    private var symbols: [UInt16] = []

    /// - Parameter lengths: the length of each symbol's code in bits; 0 for a symbol without a code.
    init(lengths: [UInt8]) {
        for length in lengths where length > 0 { counts[Int(length)] += 1 }
        symbols.reserveCapacity(lengths.count)
        for length in 1...Self.bitsMax where counts[length] > 0 {
            for (symbol, other) in lengths.enumerated() where Int(other) == length { symbols.append(UInt16(symbol)) }
        }
    }

    /// Reads one symbol.
    /// - Returns: nil if the bits end within a code, or are not a valid code.
    func decode(_ bits: inout some IteratorProtocol<Int>) -> UInt16? {
        // `first` is the first code of the present length, `index` the position of its symbol.
        var (code, first, index) = (0, 0, 0)
        for length in 1...Self.bitsMax {
            guard let bit = bits.next() else { return nil }
            code |= bit
            let count = counts[length]
            if code - first < count { return symbols[index + code - first] }
            index += count
            first = (first + count) << 1
            code <<= 1
        }
        return nil
    }
}
