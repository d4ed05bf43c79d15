// Reads frames across segments, checks the rolling checksum, and distinguishes a torn tail from damage.
//
// A torn tail is the unfinished write of a machine that lost power. Some sectors of the last frame still have the zeroes of
// preallocation, or the frame extends past the end of the file. The write was never acknowledged and may be cut off.
// Everything else is damage. The checksum does not cover the length field, so a frame that seems torn is checked again:
// if a valid record with the expected checksum follows the length field, only that field is wrong. And what was
// written of the record must agree with that field, or foreign bytes could pass for a frame that covers the rest of the log.
//
// Disks write whole sectors. If a length field is in the last eight bytes of a sector, it may be lost although its
// record in the next sector was written.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdWireFormat

/// A segment with its path and its open file.
struct OpenSegment {
    var name: WALFileName
    var path: String
    var file: any File
}

struct WALReader {
    /// The position at which a frame begins.
    struct Position: Equatable {
        var segment: Int
        var offset: UInt64
    }

    enum Event {
        case record(WALRecord, at: Position)
        /// The end of the log. `torn` describes the unfinished write after it, if there is one.
        case end(at: Position, torn: WALDamage?)
    }

    let segments: [OpenSegment]
    private var bytes: SegmentBytes
    /// The position of the next record.
    private(set) var position = Position(segment: 0, offset: 0)
    private(set) var checksum = CRC32C()
    /// Whether a checksum record has been read. The first checksum record may have any value, because reading may begin at a
    /// later segment.
    private var chainStarted = false
    private var recordsInSegment = 0

    init(_ segments: [OpenSegment]) throws(WALError) {
        self.segments = segments
        precondition(!segments.isEmpty)
        bytes = try SegmentBytes(segments[0].file)
    }

    /// Continues in the first of these segments, at the offset where another reader has stopped.
    /// - Parameter checksum: the rolling checksum of the other reader at this offset.
    init(_ segments: [OpenSegment], at offset: UInt64, checksum: UInt32) throws(WALError) {
        try self.init(segments)
        position.offset = offset
        guard offset <= bytes.size else { throw damage(.implausible("file was shortened")) }
        self.checksum = CRC32C(checksum)
        chainStarted = true
        recordsInSegment = 2
    }

    private var isLastSegment: Bool { position.segment == segments.count - 1 }

    func damage(_ reason: WALDamage.Reason, at position: Position) -> WALError {
        .damaged(WALDamage(path: segments[position.segment].path, offset: position.offset, reason: reason))
    }

    private func damage(_ reason: WALDamage.Reason) -> WALError { damage(reason, at: position) }

    /// The next record of the log.
    mutating func next() throws(WALError) -> Event {
        while true {
            let rest = bytes.size - position.offset
            if rest > 0 && rest < UInt64(WALFormat.lengthFieldSize) {
                let tail = try bytes.bytes(at: position.offset, count: Int(rest))
                return try tornOrDamaged(.malformedLength(littleEndian(tail)), torn: true)
            }
            let field =
                rest == 0 ? 0 : littleEndian(try bytes.bytes(at: position.offset, count: WALFormat.lengthFieldSize))
            if field != 0 { return try frame(field, rest: rest) }
            if rest > 0 && !isLengthFieldAtSectorEnd {
                if try validRecordSize() != nil { throw damage(.wrongLength(field)) }
            }
            if recordsInSegment < 2 { throw damage(.missingHeader) }
            if isLastSegment { return .end(at: position, torn: nil) }
            position = Position(segment: position.segment + 1, offset: 0)
            bytes = try SegmentBytes(segments[position.segment].file)
            recordsInSegment = 0
        }
    }

    private mutating func frame(_ field: UInt64, rest: UInt64) throws(WALError) -> Event {
        let top = UInt8(truncatingIfNeeded: field >> 56)
        let size = field & WALFormat.sizeMask
        let padding = WALFormat.padding(Int(size))
        let isPadded = top == WALFormat.paddedFlag | UInt8(padding) && padding != 0
        guard size > 0, isPadded || top == 0 else { throw damage(.malformedLength(field)) }
        let whole = size + UInt64(isPadded ? padding : 0)
        guard whole <= rest - UInt64(WALFormat.lengthFieldSize) else {
            let reason = WALDamage.Reason.tooLong(
                record: size,
                padding: isPadded ? padding : 0,
                fileSize: bytes.size,
                offset: position.offset
            )
            return try tornOrDamaged(reason, torn: true)
        }
        let body = try bytes.bytes(at: position.offset + UInt64(WALFormat.lengthFieldSize), count: Int(whole))
        let record: WALRecord
        do throws(WireError) {
            record = try WALRecord(decoding: body.prefix(Int(size)))
        } catch {
            return try tornOrDamaged(.undecodable(error), torn: hasZeroSector(body))
        }
        if let event = try advanceChain(record, body) { return event }
        let start = position
        position.offset += UInt64(WALFormat.lengthFieldSize) + whole
        recordsInSegment += 1
        return .record(record, at: start)
    }

    /// Checks a record's checksum, and that a file begins with the right types of records. Returns an event only if the
    /// log ends here.
    private mutating func advanceChain(_ record: WALRecord, _ body: Bytes) throws(WALError) -> Event? {
        if record.type == WALRecordType.crc.rawValue {
            guard record.data.isEmpty else { throw damage(.implausible("checksum record with data")) }
            guard !chainStarted || record.checksum == checksum.value else {
                throw damage(.checksum(recorded: record.checksum, computed: checksum.value))
            }
            chainStarted = true
            checksum = CRC32C(record.checksum)
        } else {
            var next = checksum
            next.update(record.data)
            guard record.checksum == next.value else {
                return try tornOrDamaged(
                    .checksum(recorded: record.checksum, computed: next.value),
                    torn: hasZeroSector(body)
                )
            }
            checksum = next
        }
        switch recordsInSegment {
        case 0: if record.type != WALRecordType.crc.rawValue { throw damage(.missingHeader) }
        case 1: if record.type != WALRecordType.metadata.rawValue { throw damage(.missingHeader) }
        default: break
        }
        return nil
    }

    // MARK: Torn or damaged

    /// Returns the end of the log if the invalid frame can be an unfinished write. Throws otherwise.
    private mutating func tornOrDamaged(_ reason: WALDamage.Reason, torn: Bool) throws(WALError) -> Event {
        guard torn && isLastSegment && recordsInSegment >= 2 else { throw damage(reason) }
        if let size = try validRecordSize() {
            let field = littleEndian(try bytes.bytes(at: position.offset, count: WALFormat.lengthFieldSize))
            // If the length is right, the record is complete and only its padding is missing at the end of the file.
            if field & WALFormat.sizeMask != UInt64(size) { throw damage(.wrongLength(field)) }
        }
        guard try headAgreesWithLength() else { throw damage(reason) }
        return .end(
            at: position,
            torn: WALDamage(path: segments[position.segment].path, offset: position.offset, reason: reason)
        )
    }

    /// The head of a record ends in the sector after its length field at the latest. Zeroes up to that sector's end may be unwritten.
    private mutating func headAgreesWithLength() throws(WALError) -> Bool {
        let sectorSize = UInt64(WALFormat.sectorSize)
        let end = min(bytes.size, (position.offset / sectorSize + 2) * sectorSize)
        let frame = try bytes.bytes(at: position.offset, count: Int(end - position.offset))
        guard let last = frame.array.lastIndex(where: { $0 != 0 }), last >= WALFormat.lengthFieldSize else { return true }
        return WALRecord.canBegin(with: frame[WALFormat.lengthFieldSize..<last + 1], size: littleEndian(frame) & WALFormat.sizeMask)
    }

    /// The size of the record right after the length field; nil if there is no valid record with the expected checksum.
    private mutating func validRecordSize() throws(WALError) -> Int? {
        let start = position.offset + UInt64(WALFormat.lengthFieldSize)
        guard start < bytes.size else { return nil }
        // Reads only the head of the record first, which contains the size of the data. In a preallocated tail this size is zero,
        // and nothing more has to be read.
        let headSize = Int(min(bytes.size - start, 32))
        var reader = WireReader(try bytes.bytes(at: start, count: headSize))
        var size = headSize
        do throws(WireError) {
            while let field = try reader.next(), field.number <= RecordField.data {
                if field.number < RecordField.data {
                    _ = try reader.uint64(field)
                    continue
                }
                guard field.type == .lengthDelimited else { return nil }
                let length = try reader.varint()
                let head = UInt64(headSize - reader.rest.count)
                guard length <= bytes.size - start - head else { return nil }
                size = max(size, Int(head + length))
                break
            }
        } catch {
            return nil
        }
        guard let (record, found) = WALRecord.atFront(of: try bytes.bytes(at: start, count: size)),
            WALRecordType(rawValue: record.type) != nil
        else { return nil }
        var next = checksum
        next.update(record.data)
        return next.value == record.checksum ? found : nil
    }

    private var isLengthFieldAtSectorEnd: Bool {
        isLastSegment
            && position.offset % UInt64(WALFormat.sectorSize)
                == UInt64(WALFormat.sectorSize - WALFormat.lengthFieldSize)
    }

    /// Whether the frame has only zeroes in at least one of its sectors.
    private func hasZeroSector(_ body: Bytes) -> Bool {
        var start = 0
        var capacity =
            WALFormat.sectorSize
            - Int((position.offset + UInt64(WALFormat.lengthFieldSize)) % UInt64(WALFormat.sectorSize))
        while start < body.count {
            let end = min(start + capacity, body.count)
            if isZero(body[start..<end]) { return true }
            start = end
            capacity = WALFormat.sectorSize
        }
        return false
    }
}

func isZero(_ bytes: Bytes) -> Bool {
    bytes.withUnsafeBytes { isZero($0) }
}

/// Whether all bytes are zero. Compares the bytes with their successors at once, because a start checks a whole segment of zeroes.
func isZero(_ bytes: UnsafeRawBufferPointer) -> Bool {
    // SAFETY: Both are parts of `bytes`.
    bytes.first ?? 0 == 0 && compareBytes(.init(rebasing: bytes.dropFirst()), .init(rebasing: bytes.dropLast())) == 0
}

/// Up to eight bytes as a little-endian number.
func littleEndian(_ bytes: Bytes) -> UInt64 {
    bytes.withUnsafeBytes { $0.prefix(8).reversed().reduce(0) { $0 << 8 | UInt64($1) } }
}
