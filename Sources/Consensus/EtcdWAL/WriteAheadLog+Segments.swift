// Writes to the tail segment, and begins new segments.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages

extension WriteAheadLog {
    /// How many zeroes are written ahead at a time. Measured with batches of 15 KB: more zeroes would make some syncs much longer, and
    /// fewer would save less.
    static let zeroesAheadBytes = 256 << 10
    /// After a large write, this many small ones get no zeroes ahead. If small and large writes alternate, the large ones would use up
    /// the zeroes at once, and the small ones would wait for them.
    static let smallWritesWithoutZeroes = 8

    /// The job that prepares the next segment; nil if one is prepared. `run` it on any thread, then `adopt` the result.
    package var nextPreparation: SegmentPreparation? {
        if prepared != nil || failure != nil { return nil }
        return SegmentPreparation(
            fileSystem: fileSystem,
            path: "\(directory)/\(preparedCount % 2).tmp",
            sizeBytes: options.segmentSizeBytes
        )
    }

    /// Whether the tail is half full, and the next segment has no space yet.
    package var needsSegment: Bool { prepared == nil && offset >= options.segmentSizeBytes / 2 }

    /// Takes over a prepared segment.
    package mutating func adopt(_ segment: PreparedSegment) {
        precondition(prepared == nil)
        prepared = segment
        hasFailedToPrepare = false
        preparedCount += 1
    }

    /// Prepares the next segment on this thread, if none is prepared. An error does not harm the log, because `cut`
    /// tries again. Until then or until `checkFiles`, this does nothing, because each write would otherwise cause an attempt.
    package mutating func prepareNextSegment() throws(WALError) {
        guard !hasFailedToPrepare, let preparation = nextPreparation else { return }
        do throws(FileError) {
            adopt(try preparation.run())
        } catch {
            hasFailedToPrepare = true
            throw .file(error)
        }
    }

    /// Writes the buffer at the end of the tail segment.
    mutating func flush() throws(FileError) {
        let file = tail.file
        let start = offset
        let count = encoder.count
        do throws(FileError) {
            try encoder.drain { (frames) throws(FileError) in try file.write(frames, at: start) }
        } catch {
            // The failed write may have left a part of a frame, which would look like damage at the next start. This
            // part is therefore cut off, if the disk allows it.
            try? file.truncate(to: start)
            throw namingTail(error)
        }
        offset += UInt64(count)
        writesWithoutZeroes = count > Self.zeroesAheadBytes / 4 ? Self.smallWritesWithoutZeroes + 1 : max(0, writesWithoutZeroes - 1)
        if offset > writtenEnd { writeZeroesAhead(afterWriteOf: count) }
    }

    /// Writes zeroes after the records, so that the next syncs take less time. A sync after the first write to a preallocated part of
    /// a file also has to write the file system's journal, which doubles its duration.
    private mutating func writeZeroesAhead(afterWriteOf count: Int) {
        writtenEnd = offset
        // Large writes would soon reach the next such part, and writing everything twice would take longer than the journal.
        guard writesWithoutZeroes == 0, !options.unsafeNoSynchronization, offset < options.segmentSizeBytes else { return }
        writtenEnd = min(offset + UInt64(Self.zeroesAheadBytes), options.segmentSizeBytes)
        // An error does not matter, because this part reads as zeroes anyway.
        try? tail.file.writeZeroes(from: offset, to: writtenEnd, forWritesOf: count)
    }

    /// Makes what was written to the tail segment durable.
    mutating func synchronize() throws(FileError) {
        do throws(FileError) {
            if !options.unsafeNoSynchronization { try tail.file.synchronizeData() }
        } catch {
            throw namingTail(error)
        }
        mustSynchronize = false
    }

    /// An open file knows only the temporary name with which it was prepared, and an operator would not find that one.
    private func namingTail(_ error: FileError) -> FileError {
        FileError(operation: error.operation, path: tail.path, number: error.number, reason: error.reason)
    }

    /// Ends the tail segment and begins the next one, which gets its final name only when its first records are
    /// durable. Returns the new segment's path.
    mutating func cut() throws(FileError) -> String {
        try tail.file.truncate(to: offset)
        try synchronize()
        if let preparation = nextPreparation { adopt(try preparation.run(mayBeEmpty: true)) }
        guard let next = prepared.take() else { preconditionFailure("a segment was just prepared") }

        let name = WALFileName(sequence: tail.name.sequence + 1, firstIndex: lastIndex + 1)
        let path = "\(directory)/\(name)"
        segments.append(OpenSegment(name: name, path: path, file: next.file))
        offset = 0
        writtenEnd = 0
        writeHeader()
        if !hardState.isEmpty { encoder.append(hardState) }
        try flush()
        try synchronize()
        try fileSystem.rename(next.path, to: path)
        try fileSystem.syncDirectory(directory)
        return path
    }

    /// Encodes the records with which every segment begins.
    mutating func writeHeader() {
        encoder.appendChecksum()
        encoder.append(.metadata, metadata)
    }
}
