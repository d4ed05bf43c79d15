// Reads the entries of a WAL while the member writes to it. It only reads the files, so the thread that writes them is not
// involved.
//
// Only committed entries are returned, because a new leader may replace uncommitted ones. An entry counts as committed in two
// cases: the member has applied it, or a later hard state in the WAL has a commit index that is not below the entry's index.

package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages

package struct WALFollower: Sendable {
    /// A call of `next` returns entries as soon as it has read this many bytes.
    private static let batchBytes = 4 << 20

    /// The position after the last record that was read, and the rolling checksum up to it.
    private struct Position {
        var sequence: UInt64
        var offset: UInt64
        var checksum: UInt32
    }

    private let fileSystem: any FileSystem
    private let directory: String
    /// The index of the next entry that will be returned.
    package private(set) var nextIndex: LogIndex
    /// Entries that were read but not returned yet. The first one has the index `nextIndex`.
    private var pending: [EncodedEntry] = []
    /// The commit index in the last hard state that was read.
    private var commit: LogIndex = 0
    private var position: Position?

    /// - Parameter index: the first entry to return, at least 1.
    package init(_ fileSystem: any FileSystem, _ directory: String, from index: LogIndex) {
        precondition(index > 0)
        self.fileSystem = fileSystem
        self.directory = directory
        nextIndex = index
    }

    /// Returns the next entries up to `applied`. Call this again until it returns none.
    ///
    /// An unreadable last record is not an error, because the member may still be writing it. A later call reads it again.
    /// - Parameter applied: an index that the member had applied before this call.
    /// - Throws: `WALError.file` if a file could not be read. After any other error, the follower cannot continue: the WAL lacks
    ///   the next entry, because its segment was deleted or damaged, or because a leader's snapshot has replaced the entry.
    package mutating func next(upTo applied: LogIndex) throws(WALError) -> [EncodedEntry] {
        if nextIndex > applied { return [] }
        let segments = try openSegments()
        defer {
            for segment in segments { segment.file.close() }
        }
        guard let tail = segments.last else { throw missing }
        do throws(WALError) {
            return try read(segments, applied)
        } catch {
            guard Self.mayBeInProgress(error, tail.path) else { throw error }
            return take(upTo: min(applied, commit))
        }
    }

    /// Returns the next entries of a log whose terms the caller knows, also uncommitted ones. Index and term identify an entry, so this
    /// need not look for later records that replace it. Use either this method or `next(upTo:)` on one value.
    /// - Parameters:
    ///   - last: the entries up to this index are saved.
    ///   - bytesMax: no further entry is read once they need this much memory.
    package mutating func next(through last: LogIndex, bytesMax: Int, term: (LogIndex) -> Term?) throws(WALError) -> [Entry] {
        let segments = try openSegments()
        defer {
            for segment in segments { segment.file.close() }
        }
        var reader = try makeReader(segments)
        var entries: [Entry] = []
        var bytes = 0
        while nextIndex <= last, entries.isEmpty || bytes < bytesMax {
            guard case .record(let record, at: _) = try reader.next() else { throw missing }
            guard record.type == WALRecordType.entry.rawValue, let entry = try? Entry(decoding: record.data) else { continue }
            guard entry.index == nextIndex, entry.term == term(nextIndex) else { continue }
            keepPosition(of: reader)
            entries.append(entry)
            bytes += entry.memoryBytes
            nextIndex += 1
        }
        return entries
    }

    /// A follower of the same log.
    package func moved(to index: LogIndex) -> WALFollower { index == nextIndex ? self : WALFollower(fileSystem, directory, from: index) }

    private func makeReader(_ segments: [OpenSegment]) throws(WALError) -> WALReader {
        guard let position else { return try WALReader(segments) }
        return try WALReader(segments, at: position.offset, checksum: position.checksum)
    }

    private mutating func keepPosition(of reader: borrowing WALReader) {
        position = Position(
            sequence: reader.segments[reader.position.segment].name.sequence, offset: reader.position.offset,
            checksum: reader.checksum.value)
    }

    private var missing: WALError { .noFile(snapshotIndex: nextIndex - 1) }

    private func openSegments() throws(WALError) -> [OpenSegment] {
        let listing = try WALDirectory(fileSystem, directory)
        guard let position else { return try listing.open(try listing.segments(from: nextIndex), in: fileSystem, writing: false) }
        let names = listing.segments.drop { $0.sequence < position.sequence }
        guard names.first?.sequence == position.sequence else { throw missing }
        return try listing.open(names, in: fileSystem, writing: false)
    }

    private mutating func read(_ segments: [OpenSegment], _ applied: LogIndex) throws(WALError) -> [EncodedEntry] {
        var reader = try makeReader(segments)
        var bytes = 0
        while true {
            switch try reader.next() {
            case .record(let record, at: _):
                keepPosition(of: reader)
                try add(record)
                bytes += record.data.count
                guard bytes >= Self.batchBytes else { continue }
                let entries = take(upTo: min(applied, commit))
                if !entries.isEmpty { return entries }
            // The WAL was read to its end, so it has shown all entries up to `applied`. Applied entries are never replaced.
            case .end(at: _, torn: nil): return take(upTo: applied)
            case .end: return take(upTo: min(applied, commit))
            }
        }
    }

    /// Ignores records that cannot be decoded. The next entry is then missing.
    private mutating func add(_ record: WALRecord) throws(WALError) {
        switch WALRecordType(rawValue: record.type) {
        case .entry?: if let entry = try? EncodedEntry(decoding: record.data) { try add(entry) }
        case .state?: if let state = try? HardState(decoding: record.data) { commit = state.commit }
        case .snapshot?:
            // A member writes the commit index before its own snapshots. A snapshot above the commit index therefore came from a
            // leader, and replaces all entries up to its index.
            guard let snapshot = try? WALSnapshot(decoding: record.data) else { return }
            if snapshot.index >= nextIndex, snapshot.index > commit { throw missing }
        case .metadata?, .crc?, nil: break
        }
    }

    private mutating func add(_ entry: EncodedEntry) throws(WALError) {
        // A new entry replaces the pending entries with the same or a higher index.
        let kept = Int(Int64(clamping: entry.index) - Int64(clamping: nextIndex))
        guard kept <= pending.count else { throw missing }
        pending.removeLast(pending.count - max(0, kept))
        if kept >= 0 { pending.append(entry) }
    }

    /// Removes the entries up to `last` from `pending`, and returns them.
    private mutating func take(upTo last: LogIndex) -> [EncodedEntry] {
        guard last >= nextIndex else { return [] }
        let count = Int(min(UInt64(pending.count), last - nextIndex + 1))
        defer {
            pending.removeFirst(count)
            nextIndex += UInt64(count)
        }
        return count == pending.count ? pending : Array(pending.prefix(count))
    }

    /// Whether the error may only mean that the member wrote to the last segment, or finished it, during the read.
    private static func mayBeInProgress(_ error: WALError, _ tail: String) -> Bool {
        switch error {
        case .damaged(let damage): damage.path == tail
        case .file(let error): error.path == tail && error.number == 0
        default: false
        }
    }
}
