// Owns the WAL and the snapshot files. Everything that it acknowledges is durable.
//
// All appends of a batch are written and synced together. A failed write or sync is final: the writer keeps the error,
// acknowledges nothing more, and its host stops the member.

package import EtcdBase
import EtcdFileIO
package import EtcdRaftMessages
package import EtcdWAL

package enum LogRequest: Sendable {
    case append(LogAppend)
    /// Write `<term>-<index>.snap` and the WAL's snapshot record, and release older segments.
    case saveSnapshot(Snapshot)
    /// Keep the segments with the entries from this index on, although a snapshot covers them.
    case keepSegments(from: LogIndex)
    /// Fail if a restart would not find the log.
    case checkFiles

    package var hasEntries: Bool { if case .append(let append) = self { !append.entries.isEmpty } else { false } }

    /// Whether the request contains more than a new commit index. Nobody waits for the commit index alone.
    package var isUrgent: Bool {
        guard case .append(let append) = self else { return true }
        // Without new entries or a new term, the response of the storage repeats that of an earlier append.
        return !append.entries.isEmpty || append.mustSync
            || append.responses.contains { $0.type != .storageAppendResponse || $0.hasSnapshot }
    }
}

package enum LogReply: Sendable {
    /// The responses of an append that is now durable.
    case appended([Message])
    case snapshotSaved(Snapshot)
    /// The WAL has recorded a snapshot from the leader, so the snapshot's database may replace the current one. The messages tell
    /// Raft that the snapshot is saved. Raft must get them only after the database was replaced.
    case snapshotRecorded(Snapshot, [Message])
}

package struct WALWriter: ~Copyable {
    private var log: WriteAheadLog
    private let snapshots: SnapshotFiles
    private var snapshotIndex: LogIndex = 0
    private var keptIndex: LogIndex = .max
    /// Bytes written to the WAL since the start.
    package private(set) var bytesWritten: UInt64 = 0

    package init(log: consuming WriteAheadLog, snapshots: SnapshotFiles) {
        self.log = log
        self.snapshots = snapshots
    }

    /// Carries out the requests in order. Everything in the replies is durable.
    package mutating func receive(_ batch: [LogRequest]) throws(WALError) -> [LogReply] {
        var replies: [LogReply] = []
        replies.reserveCapacity(batch.count)
        for request in batch {
            switch request {
            case .append(let append):
                if let snapshot = append.snapshot {
                    try commit()
                    // The snapshot file is written first, because the WAL's snapshot record promises that the file exists.
                    try write(snapshot)
                    log.append(snapshot.metadata.record)
                    // The commit index comes before the entries. If a crash left the entries without it, the snapshot's record
                    // would not count, and the log could not be read because of the gap before the entries.
                    if var state = append.hardState, !append.entries.isEmpty {
                        state.commit = snapshot.metadata.index
                        log.append([], state)
                    }
                }
                log.append(append.entries, append.hardState ?? HardState())
                if let snapshot = append.snapshot {
                    try commit()
                    releaseSegments(snapshot: snapshot.metadata.index)
                    replies.append(.snapshotRecorded(snapshot, append.responses))
                } else if !append.responses.isEmpty {
                    replies.append(.appended(append.responses))
                }
            case .keepSegments(let index):
                keptIndex = index
                releaseSegments(snapshot: snapshotIndex)
            case .checkFiles: try log.checkFiles()
            case .saveSnapshot(let snapshot):
                try commit()
                try save(snapshot)
                replies.append(.snapshotSaved(snapshot))
            }
        }
        try commit()
        return replies
    }

    private mutating func commit() throws(WALError) {
        bytesWritten += UInt64(try log.commit().bytesWritten)
    }

    private mutating func save(_ snapshot: Snapshot) throws(WALError) {
        // The snapshot file is written first, because the WAL's snapshot record promises that the file exists.
        try write(snapshot)
        try log.saveSnapshot(snapshot.metadata.record)
        releaseSegments(snapshot: snapshot.metadata.index)
    }

    private mutating func releaseSegments(snapshot index: LogIndex) {
        snapshotIndex = index
        log.releaseSegments(before: min(snapshotIndex, keptIndex))
    }

    private func write(_ snapshot: Snapshot) throws(WALError) {
        do throws(FileError) {
            try snapshots.save(snapshot)
        } catch {
            throw .file(error)
        }
    }

    package var needsSegment: Bool { log.needsSegment }

    /// Prepares the next segment while the writer is idle. Ignores errors, because the writer tries again when it needs the
    /// segment.
    package mutating func prepareNextSegment() {
        try? log.prepareNextSegment()
    }

    package consuming func close() throws(WALError) {
        try log.close()
    }
}

extension SnapshotMetadata {
    /// The snapshot's record in the WAL.
    fileprivate var record: WALSnapshot { WALSnapshot(index: index, term: term, confState: confState) }
}
