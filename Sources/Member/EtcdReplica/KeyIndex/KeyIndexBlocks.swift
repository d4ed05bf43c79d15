// The blocks of the key index file.
//
//     "etcd key index 2"                      16 bytes
//     blocks: length, u32 LE                  of the contents; the highest bit is set in the journal
//             checksum, u32 LE                CRC-32C of the file up to here, without the checksums
//             contents
//
// The first block has the last applied entry and the free pages, the next ones are those of `Store.encodeIndex`. The journal follows,
// with a block for each later commit. Each checksum covers all blocks before it, too, so that a file with blocks of two versions is
// recognized after a crash.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWireFormat

/// The place between two blocks.
struct BlockPosition: Sendable {
    static let title: Bytes = "etcd key index 2"
    private static let headerBytes = 8
    private static let journalFlag: UInt32 = 1 << 31

    private(set) var offset: UInt64
    private var checksum = CRC32C()

    /// The place before the first block.
    init() {
        offset = UInt64(Self.title.count)
        checksum.update(Self.title)
    }

    /// Moves behind a block.
    /// - Parameter parts: its contents.
    /// - Returns: its header.
    mutating func pass(_ parts: Bytes..., isJournal: Bool) -> Bytes {
        let count: Int = parts.reduce(0) { $0 + $1.count }
        let length = withUnsafeBytes(of: (UInt32(count) | (isJournal ? Self.journalFlag : 0)).littleEndian) { Array($0) }
        checksum.update(Bytes(length))
        for part in parts { checksum.update(part) }
        offset += UInt64(Self.headerBytes + count)
        return Bytes(length + withUnsafeBytes(of: checksum.value.littleEndian) { Array($0) })
    }

    /// Reads the next block, and moves behind it. Returns nil if there is none of this kind, or it is damaged.
    mutating func read(_ file: any File, isJournal: Bool) -> Bytes? {
        guard let header = try? file.read(count: Self.headerBytes, at: offset), header.count == Self.headerBytes else { return nil }
        let field = header.withUnsafeBytes { UInt32(littleEndian: $0.loadUnaligned(as: UInt32.self)) }
        let (length, start) = (Int(field & ~Self.journalFlag), offset + UInt64(Self.headerBytes))
        guard (field >= Self.journalFlag) == isJournal, let size = try? file.size(), start + UInt64(length) <= size,
            let contents = try? file.read(count: length, at: start)
        else { return nil }
        var next = self
        let block = Bytes(contents)
        guard next.pass(block, isJournal: isJournal) == Bytes(header) else { return nil }
        self = next
        return block
    }
}

/// The contents of a block of the journal.
struct JournalBlock {
    /// The last entry that the database has applied after the commit.
    let applied: LogIndex
    /// Nil if it is unknown.
    let lastRequest: RequestMark?
    let sums: BucketSums
    /// See `encodeJournal`.
    let rows: Bytes

    /// As varints: the applied index; index and checksum of the last entry with data, or twice 0; the state of the database; the sum of
    /// each bucket. The rows follow.
    var head: Bytes {
        var writer = WireWriter(capacity: 96)
        for number in [applied, lastRequest?.index ?? 0, UInt64(lastRequest?.checksum ?? 0), sums.stateID] { writer.varint(number) }
        for sum in sums.values { writer.varint(UInt64(sum)) }
        return writer.bytes
    }
}

extension JournalBlock {
    init?(encoded: Bytes) {
        var reader = WireReader(encoded)
        guard let applied = try? reader.varint(), let index = try? reader.varint(), let checksum = try? reader.varint(),
            let stateID = try? reader.varint()
        else { return nil }
        let values = Bucket.allCases.compactMap { _ in (try? reader.varint()).map(UInt32.init(truncatingIfNeeded:)) }
        guard let sums = BucketSums(stateID: stateID, values: values) else { return nil }
        let lastRequest = index == 0 ? nil : RequestMark(index: index, checksum: UInt32(truncatingIfNeeded: checksum))
        self.init(applied: applied, lastRequest: lastRequest, sums: sums, rows: reader.rest)
    }
}

extension RequestMark {
    init(_ entry: Entry) { self.init(index: entry.index, checksum: CRC32C.checksum(entry.data)) }
}

/// The contents of the first block.
struct FirstBlock: Sendable {
    /// The last applied entry that the key index includes.
    let applied: LogIndex
    let term: Term
    let lastRequest: RequestMark?
    /// The free pages of the database. Nil if it was in use, or they were not known.
    var freePages: FreePages?

    /// The size of a meta page's fields.
    private static let metaBytes = 64

    /// As varints: index and term of the entry; index and checksum of the last entry with data, or twice 0. If the free pages are known,
    /// they follow: the fields of the meta page; then, as
    /// varints, the time, the number of runs, and for each run the number of pages between it and the run before, and its length.
    var encoded: Bytes {
        var writer = WireWriter()
        writer.varint(applied)
        writer.varint(term)
        writer.varint(lastRequest?.index ?? 0)
        writer.varint(UInt64(lastRequest?.checksum ?? 0))
        guard let freePages else { return writer.bytes }
        writer.append(freePages.meta)
        writer.varint(UInt64(bitPattern: freePages.modificationTime))
        writer.varint(UInt64(freePages.runs.count))
        var end: UInt64 = 0
        for run in freePages.runs {
            writer.varint(run.lowerBound - end)
            writer.varint(run.upperBound - run.lowerBound)
            end = run.upperBound
        }
        return writer.bytes
    }
}

extension FirstBlock {
    init(_ state: borrowing StateMachine, freePages: FreePages? = nil) {
        self.init(
            applied: state.appliedIndex, term: state.backend.consistentTerm, lastRequest: state.lastRequest.map(RequestMark.init),
            freePages: freePages)
    }

    init?(encoded: Bytes) {
        var reader = WireReader(encoded)
        guard let applied = try? reader.varint(), let term = try? reader.varint(), let index = try? reader.varint(),
            let checksum = try? reader.varint()
        else { return nil }
        let lastRequest = index == 0 ? nil : RequestMark(index: index, checksum: UInt32(truncatingIfNeeded: checksum))
        self.init(applied: applied, term: term, lastRequest: lastRequest)
        if reader.isAtEnd { return }
        let meta = reader.rest.prefix(Self.metaBytes)
        reader = WireReader(reader.rest.dropFirst(Self.metaBytes))
        guard let time = try? reader.varint(), let count = try? reader.varint() else { return nil }
        var runs: [Range<UInt64>] = []
        var end: UInt64 = 0
        for _ in 0..<count {
            guard let gap = try? reader.varint(), let length = try? reader.varint() else { return nil }
            let (start, isStartTooLarge) = end.addingReportingOverflow(gap)
            let (next, isEndTooLarge) = start.addingReportingOverflow(length)
            if isStartTooLarge || isEndTooLarge { return nil }
            runs.append(start..<next)
            end = next
        }
        freePages = FreePages(meta: meta, modificationTime: Int64(bitPattern: time), runs: runs)
    }
}
