// The directory that a member writes backups into. Several members can use the same directory: each writes its own files.
// A bucket is read and pruned like a directory. Its files are written into a local one, the spool, and uploaded when they are finished.
//
// After a start, a writer calls `completeInterruptedFiles` and then `continuation`. If `continuation` returns a position, the
// writer begins a log file at this position. Otherwise it begins a new chain (`BackupPosition.newChain`, `lineage`) and a full snapshot. After
// each finished log file, the writer begins the next one. It publishes each snapshot in the log that continues the snapshot.

package import EtcdBase
package import EtcdFileIO

package struct BackupDirectory: Sendable {
    /// A writer uploads a file to its bucket each minute, so one that has been silent for this long has stopped, or is cut off.
    package static let silenceOfStoppedWriter: Duration = .seconds(120)

    private enum Place {
        case directory(any FileSystem)
        case bucket(BucketView)
    }

    /// Or the URL of a bucket.
    package let path: String
    private let place: Place
    package var key: BackupKey?
    /// Files that never reached the bucket, and are read as if they had.
    var spool: (files: [BackupFile], entries: UInt64, disk: any FileSystem)?
    /// Gets the number of bytes whenever a log file, or a part of a snapshot, has been checked.
    private(set) var didCheck: @Sendable (Int) -> Void = { _ in }

    /// - Parameter key: encrypts new files, and decrypts those whose names end in `.sealed`.
    package init(_ path: String, fileSystem: any FileSystem, key: BackupKey? = nil) {
        self.path = path
        place = .directory(fileSystem)
        self.key = key
    }

    /// A view of a bucket for one operation: after a failed request, all others fail, too. See `requireAnswers`.
    /// - Parameter awaited: snapshots that count as present, because they are about to be uploaded.
    package init(_ store: any ObjectStore, key: BackupKey?, awaited: [BackupFile] = []) {
        (path, place, self.key) = (store.url, .bucket(BucketView(store, awaited: awaited)), key)
    }

    var bucket: BucketView? { if case .bucket(let view) = place { view } else { nil } }
    package var isBucket: Bool { bucket != nil }
    /// The URLs of some folders in the last listing of a bucket.
    package var folders: [String] { bucket?.folders.map { "\(path)/\($0)" } ?? [] }

    /// Throws if a request to the bucket has failed. All that was concluded since then is void, also other errors.
    package func requireAnswers() throws(BackupError) { try bucket?.requireAnswers() }

    /// Runs `body`, and replaces its result or its error with that of a failed request.
    package func answering<Value>(_ body: () throws -> Value) throws -> Value {
        let result: Result<Value, any Error> = Result(catching: body)
        try requireAnswers()
        return try result.get()
    }

    /// The same directory, which tells `report` how many more bytes of log files were read, or of snapshots checked.
    package func reporting(to report: @escaping @Sendable (Int) -> Void) -> BackupDirectory {
        var directory = self
        directory.didCheck = report
        return directory
    }

    var isSealed: Bool { key != nil }

    func path(_ name: BackupFileName) -> String { "\(path)/\(name)" }

    private func mapped<R: ~Copyable>(_ body: (any FileSystem) throws(FileError) -> R) throws(BackupError) -> R {
        guard case .directory(let fileSystem) = place else { preconditionFailure("a bucket's files are written in the spool") }
        do throws(FileError) { return try body(fileSystem) } catch { throw .file(error) }
    }

    // MARK: Writing

    /// Creates the directory if it is missing.
    package func create() throws(BackupError) {
        try mapped { (disk) throws(FileError) in try disk.createDirectory(path, mode: 0o700) }
        try syncName(of: path)
    }

    private func syncName(of path: String) throws(BackupError) {
        try mapped { (disk) throws(FileError) in try disk.syncName(of: path) }
    }

    /// Locks the files of a member, so that a member of another cluster with the same identifier neither finishes nor removes them. All
    /// clusters of one member with etcd's default settings have the same identifiers.
    /// - Returns: the lock, which lasts until the file is closed.
    package func lock(_ source: BackupSource) throws(BackupError) -> any File {
        let file = try mapped { (disk) throws(FileError) in
            try disk.open("\(path)/.writer-\(hexadecimal(source.memberID))", .createOrOpen)
        }
        // Some network file systems have no locks. The backup then works without.
        if let isLocked = try? file.tryLock(), !isLocked { throw .inUse(path: path) }
        return file
    }

    /// Begins a log file.
    /// - Parameter position: where the file begins. This is the `position` of the previous file's writer, the result of
    ///   `continuation`, or the beginning of a new chain.
    package func beginLog(after position: BackupPosition) throws(BackupError) -> BackupLogWriter {
        try BackupLogWriter(self, after: position)
    }

    /// Begins a full snapshot.
    /// - Parameter mark: when the snapshot was taken, and the applied index and the revision in its database.
    package func beginSnapshot(of source: BackupSource, at mark: BackupMark) throws(BackupError) -> BackupSnapshotWriter {
        try BackupSnapshotWriter(self, of: source, at: mark)
    }

    func createFile(_ path: String) throws(BackupError) -> any File {
        let file: any File = try mapped { (disk) throws(FileError) in try disk.open(path, .createOrTruncate) }
        try syncName(of: path)
        return file
    }

    /// Gives a complete file its final name.
    func publish(_ partial: String, as name: BackupFileName) throws(BackupError) -> BackupFile {
        let target: String = path(name)
        try mapped { (disk) throws(FileError) in try disk.rename(partial, to: target) }
        try syncName(of: target)
        return BackupFile(folder: path, name: name, sizeBytes: try sizeBytes(at: target) ?? 0)
    }

    /// Finishes the log files that this member left incomplete when it stopped, and removes its incomplete snapshots.
    /// - Returns: the finished files, and the reasons why others stay as they are. For instance, they may need an earlier key.
    /// - Throws: if a file cannot be read or written now. A later call can succeed.
    package func completeInterruptedFiles(
        of source: BackupSource
    ) throws(BackupError) -> (finished: [BackupFile], unreadable: [BackupError]) {
        var (finished, unreadable): ([BackupFile], [BackupError]) = ([], [])
        // Incomplete snapshots are removed first, because they may have filled the disk, and finishing the log files needs space.
        try removePartialSnapshots(of: source)
        for file in try files() {
            guard case .partialLog(_, source.memberID, _, _) = file.name else { continue }
            let contents: BackupLogContents
            do throws(BackupError) {
                contents = try logContents(file)
            } catch {
                switch error {
                // Without its header, the file cannot have entries.
                case .incompleteBeginning: try remove(file)
                case .damaged, .otherKey: unreadable.append(error)
                default: throw error
                }
                continue
            }
            // The valid part is copied: to continue an encrypted file would use nonces twice.
            var log = try BackupLogWriter(self, after: contents.start, suffix: ".copy")
            try log.append(contents)
            finished.append(try log.finish())
            try remove(file)
        }
        return (finished, unreadable)
    }

    package func removePartialSnapshots(of source: BackupSource) throws(BackupError) {
        for file in try files() {
            if case .partialSnapshot(_, source.memberID, _) = file.name { try remove(file) }
        }
    }

    private func remove(_ file: BackupFile) throws(BackupError) {
        try mapped { (disk) throws(FileError) in try disk.remove(file.path) }
    }

    /// Notes that the history, up to its present end, continues nothing and is not restored unasked.
    /// - Returns: the path of the note.
    package func abandon(_ history: BackupHistory) throws -> String {
        let name = BackupFileName.abandonment(history: history.id, index: history.lastIndex, time: history.lastTime)
        let text = Bytes("History \(history.name) is abandoned. Remove this file to take that back.\n")
        if history.abandonments.contains(where: { $0.name == name }) { return path(name) }
        guard let bucket else {
            let file = try createFile(path(name))
            defer { file.close() }
            try file.write(text, at: 0)
            return path(name)
        }
        try bucket.store.write(name.description, sizeBytes: UInt64(text.count)) { text[Int($0.lowerBound)..<Int($0.upperBound)] }
        return path(name)
    }

    /// - Parameter removed: is called after each removal.
    package func remove(_ files: [BackupFile], removed: (BackupFile) -> Void) throws(BackupError) {
        if let bucket {
            var rest: ArraySlice<BackupFile> = files[...]
            while !rest.isEmpty {
                // A snapshot must be gone before the logs that name it, or nobody would know its history.
                let count: Int = max(1, rest.prefix(BucketView.requestsAtOnce).prefix { !$0.name.isSnapshot }.count)
                try bucket.remove(rest.prefix(count).map(\.name.description))
                rest.prefix(count).forEach(removed)
                rest = rest.dropFirst(count)
            }
            return
        }
        for file in files {
            try remove(file)
            removed(file)
        }
        if let file = files.last { try syncName(of: file.path) }
    }

    // MARK: Reading

    func listing() throws(BackupError) -> BackupListing {
        if let bucket { try bucket.files(adding: spool?.files ?? []) } else { BackupListing(try files(), in: path) }
    }

    /// All files of backups in the directory, those of each kind in the order of their names. Other files are ignored.
    package func files() throws(BackupError) -> [BackupFile] {
        if isBucket { return Array(try listing()) }
        return try mapped { (disk) throws(FileError) in
            var files: [BackupFile] = []
            for text in try disk.list(path) {
                guard let name = BackupFileName(text) else { continue }
                let target = path(name)
                let sizeBytes = try disk.status(target)?.sizeBytes
                // A file can be renamed or removed while the names are read. `contents` finds an unfinished log also under its new name.
                if sizeBytes == nil {
                    guard case .partialLog = name else { continue }
                }
                files.append(BackupFile(folder: path, name: name, sizeBytes: sizeBytes ?? 0))
            }
            return files
        }
    }

    /// All snapshots, and at least some files after each of these entries and names. A small bucket takes one request.
    package func glance(near indexes: [LogIndex], after names: [String] = []) throws(BackupError) -> BackupGlance {
        guard let bucket else { return BackupGlance(files: try files(), parts: [("", BackupGlance.end)]) }
        // An idle time has many files without entries, which come before the next one that has some.
        return try bucket.glance(after: names + indexes.map { paddedHexadecimal($0 + 1) }.flatMap { ["log-\($0)", "log-\($0)-\($0)"] })
    }

    /// - Returns: nil if there is no such file.
    package func sizeBytes(at path: String) throws(BackupError) -> UInt64? {
        try mapped { (disk) throws(FileError) in try disk.status(path)?.sizeBytes }
    }

    func input(_ path: String, isSealed: Bool) throws(BackupError) -> BackupInput {
        let file: any File = try mapped { (disk) throws(FileError) in try disk.open(path, .read) }
        return try BackupInput(BackupBytes(file), isSealed: isSealed, key: key)
    }

    func input(_ file: BackupFile) throws(BackupError) -> BackupInput {
        if let spool, spool.files.contains(file) { return try BackupDirectory(path, fileSystem: spool.disk, key: key).input(file) }
        guard let bucket else { return try input(file.path, isSealed: file.name.isSealed) }
        return try BackupInput(bucket.open(file.object), isSealed: file.name.isSealed, key: key)
    }

    /// Announces the files that will be read next, in this order. A bucket then gets several requests at once.
    package func willRead(_ files: [BackupFile]) { bucket?.expect(files.map(\.object), endsOnly: false) }

    private func logContents(_ file: BackupFile) throws(BackupError) -> BackupLogContents {
        var input = try input(file)
        return try BackupLogContents(decoding: try input.rest(), path: file.path)
    }

    /// Reads and checks a log file.
    ///
    /// A member that is writing the file may have finished it since the names were read. Then the finished file is read, which has the
    /// same entries and perhaps more.
    package func contents(of file: BackupFile) throws(BackupError) -> BackupLogContents {
        let contents: BackupLogContents
        do throws(BackupError) {
            contents = try logContents(file)
        } catch {
            guard let finished = try finishedFile(of: file) else { throw error }
            return try self.contents(of: finished)
        }
        if case .log = file.name, !contents.isFinished {
            throw .damaged(path: file.path, reason: "nothing after entry \(contents.end.index) can be read")
        }
        didCheck(Int(clamping: file.sizeBytes))
        return contents
    }

    /// - Returns: nil if the file still has its name, or if it was removed.
    private func finishedFile(of file: BackupFile) throws(BackupError) -> BackupFile? {
        guard case .partialLog(let first, _, let previous, let isSealed) = file.name, !isBucket,
            try mapped({ (disk) throws(FileError) in try disk.status(file.path) }) == nil
        else { return nil }
        return try files().last { other in
            guard case .log(first, _, previous, isSealed, _) = other.name else { return false }
            return true
        }
    }

    /// Reads the database in a snapshot, and checks it at the end.
    package func snapshot(_ file: BackupFile) throws(BackupError) -> BackupSnapshotReader {
        BackupSnapshotReader(try input(file), path: file.path)
    }
}
