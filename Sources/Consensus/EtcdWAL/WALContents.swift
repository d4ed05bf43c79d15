// The contents of a log from a snapshot on, collected from its records.
//
// The checksum covers neither a record's type nor its length. `WALReader` detects a wrong length. A wrong type is
// detected here, because the record then has contents that no member writes.

package import EtcdBase
import EtcdFileIO
package import EtcdRaftMessages
import EtcdWireFormat

/// The result of reading a log from a snapshot.
package struct WALContents: Sendable {
    /// The metadata that was given to `create`. etcd stores an encoded `walpb.Metadata` here.
    package fileprivate(set) var metadata = Bytes()
    /// The last recorded hard state; empty if there is none.
    package fileprivate(set) var hardState = HardState()
    /// The entries after the snapshot, without gaps behind `lastFreed`. If the log has several records for an index, this has the last
    /// one. The leader may still replace entries beyond `hardState.commit`.
    package fileprivate(set) var entries: [Entry] = []
    /// Entries up to this index may be missing or lack their data, see `EntryRetention`; nil if all are whole.
    package fileprivate(set) var lastFreed: LogIndex?
    /// Every snapshot record from which the log can be read, in order.
    package fileprivate(set) var snapshots: [WALSnapshot] = []
    /// The unfinished write found at the log's end, if any. If the log was opened for append, this write has been cut
    /// off.
    package fileprivate(set) var tornTail: WALDamage?
    /// The path of the backup of the last segment, which was made before the unfinished write was cut off; nil if there
    /// is none.
    package internal(set) var brokenCopy: String?
    /// Whether the disk was too full for that copy.
    package internal(set) var lacksCopy: Bool = false

    /// The last index in the log. The next segment's name begins with the index after it.
    fileprivate(set) var lastIndex: LogIndex = 0
    private var lastEntryIndex: LogIndex = 0
    /// The first index of each term, ascending.
    private var termStarts: [(index: LogIndex, term: Term)] = []
    /// The position at which the log ends.
    fileprivate(set) var end = WALReader.Position(segment: 0, offset: 0)
    /// The CRC-32C of the data of the entry that the caller has named; nil if the log does not have this entry.
    package fileprivate(set) var entryChecksum: UInt32?
    /// The rolling checksum at the end of the log.
    fileprivate(set) var checksum: UInt32 = 0
    /// The end of the log without its last record, if this is the record of a snapshot beyond the commit index.
    private var endBeforeSnapshot: (position: WALReader.Position, checksum: UInt32, lastIndex: LogIndex)?

    /// Reads the log up to its end.
    /// - Parameter start: the snapshot to read from. With nil no entries are read, and the log may begin anywhere.
    /// - Parameter wantsRecord: whether the log must have a record of the snapshot `start`.
    /// - Parameter checksummed: the index of the entry for `entryChecksum`.
    init(
        _ segments: [OpenSegment], from start: WALSnapshot?, wantsRecord: Bool = true, checksummed: LogIndex? = nil,
        retention: EntryRetention? = nil
    ) throws(WALError) {
        var builder = WALContentsBuilder(start: start, wantsRecord: wantsRecord, checksummed: checksummed)
        builder.entries = CollectedEntries(retention)
        var reader = try WALReader(segments)
        reading: while true {
            let (checksum, lastIndex) = (reader.checksum.value, builder.contents.lastIndex)
            switch try reader.next() {
            case .record(let record, let position):
                if position.offset == 0 { builder.contents.removeSnapshots(from: segments[position.segment].name.firstIndex) }
                do throws(WALContentsBuilder.Fault) {
                    try builder.add(record)
                } catch {
                    throw error.error(reader, position)
                }
                let isUnfinished = record.type == WALRecordType.snapshot.rawValue && builder.contents.hasSnapshotBeyondCommit
                builder.contents.endBeforeSnapshot = isUnfinished ? (position, checksum, lastIndex) : nil
            case .end(let position, let torn):
                builder.contents.end = position
                builder.contents.tornTail = torn
                break reading
            }
        }
        if wantsRecord, let start, !builder.foundStart { throw .snapshotNotFound(WALSnapshotPosition(start)) }
        // When a leader's snapshot replaces a follower's uncommitted entries, the entries stay in the log's file. They
        // are outdated if their term is lower than that of the snapshot.
        if let start, let term = builder.entries.firstTerm, term < start.term { builder.entries.removeAll(from: 0) }
        builder.contents.entries = builder.entries.all
        builder.contents.lastFreed = builder.entries.lastFreed
        builder.contents.checksum = reader.checksum.value
        self = builder.contents
    }

    fileprivate init() {}

    /// The term at `index`, or at the end of the log if it ends earlier; nil for an empty log.
    package func term(at index: LogIndex) -> Term? {
        let entry = termStarts.last { $0.index <= index }?.term
        let snapshot = committedSnapshots.last { $0.index > 0 && $0.index <= index }
        // A leader's snapshot can have replaced an entry of a later term that was never committed.
        if let snapshot, snapshot.index == index { return snapshot.term }
        return [entry, snapshot?.term].compactMap(\.self).max()
    }

    fileprivate mutating func recordPosition(of entry: Entry) {
        lastEntryIndex = entry.index
        while let last = termStarts.last, last.index >= entry.index { termStarts.removeLast() }
        if termStarts.last?.term != entry.term { termStarts.append((entry.index, entry.term)) }
    }

    /// Whether a leader's snapshot has replaced the entries. They stay in the file, and their terms can be later than that of the
    /// snapshot. A member's own snapshot replaces nothing: the log has the same term at its index.
    fileprivate func isReplaced(by snapshot: WALSnapshot) -> Bool {
        guard snapshot.index > hardState.commit, let entry = termStarts.last(where: { $0.index <= snapshot.index }) else { return false }
        return entry.term != snapshot.term
    }

    /// The snapshot records up to the commit index. After a crash there may be a later record, but its snapshot was
    /// never installed.
    package var committedSnapshots: [WALSnapshot] {
        snapshots.filter { $0.index <= hardState.commit }
    }

    /// Removes the snapshots from which the log cannot be read, because that would begin in a later segment than their record.
    /// Earlier versions and Go etcd can have left such a record after a crash, see `removeUnfinishedSnapshot`.
    /// - Parameter index: the first index of the later segment.
    private mutating func removeSnapshots(from index: LogIndex) { snapshots.removeAll { $0.index >= index } }

    private var hasSnapshotBeyondCommit: Bool { snapshots.last.map { $0.index > hardState.commit } ?? false }

    /// Removes the last record if it is that of a leader's snapshot, and the commit index that belongs to it is missing: a crash
    /// has interrupted the write. Otherwise the record would count as soon as the member has committed the entries up to it. A
    /// start would then look for the record in the segment of these entries, and fail.
    mutating func removeUnfinishedSnapshot(path: String) {
        guard let before = endBeforeSnapshot, let snapshot = snapshots.popLast() else { return }
        (end, checksum, lastIndex) = before
        tornTail = WALDamage(path: path, offset: end.offset, reason: .unfinishedSnapshot(snapshot.index))
        endBeforeSnapshot = nil
    }

    /// The last index that an entry or a committed snapshot covers.
    package var coveredIndex: LogIndex {
        max(lastEntryIndex, committedSnapshots.last?.index ?? 0)
    }
}

/// The contents collected so far, with the checks that a new record must pass.
private struct WALContentsBuilder {
    enum Fault: Error {
        case damage(WALDamage.Reason)
        case mismatch(WALError)

        func error(_ reader: borrowing WALReader, _ position: WALReader.Position) -> WALError {
            switch self {
            case .damage(let reason): reader.damage(reason, at: position)
            case .mismatch(let error): error
            }
        }
    }

    let start: WALSnapshot?
    let wantsRecord: Bool
    let checksummed: LogIndex?
    var contents = WALContents()
    var foundStart = false
    var entries: CollectedEntries = CollectedEntries(nil)
    private var hasMetadata = false

    init(start: WALSnapshot?, wantsRecord: Bool, checksummed: LogIndex?) {
        self.start = start
        self.wantsRecord = wantsRecord
        self.checksummed = checksummed
    }

    mutating func add(_ record: WALRecord) throws(Fault) {
        let data = record.data
        switch WALRecordType(rawValue: record.type) {
        case .metadata?: try addMetadata(data)
        case .entry?: try addEntry(decode { () throws(WireError) in try Entry(decoding: data) })
        case .state?: try addHardState(decode { () throws(WireError) in try HardState(decoding: data) }, data)
        case .crc?: break
        case .snapshot?: try addSnapshot(decode { () throws(WireError) in try WALSnapshot(decoding: data) })
        case nil: throw .damage(.unknownType(record.type))
        }
    }

    private func decode<Message>(_ body: () throws(WireError) -> Message) throws(Fault) -> Message {
        do throws(WireError) {
            return try body()
        } catch {
            throw .damage(.undecodable(error))
        }
    }

    private mutating func addMetadata(_ data: Bytes) throws(Fault) {
        guard !hasMetadata || data == contents.metadata else { throw .damage(.conflictingMetadata) }
        hasMetadata = true
        contents.metadata = data
    }

    private mutating func addEntry(_ entry: Entry) throws(Fault) {
        if entry.term == 0 || entry.index == 0 { throw .damage(.implausible("entry without term or index")) }
        if entry.type == .confChange && entry.data.isEmpty {
            throw .damage(.implausible("configuration change without content"))
        }
        contents.lastIndex = entry.index
        contents.recordPosition(of: entry)
        // If the log has several records for an index, the last one counts.
        if entry.index == checksummed { contents.entryChecksum = CRC32C.checksum(entry.data) }
        guard let start, entry.index > start.index else { return }
        let last = entries.lastIndex ?? start.index
        guard entry.index - 1 <= last else {
            throw .damage(
                .entryGap(
                    snapshot: WALSnapshotPosition(start),
                    index: entry.index,
                    term: entry.term,
                    read: Int(last - start.index)
                )
            )
        }
        entries.removeAll(from: entry.index)
        if let previous = entries.lastTerm, previous > entry.term {
            throw .damage(.implausible("entry \(entry.index) of term \(entry.term) after one of term \(previous)"))
        }
        entries.append(entry)
    }

    private mutating func addHardState(_ state: HardState, _ data: Bytes) throws(Fault) {
        guard state.term > 0, state.term >= contents.hardState.term, hasOnlyVarints(data) else {
            throw .damage(.implausible("hard state of term \(state.term) after term \(contents.hardState.term)"))
        }
        contents.hardState = state
    }

    /// Whether the data has only integer fields, as a hard state does. An entry also has a field for its data. So this
    /// detects an entry whose damaged type makes it look like a hard state.
    private func hasOnlyVarints(_ data: Bytes) -> Bool {
        var reader = WireReader(data)
        do throws(WireError) {
            while let field = try reader.next() {
                guard field.type == .varint else { return false }
                try reader.skip(field)
            }
            return true
        } catch {
            return false
        }
    }

    private mutating func addSnapshot(_ snapshot: WALSnapshot) throws(Fault) {
        contents.snapshots.append(snapshot)
        contents.lastIndex = max(contents.lastIndex, snapshot.index)
        guard wantsRecord, let start, snapshot.index == start.index else { return }
        guard snapshot.term == start.term else {
            throw .mismatch(.snapshotMismatch(WALSnapshotPosition(start), recordedTerm: snapshot.term))
        }
        if contents.isReplaced(by: snapshot) { entries.removeAll(from: 0) }
        foundStart = true
    }
}
