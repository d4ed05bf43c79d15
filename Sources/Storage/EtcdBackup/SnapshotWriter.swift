// Writes a full snapshot into a backup: the database and its SHA-256, as `etcdctl snapshot save` does. So every program that
// restores snapshots can read it.

import Crypto
package import EtcdBase
package import EtcdFileIO

package struct BackupSnapshotWriter: ~Copyable {
    private let directory: BackupDirectory
    private let mark: BackupMark
    private let path: String
    private let file: any File
    private var output: SequentialWriter
    private var cipher: ChunkCipher?
    private var hash = SHA256()
    private var digest: BackupDigest?
    /// Reads the complete file to check it; nil until `endDatabase` is called.
    private var reader: BackupSnapshotReader?

    /// - Parameter mark: when the snapshot was taken, and the applied index and the revision in its database.
    init(_ directory: BackupDirectory, of source: BackupSource, at mark: BackupMark) throws(BackupError) {
        let path = directory.path(.partialSnapshot(index: mark.index, member: source.memberID, isSealed: directory.isSealed))
        let file = try directory.createFile(path)
        self.directory = directory
        self.mark = mark
        self.path = path
        self.file = file
        output = SequentialWriter(file)
        cipher = directory.key.map { ChunkCipher($0) }
    }

    private mutating func write(_ bytes: Bytes) throws(BackupError) {
        do throws(FileError) {
            if output.sizeBytes == 0, let cipher { try output.append(cipher.header) }
            try output.append(cipher?.seal(bytes) ?? bytes)
        } catch {
            throw .file(error)
        }
    }

    /// Appends the next part of the database. About a megabyte is the best size.
    package mutating func append(_ bytes: Bytes) throws(BackupError) {
        bytes.withUnsafeBytes { hash.update(bufferPointer: $0) }
        try write(bytes)
    }

    /// Call this after the last part of the database. It appends the digest, and makes the file durable.
    package mutating func endDatabase() throws(BackupError) {
        let digest = BackupDigest(Bytes(Array(hash.finalize())))
        self.digest = digest
        try write(digest.bytes)
        do throws(FileError) { try output.finish() } catch { throw .file(error) }
        file.close()
        reader = try BackupSnapshotReader(directory.input(path, isSealed: directory.isSealed), path: path)
    }

    /// Reads the next part of the finished file, about a megabyte, to check it.
    /// - Returns: whether the whole file is checked.
    package mutating func checkNext() throws(BackupError) -> Bool { try reader?.next() == nil }

    /// Gives the file its final name. Also finishes `log`, and replaces it with a new log file whose header names the snapshot. The
    /// header tells a restore which log continues the snapshot, and to which history it belongs.
    /// - Parameter log: the log that has all entries after the snapshot's index, or will get them.
    /// - Returns: the finished files, in the order in which to copy them: the log, an empty one that names the snapshot, and the snapshot.
    package consuming func publish(in log: inout BackupLogWriter) throws(BackupError) -> [BackupFile] {
        guard let digest, let reader, reader.isValid else { throw .damaged(path: path, reason: "it was not checked") }
        let finished = try log.finish()
        var position = log.position
        let snapshot = BackupSnapshot(
            mark: mark, digest: digest, isSealed: directory.isSealed,
            tag: cipher.map { BackupFileName.tag(of: $0.header, history: position.lineage?.id) })
        position.snapshot = snapshot
        // Only finished files are copied, and without writes the next one is finished at the next snapshot.
        log = try directory.beginLog(after: position)
        let naming: BackupFile = try log.finish()
        log = try directory.beginLog(after: log.position)
        return [finished, naming, try directory.publish(path, as: snapshot.name)]
    }
}

/// Reads a snapshot, and compares the database with the digest after it.
package struct BackupSnapshotReader {
    private var input: BackupInput
    private let path: String
    private var hash = SHA256()
    /// The last bytes that were read. They are held back, because they may belong to the digest and not to the database.
    private var held = Bytes()
    package private(set) var isValid = false
    package private(set) var digest: BackupDigest?

    init(_ input: BackupInput, path: String) {
        self.input = input
        self.path = path
    }

    /// Reads an encrypted snapshot, whatever its name is.
    package init(sealed file: any File, key: BackupKey?) throws(BackupError) {
        self.init(try BackupInput(BackupBytes(file), isSealed: true, key: key), path: file.path)
    }

    /// Writes the whole database, and checks it.
    /// - Parameter didCopy: gets the size of each part.
    @discardableResult
    package func copy(to output: (any File)?, didCopy: (Int) -> Void = { _ in }) throws(BackupError) -> BackupDigest {
        var (reader, offset): (BackupSnapshotReader, UInt64) = (self, 0)
        while let piece = try reader.next() {
            try mapFileError { () throws(FileError) in try output?.write(piece, at: offset) }
            offset += UInt64(piece.count)
            didCopy(piece.count)
        }
        return BackupDigest(reader.held)
    }

    /// - Returns: the next part of the database; nil at its end.
    /// - Throws: if the digest is wrong.
    package mutating func next() throws(BackupError) -> Bytes? {
        while let piece = try input.next() {
            let known = Bytes(held.array + piece.array)
            let end = max(0, known.count - BackupDigest.byteCount)
            held = known.dropFirst(end)
            if end == 0 { continue }
            known.prefix(end).withUnsafeBytes { hash.update(bufferPointer: $0) }
            return known.prefix(end)
        }
        if isValid { return nil }
        let computed = Bytes(Array(hash.finalize()))
        guard held == computed else { throw .damaged(path: path, reason: "its SHA-256 is not the one at its end") }
        digest = BackupDigest(computed)
        isValid = true
        return nil
    }
}
