// The write-ahead log in etcd's format, open for appending. It keeps the entries, terms and votes that a member has
// acknowledged.
//
// The log belongs to one writer. It is synchronous and has neither threads nor clocks. `append` encodes records into a
// buffer. `commit` writes the buffer with one write, and syncs it if any record must be durable before it is
// acknowledged. The writer appends all waiting records and then commits once, so that they share one sync.
//
// Invariants
//   - All bytes of the tail segment from `offset` on are zero, unless a write failed and the log is unusable.
//   - The log has the lock of every segment in `segments`. The last one is the tail.
//   - After a failed write or sync nothing more is written. It is unknown then which bytes are on disk, and a second
//     sync that succeeds would prove nothing.

package import EtcdBase
import EtcdFileIO
package import EtcdRaftMessages

/// An open log. It has more than 15 properties because a commit may write records, zeroes ahead of them and a new segment, and a failure of
/// one of these must stop the others.
package struct WriteAheadLog: ~Copyable {
    /// The settings of a log.
    package struct Options: Sendable {
        /// The size to which segments are preallocated. A segment that has reached it is full.
        package var segmentSizeBytes: UInt64
        /// Skips all syncs (`--unsafe-no-fsync`), so that a power failure may lose acknowledged writes. Only for tests
        /// of other parts.
        package var unsafeNoSynchronization: Bool

        package init(segmentSizeBytes: UInt64 = WALFormat.segmentSizeBytes, unsafeNoSynchronization: Bool = false) {
            precondition(segmentSizeBytes > 0)
            self.segmentSizeBytes = segmentSizeBytes
            self.unsafeNoSynchronization = unsafeNoSynchronization
        }
    }

    /// The result of a commit, for the host's metrics and log lines.
    package struct Commit: Sendable, Equatable {
        package var bytesWritten = 0
        /// Whether the commit synced the file. If not, nothing in the batch needed it.
        package var didSynchronize = false
        /// The path of the new segment, if this commit began one.
        package var newSegment: String?
    }

    let fileSystem: any FileSystem
    package let directory: String
    package let options: Options
    package let metadata: Bytes
    /// The last hard state appended.
    package internal(set) var hardState: HardState
    /// The index of the last entry or snapshot appended.
    package internal(set) var lastIndex: LogIndex
    /// The offset of the next frame in the tail segment.
    package internal(set) var offset: UInt64
    /// The end of the records and of the zeroes written after them. The rest of the tail segment is only preallocated.
    var writtenEnd: UInt64 = 0
    /// How many writes get no zeroes ahead, beginning with the last one.
    var writesWithoutZeroes = 0

    var segments: [OpenSegment]
    var encoder: FrameEncoder
    /// Whether something in the buffer must be durable before it is acknowledged.
    var mustSynchronize = false
    var prepared: PreparedSegment?
    /// The number of segments prepared so far. It determines the temporary name of the next one. Two names alternate, because the
    /// previous segment may still have its temporary name.
    var preparedCount = 0
    /// Whether the next segment could not be prepared in advance.
    var hasFailedToPrepare = false
    var failure: FileError?
    var contents: WALContents?

    /// The tail segment's path.
    package var tailPath: String { tail.path }

    var tail: OpenSegment {
        guard let last = segments.last else { preconditionFailure("a log without segments") }
        return last
    }

    /// Returns what `open` has read: the metadata, hard state and entries from the snapshot on. Later calls return nil, because
    /// the log keeps no copy.
    package mutating func takeContents() -> WALContents? {
        contents.take()
    }

    // MARK: Appending

    /// Encodes entries, then the hard state unless it is empty. Nothing is written before `commit`.
    package mutating func append(_ entries: [Entry], _ newState: HardState) {
        for entry in entries { encoder.append(entry) }
        if let last = entries.last {
            lastIndex = last.index
            mustSynchronize = true
        }
        if newState.isEmpty { return }
        // A new vote or term must be durable, because other members may rely on it. A new commit index need not be, because the
        // leader sends it again.
        if newState.term != hardState.term || newState.vote != hardState.vote { mustSynchronize = true }
        encoder.append(newState)
        hardState = newState
    }

    /// Encodes a snapshot record. The snapshot itself must be durable before this call.
    package mutating func append(_ snapshot: WALSnapshot) {
        precondition(snapshot.index == 0 || snapshot.confState != nil, "a snapshot record without its configuration")
        encoder.append(.snapshot, snapshot.encoded())
        lastIndex = max(lastIndex, snapshot.index)
        mustSynchronize = true
    }

    /// Writes everything that was appended with one write, syncs it if necessary, and begins a new segment if this one is full.
    @discardableResult
    package mutating func commit() throws(WALError) -> Commit {
        if let failure { throw .unusable(because: failure) }
        guard !encoder.isEmpty else { return Commit() }
        do throws(FileError) {
            var done = Commit(bytesWritten: encoder.count)
            try flush()
            if offset >= options.segmentSizeBytes {
                done.newSegment = try cut()
                done.didSynchronize = true
            } else if mustSynchronize {
                try synchronize()
                done.didSynchronize = true
            }
            return done
        } catch {
            failure = error
            throw .file(error)
        }
    }

    /// `append` and `commit` of one batch.
    @discardableResult
    package mutating func save(_ entries: [Entry], _ hardState: HardState) throws(WALError) -> Commit {
        append(entries, hardState)
        return try commit()
    }

    /// Records a snapshot; durable when this returns.
    @discardableResult
    package mutating func saveSnapshot(_ snapshot: WALSnapshot) throws(WALError) -> Commit {
        append(snapshot)
        return try commit()
    }

    /// Makes everything written durable, commit indexes included.
    package mutating func synchronizeAll() throws(WALError) {
        try commit()
        do throws(FileError) {
            try synchronize()
        } catch {
            failure = error
            throw .file(error)
        }
    }

    /// Closes and unlocks the segments that have nothing from `index` on, so that they can be purged. The segment that
    /// contains `index` stays, and so does the tail.
    package mutating func releaseSegments(before index: LogIndex) {
        let firstLater = segments.firstIndex { $0.name.firstIndex >= index } ?? segments.count
        let released = firstLater - 1
        guard released > 0 else { return }
        for segment in segments[..<released] { segment.file.close() }
        segments.removeFirst(released)
    }

    /// Throws if a segment in use was deleted, emptied or replaced. Nothing more is written then.
    package mutating func checkFiles() throws(WALError) {
        // A purge may have made room for the next segment.
        hasFailedToPrepare = false
        guard let lost = segments.last(where: { fileSystem.hasLost($0.file, at: $0.path, sizeMin: $0.name == tail.name ? offset : 0) })
        else { return }
        let error = FileError(operation: "check", path: lost.path, number: 0, reason: "the file was deleted, emptied or replaced")
        failure = error
        throw .file(error)
    }

    /// Makes the last writes durable and closes the files.
    package consuming func close() throws(WALError) {
        defer {
            if let prepared {
                prepared.file.close()
                // Errors are ignored: a file that remains is emptied when its name is used again.
                try? fileSystem.remove(prepared.path)
            }
            for segment in segments {
                // A program that another thread is starting can still have the file, and with it the lock.
                try? segment.file.unlock()
                segment.file.close()
            }
        }
        if failure == nil { try synchronizeAll() }
    }
}
