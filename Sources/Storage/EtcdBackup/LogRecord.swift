// The format of a log file: eight bytes that name the format, and then records.
//
//     record = length of the payload (4 bytes), kind (1 byte), payload, CRC-32C (4 bytes)
//
// All numbers are little endian. The checksum covers the payloads, kinds and lengths from the start of the file on, so no record
// can be changed, removed or moved unnoticed. It does not cover earlier checksums: the CRC of data followed by their own CRC is
// always the same number. The first record is the header, and the last one of a finished file is the end.

import Crypto
import EtcdBase
import EtcdWireFormat

enum LogRecordKind: UInt8 {
    case header = 1
    /// An entry of Raft's log, encoded as `raftpb.Entry`.
    case entry = 2
    case mark = 3
    case end = 4
}

enum LogFormat {
    static let name = Bytes("etcd-log")
    /// A program refuses files of a newer version.
    static let version: UInt64 = 2
    /// The number of bytes before the payload of a record: its length and kind.
    static let headBytes = 5
    static let checksumBytes = 4
    /// No real log gets so far, and calculations with higher indices could overflow.
    static let indexMax: LogIndex = 1 << 62
    /// The size of the end record. It is fixed, so that the end can be read without the rest of the file.
    static let endRecordBytes = headBytes + LogEnd.byteCount + checksumBytes
}

/// Encodes records one after another. The caller writes `bytes` to the file and then calls `removeWritten`.
struct LogRecordEncoder: Sendable {
    private var writer = WireWriter()
    private var checksum = CRC32C()
    private var hash: EntryHash

    /// - Parameter previous: the digest of the file that this one continues.
    init(previous: BackupDigest) {
        hash = EntryHash(previous: previous)
        writer.append(LogFormat.name)
        checksum.update(LogFormat.name)
    }

    /// The digest of a file with the entries so far.
    var digest: BackupDigest { hash.digest }

    var count: Int { writer.count }
    var bytes: Bytes { writer.bytes }

    mutating func removeWritten() { writer.array.removeAll(keepingCapacity: true) }

    mutating func append(_ kind: LogRecordKind, payload: (inout WireWriter) -> Void) {
        let start = writer.count
        writer.array.append(contentsOf: [0, 0, 0, 0, kind.rawValue])
        payload(&writer)
        let length = UInt32(writer.count - start - LogFormat.headBytes)
        writer.array.withUnsafeMutableBytes { $0.storeBytes(of: length.littleEndian, toByteOffset: start, as: UInt32.self) }
        writer.array.withUnsafeBytes { array in
            let record = UnsafeRawBufferPointer(rebasing: array[start...])
            checksum.update(record)
            if kind == .entry { hash.update(record) }
        }
        withUnsafeBytes(of: checksum.value.littleEndian) { writer.append($0) }
    }
}

/// Computes the digest of a file from its entries and the digest of the file before it. The digest does not cover marks. So it
/// stays the same if the entries are written again after a crash.
struct EntryHash: Sendable {
    private let previous: BackupDigest
    private var hash = SHA256()
    private var hasEntries = false

    init(previous: BackupDigest) {
        self.previous = previous
        previous.bytes.withUnsafeBytes { hash.update(bufferPointer: $0) }
    }

    mutating func update(_ record: UnsafeRawBufferPointer) {
        hash.update(bufferPointer: record)
        hasEntries = true
    }

    /// A file without entries keeps the digest of the file before it, so a restore can do without it.
    var digest: BackupDigest { hasEntries ? BackupDigest(Bytes(Array(hash.finalize()))) : previous }
}

/// Reads the records of a file in memory.
struct LogRecordReader {
    struct Record {
        var kind: LogRecordKind
        var payload: Bytes
        /// The record without its checksum.
        var checked: Bytes
    }

    private let bytes: Bytes
    /// Where the next record begins.
    private(set) var offset: Int
    private var checksum = CRC32C()

    /// - Returns: nil if the file does not begin with the name of the format.
    init?(_ bytes: Bytes) {
        guard bytes.prefix(LogFormat.name.count) == LogFormat.name else { return nil }
        self.bytes = bytes
        offset = LogFormat.name.count
        checksum.update(LogFormat.name)
    }

    var isAtEnd: Bool { offset == bytes.count }

    /// Whether the file is too short for its first record.
    static func endsInFirstRecord(_ bytes: Bytes) -> Bool {
        let rest = bytes.dropFirst(LogFormat.name.count)
        let frameBytes = LogFormat.headBytes + LogFormat.checksumBytes
        return rest.count < frameBytes || rest.count - frameBytes < Int(rest.littleEndian32(at: 0))
    }

    /// - Returns: nil if no valid record follows.
    mutating func next() -> Record? {
        let rest = bytes.dropFirst(offset)
        guard rest.count >= LogFormat.headBytes + LogFormat.checksumBytes else { return nil }
        let length = Int(rest.littleEndian32(at: 0))
        guard length <= rest.count - LogFormat.headBytes - LogFormat.checksumBytes, let kind = LogRecordKind(rawValue: rest[4])
        else {
            return nil
        }
        let checked = rest.prefix(LogFormat.headBytes + length)
        var next = checksum
        next.update(checked)
        guard next.value == rest.littleEndian32(at: checked.count) else { return nil }
        checksum = next
        offset += checked.count + LogFormat.checksumBytes
        return Record(kind: kind, payload: checked.dropFirst(LogFormat.headBytes), checked: checked)
    }
}

extension Bytes {
    func littleEndian32(at offset: Int) -> UInt32 {
        withUnsafeBytes { UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }
    }

    func littleEndian64(at offset: Int) -> UInt64 {
        withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self)) }
    }
}

// MARK: Payloads

extension BackupMark {
    /// False for numbers that no member writes. Calculations with them could overflow.
    var isPossible: Bool { time > -(1 << 62) && index <= LogFormat.indexMax }

    func encode(into writer: inout WireWriter) {
        writer.field(1, time)
        writer.field(2, index)
        writer.field(3, revision)
    }

    init(decoding bytes: Bytes) throws(WireError) {
        self.init(time: 0, index: 0, revision: 0)
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: time = try reader.int64(field)
            case 2: index = try reader.uint64(field)
            case 3: revision = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }

    private var encoded: Bytes {
        var writer = WireWriter()
        encode(into: &writer)
        return writer.bytes
    }

    func encode(_ number: Int, into writer: inout WireWriter) { writer.explicit(number, encoded) }
}

extension BackupSnapshot {
    fileprivate var encoded: Bytes {
        var writer = WireWriter()
        mark.encode(1, into: &writer)
        writer.field(2, digest.bytes)
        writer.field(3, isSealed)
        if let tag { writer.field(4, tag) }
        return writer.bytes
    }

    fileprivate init(decoding bytes: Bytes) throws(WireError) {
        self.init(mark: BackupMark(time: 0, index: 0, revision: 0), digest: BackupDigest(Bytes()), isSealed: false)
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: mark = try BackupMark(decoding: try reader.bytes(field))
            case 2: digest = BackupDigest(try reader.bytes(field).detached())
            case 3: isSealed = try reader.bool(field)
            case 4: tag = try reader.uint64(field)
            default: try reader.skip(field)
            }
        }
    }
}

extension BackupLineage {
    fileprivate var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, id)
        if let anchor { writer.explicit(2, encodedPair(anchor.index, anchor.value)) }
        for predecessor in predecessors { writer.explicit(3, predecessor.encoded) }
        if let origin { writer.field(4, origin) }
        if let startTime { writer.field(5, startTime) }
        return writer.bytes
    }

    fileprivate init(decoding bytes: Bytes) throws(WireError) {
        self.init(id: 0)
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: id = try reader.uint64(field)
            case 2:
                let (index, value) = try decodedPair(try reader.bytes(field))
                if (1...LogFormat.indexMax).contains(index) { anchor = RequestIdentity(index: index, value: value) }
            case 3: predecessors.append(try Predecessor(decoding: try reader.bytes(field)))
            case 4: origin = try reader.uint64(field)
            case 5: startTime = try reader.int64(field)
            default: try reader.skip(field)
            }
        }
    }
}

extension BackupLineage.Predecessor {
    var encoded: Bytes {
        var writer = WireWriter()
        writer.field(1, index)
        writer.field(2, id)
        if let fork { writer.explicit(3, encodedPair(fork.restored, fork.seen)) }
        writer.field(4, hadTarget)
        writer.field(5, time)
        writer.field(6, isByHand)
        return writer.bytes
    }

    init(decoding bytes: Bytes) throws(WireError) {
        self.init(id: 0, index: 0)
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: index = try reader.uint64(field)
            case 2: id = try reader.uint64(field)
            case 3:
                let (restored, seen) = try decodedPair(try reader.bytes(field))
                fork = BackupLineage.Fork(restored: restored, seen: seen)
            case 4: hadTarget = try reader.bool(field)
            case 5: time = try reader.int64(field)
            case 6: isByHand = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

func encodedPair(_ first: UInt64, _ second: UInt64) -> Bytes {
    var writer = WireWriter()
    writer.field(1, first)
    writer.field(2, second)
    return writer.bytes
}

func decodedPair(_ bytes: Bytes) throws(WireError) -> (UInt64, UInt64) {
    var pair: (UInt64, UInt64) = (0, 0)
    var reader = WireReader(bytes)
    while let field = try reader.next() {
        switch field.number {
        case 1: pair.0 = try reader.uint64(field)
        case 2: pair.1 = try reader.uint64(field)
        default: try reader.skip(field)
        }
    }
    return pair
}

/// The header of a file is the position at which it continues the log.
extension BackupPosition {
    func encodeHeader(into writer: inout WireWriter) {
        // An unfinished file of version 1 keeps its version when it is completed.
        writer.field(1, lineage == nil ? 1 : LogFormat.version)
        writer.field(2, source.clusterID)
        writer.field(3, source.memberID)
        writer.field(4, chain.bytes)
        writer.field(5, digest.bytes)
        writer.field(6, index)
        writer.field(7, term)
        mark.encode(8, into: &writer)
        if let snapshot { writer.field(9, snapshot.encoded) }
        if let lineage { writer.explicit(10, lineage.encoded) }
        writer.field(11, isCorrupt)
        writer.field(12, isBehindGate)
        writer.field(13, sequence)
        writer.field(14, hasUsersOrLeases)
    }

    /// - Returns: nil if the header is of another version, or has numbers that no member writes.
    init?(decodingHeader bytes: Bytes) throws(WireError) {
        let none = BackupDigest(Bytes())
        self.init(
            source: BackupSource(clusterID: 0, memberID: 0), chain: none, digest: none, index: 0, term: 0,
            mark: BackupMark(time: 0, index: 0, revision: 0))
        var version: UInt64 = 0
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: version = try reader.uint64(field)
            case 2: source.clusterID = try reader.uint64(field)
            case 3: source.memberID = try reader.uint64(field)
            case 4: chain = BackupDigest(try reader.bytes(field).detached())
            case 5: digest = BackupDigest(try reader.bytes(field).detached())
            case 6: index = try reader.uint64(field)
            case 7: term = try reader.uint64(field)
            case 8: mark = try BackupMark(decoding: try reader.bytes(field))
            case 9: snapshot = try BackupSnapshot(decoding: try reader.bytes(field))
            case 10: lineage = try BackupLineage(decoding: try reader.bytes(field))
            case 11: isCorrupt = try reader.bool(field)
            case 12: isBehindGate = try reader.bool(field)
            case 13: sequence = try reader.uint64(field)
            case 14: hasUsersOrLeases = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
        let isPossible = max(index, sequence) <= LogFormat.indexMax && mark.isPossible && snapshot?.mark.isPossible ?? true
        guard (1...LogFormat.version).contains(version), isPossible else { return nil }
    }
}

/// The end record of a finished file. With it and the header, a restore can choose files without reading all of them.
struct LogEnd: Equatable {
    static let byteCount = 6 * 8 + BackupDigest.byteCount + 4

    var digest: BackupDigest
    var index: LogIndex
    var term: Term
    var mark: BackupMark
    /// The time of the first mark in this file; 0 if there is none.
    var firstTime: Int64

    /// The payload has its own checksum, because the checksum of the record covers the whole file, which would have to be read.
    func encode(into writer: inout WireWriter) {
        let start = writer.count
        writer.append(digest.bytes)
        for number in [
            index, term, UInt64(bitPattern: mark.time), mark.index, UInt64(bitPattern: mark.revision),
            UInt64(bitPattern: firstTime),
        ] {
            withUnsafeBytes(of: number.littleEndian) { writer.append($0) }
        }
        let checksum = CRC32C.checksum(writer.bytes.dropFirst(start))
        withUnsafeBytes(of: checksum.littleEndian) { writer.append($0) }
    }

    /// - Returns: nil if the bytes are damaged, or have numbers that no member writes.
    init?(decoding bytes: Bytes) {
        guard bytes.count == Self.byteCount else { return nil }
        let checked = bytes.prefix(Self.byteCount - 4)
        guard CRC32C.checksum(checked) == bytes.littleEndian32(at: checked.count) else { return nil }
        func number(_ position: Int) -> UInt64 { bytes.littleEndian64(at: BackupDigest.byteCount + position * 8) }
        digest = BackupDigest(bytes.prefix(BackupDigest.byteCount).detached())
        index = number(0)
        term = number(1)
        mark = BackupMark(time: Int64(bitPattern: number(2)), index: number(3), revision: Int64(bitPattern: number(4)))
        firstTime = Int64(bitPattern: number(5))
        guard index <= LogFormat.indexMax, mark.isPossible else { return nil }
    }

    /// - Parameter record: the last record of a file.
    init?(record: Bytes) {
        guard record.count == LogFormat.endRecordBytes, record[4] == LogRecordKind.end.rawValue else { return nil }
        self.init(decoding: record[LogFormat.headBytes..<record.count - LogFormat.checksumBytes])
    }

    init(_ position: BackupPosition, firstTime: Int64) {
        digest = position.digest
        index = position.index
        term = position.term
        mark = position.mark
        self.firstTime = firstTime
    }
}
