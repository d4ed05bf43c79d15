// Writing and reading the files of a backup, which may be encrypted.

import Crypto
import EtcdBase
import EtcdFileIO

/// Appends to a log file.
struct BackupOutput: Sendable {
    private let file: any File
    private var cipher: ChunkCipher?
    private(set) var sizeBytes: UInt64 = 0
    /// The checksum of everything that was written to the file.
    private var checksum = CRC32C()
    private var hash: SHA256 = SHA256()

    var digest: Bytes { Bytes(Array(hash.finalize())) }

    init(_ file: any File, key: BackupKey?) throws(BackupError) {
        self.file = file
        cipher = key.map { ChunkCipher($0) }
        if let cipher { try write(cipher.header) }
    }

    private mutating func write(_ bytes: Bytes) throws(BackupError) {
        try mapFileError { () throws(FileError) in try file.write(bytes, at: sizeBytes) }
        sizeBytes += UInt64(bytes.count)
        checksum.update(bytes)
        // The pointer does not outlive the call.
        bytes.withUnsafeBytes { hash.update(bufferPointer: $0) }
    }

    /// Appends bytes. In an encrypted file, they become a chunk of their own, which can be read without the rest of the file.
    mutating func append(_ bytes: Bytes) throws(BackupError) {
        let sealed = try mapFileError { () throws(FileError) in try cipher?.seal(bytes) }
        try write(sealed ?? bytes)
    }

    func sync() throws(BackupError) { try mapFileError { () throws(FileError) in try file.synchronizeData() } }

    /// Makes the file durable, reads it again to check it, and closes it.
    func finish() throws(BackupError) {
        try sync()
        guard try mapFileError({ () throws(FileError) in try checksumOfFile() }) == checksum else {
            throw .damaged(path: file.path, reason: "it does not have the content that was written")
        }
        file.close()
    }

    private func checksumOfFile() throws(FileError) -> CRC32C {
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 128 << 10, alignment: 1)
        defer { buffer.deallocate() }
        var checksum = CRC32C()
        var offset: UInt64 = 0
        while true {
            let count = try file.read(into: buffer, at: offset)
            if count == 0 { return checksum }
            checksum.update(UnsafeRawBufferPointer(rebasing: buffer[..<count]))
            offset += UInt64(count)
        }
    }
}

/// A file or an object that is open for reading.
struct BackupBytes {
    let path: String
    let sizeBytes: UInt64
    /// Takes only ranges below `sizeBytes`.
    let read: (Range<UInt64>) throws(BackupError) -> Bytes
}

extension BackupBytes {
    init(_ file: any File) throws(BackupError) {
        (path, sizeBytes) = (file.path, try mapFileError { () throws(FileError) in try file.size() })
        read = { (range) throws(BackupError) in
            Bytes(try mapFileError { () throws(FileError) in try file.read(count: range.count, at: range.lowerBound) })
        }
    }
}

/// Reads a file from its start to its end.
struct BackupInput {
    private static let pieceBytes: UInt64 = 1 << 20
    /// The number of bytes that are read for the header of a log file. It is larger than any header.
    private static let headBytes: UInt64 = 4 << 10

    private let file: BackupBytes
    private var sizeBytes: UInt64 { file.sizeBytes }
    private var cipher: ChunkCipher?
    private var offset: UInt64 = 0

    init(_ file: BackupBytes, isSealed: Bool, key: BackupKey?) throws(BackupError) {
        self.file = file
        guard isSealed else { return }
        guard let key else { throw .missingKey(path: file.path) }
        let header = try read(UInt64(SealedFormat.headerBytes), at: 0)
        if header.count < SealedFormat.headerBytes { throw .incompleteBeginning(path: file.path) }
        cipher = ChunkCipher(key, header: header)
        if cipher == nil { throw .damaged(path: file.path, reason: "it does not begin like an encrypted file") }
        offset = UInt64(SealedFormat.headerBytes)
    }

    private func read(_ count: UInt64, at offset: UInt64) throws(BackupError) -> Bytes {
        offset < sizeBytes ? try file.read(offset..<offset + min(count, sizeBytes - offset)) : Bytes()
    }

    /// Returns the next part of the content; nil at the end.
    ///
    /// Also returns nil if the next chunk of an encrypted file is incomplete or damaged. The caller then notices that the content
    /// has no valid end.
    mutating func next(count: UInt64 = BackupInput.pieceBytes) throws(BackupError) -> Bytes? {
        guard cipher != nil else {
            let piece = try read(count, at: offset)
            offset += UInt64(piece.count)
            return piece.isEmpty ? nil : piece
        }
        let head = try read(UInt64(SealedFormat.chunkHeadBytes), at: offset)
        if head.count < SealedFormat.chunkHeadBytes { return nil }
        let length = Int(head.littleEndian32(at: 0))
        let chunk = try read(UInt64(length), at: offset + UInt64(head.count))
        let isFirst = offset == UInt64(SealedFormat.headerBytes)
        if isFirst, chunk.count < length { throw .incompleteBeginning(path: file.path) }
        guard chunk.count == length, let opened = cipher?.openNext(head.littleEndian32(at: 4), chunk) else {
            if isFirst { throw .otherKey(path: file.path) }
            return nil
        }
        offset += UInt64(head.count + chunk.count)
        return opened
    }

    /// Returns the beginning of a log file, which includes its header. Must be the first call.
    mutating func head() throws(BackupError) -> Bytes { try next(count: Self.headBytes) ?? Bytes() }

    /// The last `count` bytes of a log file's content. They must have been written with one call of `append`.
    func tail(_ count: Int) throws(BackupError) -> Bytes {
        let extra = cipher == nil ? 0 : SealedFormat.chunkHeadBytes + SealedFormat.tagBytes
        guard sizeBytes >= UInt64(count + extra) else { return Bytes() }
        let last = try read(UInt64(count + extra), at: sizeBytes - UInt64(count + extra))
        guard let cipher else { return last }
        return cipher.open(last.littleEndian32(at: 4), last.dropFirst(SealedFormat.chunkHeadBytes)) ?? Bytes()
    }

    /// The rest of the content.
    mutating func rest() throws(BackupError) -> Bytes {
        var content: [UInt8] = []
        while let piece = try next() { content += piece.array }
        return Bytes(content)
    }
}
