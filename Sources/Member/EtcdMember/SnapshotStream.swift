// A snapshot for a client: the image of the database file in messages of the same size as etcd's, and its hash at the end. Reading,
// hashing and encoding would block the member's thread, so another thread does that for each piece. It gets the stream as a value,
// and returns the updated value.

import EtcdBBolt
package import EtcdBase
import EtcdWireFormat

/// Computes a SHA-256 hash. The host provides the implementation.
package protocol SnapshotDigest: Sendable {
    mutating func update(_ bytes: UnsafeRawBufferPointer)
    mutating func finish() -> Bytes
}

package struct SnapshotStream: Sendable {
    /// Bytes of the image in one message, as in etcd.
    private static let blobBytes = 32 << 10
    /// Bytes that are read from the file at once, enough for several messages.
    private static let pieceBytes = 256 << 10

    private let image: DatabaseImage
    let storageVersion: String
    /// Nil before the first piece.
    private var digest: (any SnapshotDigest)?
    private var offset: UInt64 = 0
    package private(set) var isFinished = false

    /// The size of the whole database, in bytes.
    var sizeBytes: UInt64 { image.sizeBytes }

    init(_ image: DatabaseImage, storageVersion: String) {
        self.image = image
        self.storageVersion = storageVersion
    }

    /// Returns the next messages. After the end of the image, the last message contains the hash.
    mutating func next(newDigest: () -> any SnapshotDigest) -> [Bytes] {
        var digest = self.digest.take() ?? newDigest()
        defer { self.digest = digest }
        let piece = Bytes(image.read(from: offset, count: Self.pieceBytes))
        piece.withUnsafeBytes { digest.update($0) }
        var messages: [Bytes] = []
        var at = 0
        while at < piece.count {
            let blob = piece[at..<min(piece.count, at + Self.blobBytes)]
            at += blob.count
            messages.append(message(blob, remaining: image.sizeBytes - offset - UInt64(at)))
        }
        offset += UInt64(piece.count)
        if piece.isEmpty || offset >= image.sizeBytes {
            messages.append(message(digest.finish(), remaining: 0))
            isFinished = true
        }
        return messages
    }

    private func message(_ blob: Bytes, remaining: UInt64) -> Bytes {
        var writer = WireWriter(capacity: blob.count + 32)
        writer.field(2, remaining)
        writer.field(3, blob)
        writer.field(4, storageVersion)
        return writer.bytes
    }
}
