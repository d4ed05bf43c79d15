// Finds the files in a zip archive, as k3s and RKE write it around a snapshot. Sizes come from the directory at the archive's end,
// because a writer that streams leaves them out of the entries' own headers. The format is that of PKWARE's APPNOTE.TXT.

import EtcdAdmission
import EtcdBase
import EtcdFileIO
import EtcdGoCompatibility

struct ZipArchive {
    struct Entry {
        let name: String
        let range: Range<UInt64>
        let format: Inflater.Format
        /// The CRC-32 of the unpacked bytes.
        let checksum: UInt32
    }

    /// In a field of four bytes, this says that the value is in a field of eight.
    private static let overflow: UInt64 = 0xFFFF_FFFF

    private let file: any File
    private let sizeBytes: UInt64

    init(_ file: any File) throws { (self.file, sizeBytes) = (file, try file.size()) }

    private var damage: RestoreError { RestoreError("\(file.path) is a zip archive, but it is cut off or damaged") }

    /// - Parameter kind: the two bytes that follow `PK` at the beginning of the record; nil for other bytes.
    private func read(_ count: UInt64, at offset: UInt64, kind: [UInt8]? = nil) throws -> [UInt8] {
        guard offset <= sizeBytes, count <= sizeBytes - offset else { throw damage }
        let bytes: [UInt8] = try file.read(count: Int(count), at: offset)
        guard bytes.count == count, kind.map({ bytes.starts(with: "PK".utf8 + $0) }) ?? true else { throw damage }
        return bytes
    }

    func entries() throws -> [Entry] {
        var (count, offset): (UInt64, UInt64) = try directory()
        guard count <= Limits.archivedFiles else {
            throw RestoreError("\(file.path) has more than \(Limits.archivedFiles) files: unpack the snapshot")
        }
        var entries: [Entry] = []
        while entries.count < count {
            let header: [UInt8] = try read(46, at: offset, kind: [1, 2])
            let (nameBytes, extraBytes): (UInt64, UInt64) = (header.number(28..<30), header.number(30..<32))
            let name: String = String(decoding: try read(nameBytes, at: offset + 46), as: UTF8.self)
            entries.append(try entry(name, header, extra: try read(extraBytes, at: offset + 46 + nameBytes)))
            offset += 46 + nameBytes + extraBytes + header.number(32..<34)
        }
        // Entries that share their bytes would be read again and again.
        guard entries.reduce(0, { $0 + $1.range.count }) <= sizeBytes else { throw damage }
        return entries
    }

    /// The number of entries, and the offset of their list.
    private func directory() throws -> (UInt64, UInt64) {
        // The last record has 22 bytes, and a comment of up to 65,535.
        let start: UInt64 = sizeBytes - min(sizeBytes, 22 + 0xFFFF)
        let tail: [UInt8] = try read(sizeBytes - start, at: start)
        guard let position = tail.indices.dropLast(21).last(where: { tail[$0...].starts(with: "PK".utf8 + [5, 6]) }) else { throw damage }
        let end: [UInt8] = Array(tail[position...])
        guard end.number(10..<12) == 0xFFFF || end.number(16..<20) == Self.overflow else {
            return (end.number(10..<12), end.number(16..<20))
        }
        let locator: [UInt8] = try read(20, at: (start + UInt64(position)) &- 20, kind: [6, 7])
        let wide: [UInt8] = try read(56, at: locator.number(8..<16), kind: [6, 6])
        return (wide.number(32..<40), wide.number(48..<56))
    }

    private func entry(_ name: String, _ header: [UInt8], extra: [UInt8]) throws -> Entry {
        let method: UInt64 = header.number(10..<12)
        guard header[8] & 1 == 0, method == 0 || method == 8 else {
            throw RestoreError("\(name.quoted) in \(file.path) has a password, or another compression than deflate: unpack it first")
        }
        // The unpacked size, the packed size and the offset, in the order in which the wide ones follow each other.
        var values: [UInt64] = [header.number(24..<28), header.number(20..<24), header.number(42..<46)]
        var field = 0
        while field + 4 <= extra.count, extra.number(field..<field + 2) != 1 { field += 4 + Int(extra.number(field + 2..<field + 4)) }
        let rest = Array(extra.dropFirst(field))
        var position: Int = 4
        for index in values.indices where values[index] == Self.overflow {
            guard position + 8 <= rest.count else { throw damage }
            values[index] = rest.number(position..<position + 8)
            position += 8
        }
        let own: [UInt8] = try read(30, at: values[2], kind: [3, 4])
        let start: UInt64 = values[2] + 30 + own.number(26..<28) + own.number(28..<30)
        guard start <= sizeBytes, values[1] <= sizeBytes - start else { throw damage }
        return Entry(
            name: name, range: start..<start + values[1], format: method == 0 ? .stored : .deflate, checksum: UInt32(header.number(16..<20))
        )
    }
}

extension [UInt8] {
    /// The little-endian number in these bytes.
    func number(_ range: Range<Int>) -> UInt64 { self[range].reversed().reduce(0) { $0 << 8 | UInt64($1) } }
}
