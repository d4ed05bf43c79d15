// Creates a log, opens one for appending, and reads one that another process may be using.

package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages

extension WriteAheadLog {
    /// Creates a log whose first segment has the metadata, a record of the empty snapshot, and the first entries and hard
    /// state. The segment gets its name only when it is complete and durable.
    ///
    /// The directory is never replaced, because it may be a mount point, or a link to another disk.
    package static func create(
        _ fileSystem: any FileSystem,
        _ directory: String,
        metadata: Bytes,
        entries: [Entry] = [],
        hardState: HardState = HardState(),
        options: Options = Options()
    ) throws(WALError) -> WriteAheadLog {
        guard try mapFileError({ () throws(FileError) in try WALDirectory.isVacant(fileSystem, directory) }) else {
            throw .exists(directory: directory)
        }
        let temporary = "\(directory)/\(WALDirectory.firstTemporaryName)"
        do throws(FileError) {
            try fileSystem.createDirectory(directory, mode: WALFormat.directoryMode)
            return try create(fileSystem, directory, as: temporary, metadata, entries, hardState, options)
        } catch {
            try? fileSystem.remove(temporary)
            throw .file(error)
        }
    }

    private static func create(
        _ fileSystem: any FileSystem,
        _ directory: String,
        as temporary: String,
        _ metadata: Bytes,
        _ entries: [Entry],
        _ hardState: HardState,
        _ options: Options
    ) throws(FileError) -> WriteAheadLog {
        let name = WALFileName(sequence: 0, firstIndex: 0)
        let preparation = SegmentPreparation(fileSystem: fileSystem, path: temporary, sizeBytes: options.segmentSizeBytes)
        let first = OpenSegment(name: name, path: "\(directory)/\(name)", file: try preparation.run().file)
        var log = WriteAheadLog(
            fileSystem: fileSystem,
            directory: directory,
            options: options,
            metadata: metadata,
            hardState: HardState(),
            lastIndex: 0,
            offset: 0,
            segments: [first],
            encoder: FrameEncoder(checksum: 0)
        )
        log.writeHeader()
        log.append(WALSnapshot(index: 0, term: 0, confState: nil))
        log.append(entries, hardState)
        try log.flush()
        try log.synchronize()
        try fileSystem.rename(temporary, to: first.path)
        try fileSystem.syncDirectory(directory)
        try fileSystem.syncDirectory(parentDirectory(of: directory))
        return log
    }

    /// Opens a log for appending, and reads it from `snapshot` on (see `takeContents`). An unfinished write at the end
    /// is cut off, after a copy of the segment was made if it fits. Damage is an error and leaves the log unchanged.
    /// - Parameter keepsCopy: whether to make that copy also if the last record is whole.
    package static func open(
        _ fileSystem: any FileSystem,
        _ directory: String,
        at snapshot: WALSnapshot,
        options: Options = Options(),
        keepsCopy: Bool = false,
        retention: EntryRetention? = nil
    ) throws(WALError) -> WriteAheadLog {
        let listing = try WALDirectory(fileSystem, directory)
        let segments = try listing.open(try listing.segments(from: snapshot.index), in: fileSystem, writing: true)
        guard let tail = segments.last else { preconditionFailure("no segment was wanted") }
        do throws(WALError) {
            var contents = try WALContents(segments, from: snapshot, retention: retention)
            try mapFileError { () throws(FileError) in
                // A crash leaves the prepared segment behind. On a full disk, its space lets the member start and compact.
                for number in 0...1 where try fileSystem.status("\(directory)/\(number).tmp") != nil {
                    try fileSystem.remove("\(directory)/\(number).tmp")
                }
                if contents.tornTail != nil || keepsCopy {
                    contents.brokenCopy = try WALRepair.copyBroken(tail, end: contents.end.offset, in: fileSystem)
                    contents.lacksCopy = contents.brokenCopy == nil
                }
                contents.removeUnfinishedSnapshot(path: tail.path)
                try WALRepair.clear(tail.file, from: contents.end.offset)
                // Go's repair may have shortened the file, so it is preallocated again. Errors are ignored, because
                // this only makes syncs faster: a sync takes longer after writes that lengthen the file.
                if try tail.file.size() < options.segmentSizeBytes {
                    try? tail.file.preallocate(to: options.segmentSizeBytes)
                }
                // A process that was killed may have left its last records, and the name of the tail, only in memory. From now on,
                // this member tells others that it has these records.
                if !options.unsafeNoSynchronization {
                    try tail.file.synchronizeData()
                    try fileSystem.syncDirectory(directory)
                }
            }
            return WriteAheadLog(
                fileSystem: fileSystem,
                directory: directory,
                options: options,
                metadata: contents.metadata,
                hardState: contents.hardState,
                lastIndex: contents.lastIndex,
                offset: contents.end.offset,
                segments: segments,
                encoder: FrameEncoder(checksum: contents.checksum),
                contents: contents
            )
        } catch {
            for segment in segments { segment.file.close() }
            throw error
        }
    }

    /// Reads a log without locking or changing it, from `snapshot` on.
    package static func read(
        _ fileSystem: any FileSystem,
        _ directory: String,
        at snapshot: WALSnapshot,
        retention: EntryRetention? = nil
    ) throws(WALError) -> WALContents {
        let listing = try WALDirectory(fileSystem, directory)
        return try read(fileSystem, listing, try listing.segments(from: snapshot.index), from: snapshot, retention: retention)
    }

    /// Reads a whole log except its entries, without locking or changing it. A restart uses this to choose the snapshot
    /// from which it begins.
    /// - Parameter checksummed: the index of an entry whose checksum the caller needs, see `WALContents.entryChecksum`.
    package static func scan(
        _ fileSystem: any FileSystem, _ directory: String, checksummed: LogIndex? = nil
    ) throws(WALError) -> WALContents {
        let listing = try WALDirectory(fileSystem, directory)
        if listing.segments.isEmpty { throw .noFiles(directory: directory) }
        return try read(fileSystem, listing, listing.segments[...], from: nil, checksummed: checksummed)
    }

    /// Why the log may have had durable records behind its end; nil if nothing shows that. A power failure can leave the same signs.
    /// - Parameter scanned: the result of `scan`.
    package static func signOfLoss(
        _ fileSystem: any FileSystem, _ directory: String, _ scanned: WALContents, options: Options
    ) throws(WALError) -> String? {
        guard let name = try WALDirectory(fileSystem, directory).segments.last else { return nil }
        return try mapFileError { () throws(FileError) in
            let file = try fileSystem.open("\(directory)/\(name)", .read), end = scanned.end.offset
            defer { file.close() }
            if try WALRepair.hasHole(file, from: end) { return "records follow a hole after offset \(end) of \(name)" }
            return end >= options.segmentSizeBytes ? "\(name) is full, but no segment follows" : nil
        }
    }

    /// The snapshots from which a restart may begin, oldest first: those that have a record and are committed.
    package static func validSnapshots(
        _ fileSystem: any FileSystem,
        _ directory: String
    ) throws(WALError) -> [WALSnapshot] {
        try scan(fileSystem, directory).committedSnapshots
    }

    /// Reads the entries after `index` for tools that show the log. Neither locks nor changes the log. Unlike `read`, this needs no
    /// snapshot record at `index`.
    package static func inspect(
        _ fileSystem: any FileSystem,
        _ directory: String,
        after index: LogIndex,
        retention: EntryRetention? = nil
    ) throws(WALError) -> WALContents {
        let listing = try WALDirectory(fileSystem, directory)
        let start = WALSnapshot(index: index, term: 0)
        return try read(fileSystem, listing, try listing.segments(from: index), from: start, wantsRecord: false, retention: retention)
    }

    private static func read(
        _ fileSystem: any FileSystem,
        _ listing: WALDirectory,
        _ names: ArraySlice<WALFileName>,
        from start: WALSnapshot?,
        wantsRecord: Bool = true,
        checksummed: LogIndex? = nil,
        retention: EntryRetention? = nil
    ) throws(WALError) -> WALContents {
        let segments = try listing.open(names, in: fileSystem, writing: false)
        defer {
            for segment in segments { segment.file.close() }
        }
        return try WALContents(segments, from: start, wantsRecord: wantsRecord, checksummed: checksummed, retention: retention)
    }
}
