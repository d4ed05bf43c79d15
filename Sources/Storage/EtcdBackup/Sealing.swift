// Encryption of backups with AES-256-GCM.
//
//     sealed file = eight bytes that name the format, salt (32 bytes), and then chunks
//     chunk       = length of the encrypted bytes with their tag (4 bytes), number (4 bytes), encrypted bytes, tag (16 bytes)
//
// Numbers are little endian. Each file has its own key, which is derived from the key file and the salt, and the nonce of a chunk
// is its number. So chunks cannot be changed, moved, repeated or taken from other files unnoticed. A missing end is noticed too,
// because the content of each finished file ends with a digest.

import Crypto
package import EtcdBase
import EtcdFileIO

/// The key of `--backup-key-file`.
package struct BackupKey: Sendable {
    package static let byteCount = 32
    /// The beginning of each encrypted file.
    package static var fileMagic: Bytes { SealedFormat.name }

    fileprivate let key: SymmetricKey
    fileprivate let salt: @Sendable () -> [UInt8]

    /// - Parameters:
    ///   - contents: the content of the key file: 32 random bytes, as they are or in base64.
    ///   - path: for errors.
    ///   - salt: returns 32 new random bytes for each file that is written. Reading needs none.
    package init(contents: [UInt8], path: String, salt: @escaping @Sendable () -> [UInt8]) throws(BackupError) {
        guard let bytes = contents.count == Self.byteCount ? contents : decodedBase64(contents), bytes.count == Self.byteCount
        else {
            throw .invalidKey(path: path)
        }
        key = SymmetricKey(data: bytes)
        self.salt = salt
    }

    package func isSame(as other: BackupKey?) -> Bool { key == other?.key }
}

/// Decodes base64, and ignores spaces and line feeds. Returns nil for other text.
private func decodedBase64(_ text: [UInt8]) -> [UInt8]? {
    try? Base64.standard.decode(text.filter { !" \t=".utf8.contains($0) }, isPadded: false).get()
}

enum SealedFormat {
    static let name = Bytes("etcdseal")
    static let saltBytes = 32
    static let headerBytes = name.count + saltBytes
    static let chunkHeadBytes = 8
    static let tagBytes = 16
}

/// Encrypts the chunks of one file, or decrypts them.
struct ChunkCipher: Sendable {
    /// The beginning of the file: the name of the format, and the salt.
    let header: Bytes
    private let key: SymmetricKey
    /// The number of the next chunk.
    private(set) var number: UInt32 = 0

    /// Encrypts a new file, with a new salt.
    init(_ key: BackupKey) { self.init(key, salt: key.salt()) }

    /// Decrypts an existing file.
    /// - Returns: nil if the file does not begin like an encrypted one.
    init?(_ key: BackupKey, header: Bytes) {
        guard header.count == SealedFormat.headerBytes, header.prefix(SealedFormat.name.count) == SealedFormat.name else {
            return nil
        }
        self.init(key, salt: header.dropFirst(SealedFormat.name.count).array)
    }

    private init(_ key: BackupKey, salt: [UInt8]) {
        header = Bytes(SealedFormat.name.array + salt)
        self.key = HKDF<SHA256>.deriveKey(
            inputKeyMaterial: key.key, salt: salt, info: Array("etcd backup".utf8), outputByteCount: BackupKey.byteCount)
    }

    private func nonce(_ number: UInt32) throws -> AES.GCM.Nonce {
        var bytes = [UInt8](repeating: 0, count: 12)
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: number.littleEndian, as: UInt32.self) }
        return try AES.GCM.Nonce(data: bytes)
    }

    mutating func seal(_ bytes: Bytes) throws(FileError) -> Bytes {
        do {
            let box = try AES.GCM.seal(bytes.array, using: key, nonce: nonce(number))
            var chunk: [UInt8] = []
            chunk.reserveCapacity(SealedFormat.chunkHeadBytes + bytes.count + SealedFormat.tagBytes)
            withUnsafeBytes(of: UInt32(bytes.count + SealedFormat.tagBytes).littleEndian) { chunk.append(contentsOf: $0) }
            withUnsafeBytes(of: number.littleEndian) { chunk.append(contentsOf: $0) }
            chunk.append(contentsOf: box.ciphertext)
            chunk.append(contentsOf: box.tag)
            number += 1
            return Bytes(chunk)
        } catch {
            throw FileError(operation: "encrypt", path: "chunk \(number)", number: 0, reason: "\(error)")
        }
    }

    /// - Parameters:
    ///   - number: the number of the chunk.
    ///   - bytes: the encrypted bytes with their tag.
    /// - Returns: nil if the bytes were changed, or encrypted with another key.
    func open(_ number: UInt32, _ bytes: Bytes) -> Bytes? {
        guard bytes.count >= SealedFormat.tagBytes else { return nil }
        let end = bytes.count - SealedFormat.tagBytes
        guard let nonce = try? nonce(number),
            let box = try? AES.GCM.SealedBox(nonce: nonce, ciphertext: bytes.prefix(end).array, tag: bytes.dropFirst(end).array),
            let opened = try? AES.GCM.open(box, using: key)
        else { return nil }
        return Bytes(Array(opened))
    }

    /// Decrypts the next chunk of the file.
    mutating func openNext(_ found: UInt32, _ bytes: Bytes) -> Bytes? {
        guard found == number, let opened = open(number, bytes) else { return nil }
        number += 1
        return opened
    }
}
