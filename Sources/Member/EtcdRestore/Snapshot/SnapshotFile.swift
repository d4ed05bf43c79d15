// A snapshot as people bring it: plain, compressed with gzip, in a zip archive, or encrypted by a member's backup. The content decides,
// not the name.

import CEtcdZlib
import Crypto
import EtcdAdmission
import EtcdBackup
import EtcdBase
package import EtcdFileIO
import EtcdGoCompatibility

package final class SnapshotFile {
    /// What follows the database.
    package enum Ending {
        case hash(expected: [UInt8], computed: [UInt8])
        /// As in a database that was copied from a data directory.
        case nothing
        /// The size fits neither a database nor a snapshot.
        case cut

        /// Throws unless a hash proves the database whole. The first lines are those of Go etcd.
        package func requireHash() throws(RestoreError) {
            func list(_ bytes: [UInt8]) -> String { "[" + bytes.map { "\($0)" }.joined(separator: " ") + "]" }
            let missing: String = "snapshot missing hash but --skip-hash-check=false"
            switch self {
            case .hash(let expected, let computed):
                if expected == computed { return }
                throw RestoreError("expected sha256 \(list(expected)), got \(list(computed))\nThe snapshot is damaged")
            case .nothing: throw RestoreError(missing)
            case .cut: throw RestoreError(missing + "\nBy its size, the file is cut off, or bytes were added, or it is not a snapshot")
            }
        }
    }

    private enum Packing {
        case plain
        case gzip
        case zip(ZipArchive.Entry)
        case sealed(BackupKey?)
    }

    /// The size of the SHA-256 that follows the database in a snapshot.
    private static let digestBytes: Int = 32
    /// The size of a database is a multiple of `sectorBytes`. If a file has `digestBytes` more, it is a snapshot with a digest.
    private static let sectorBytes: UInt64 = 512
    private static let gzipMagic: [UInt8] = [0x1F, 0x8B, 8]
    private static let zipMagic: [UInt8] = [0x50, 0x4B, 3, 4]
    /// It follows the header of a database's first page.
    private static let databaseMagic: (offset: Int, bytes: [UInt8]) = (16, [0xED, 0xDA, 0x0C, 0xED])
    /// Formats that have to be unpacked by hand, with the program that does it.
    private static let foreign: [(offset: Int, bytes: [UInt8], name: String, program: String)] = [
        (0, [0x28, 0xB5, 0x2F, 0xFD], "data compressed with zstd", "zstd -d"), (257, Array("ustar".utf8), "a tar archive", "tar -xf"),
        (0, [0xFD] + "7zXZ".utf8, "data compressed with xz", "xz -d"), (0, Array("BZh".utf8), "data compressed with bzip2", "bzip2 -d"),
        (0, gzipMagic, "a further gzip file", "gzip -d"), (0, zipMagic, "a zip archive", "unzip"),
        (0, BackupKey.fileMagic.array, "an encrypted snapshot", "gzip -d"),
    ]

    package let sizeBytes: UInt64
    package private(set) var isJSON: Bool = false
    private let file: any File
    private var packing: Packing = .plain

    /// Whether the file can be opened as a database as it is.
    package var isPlain: Bool { if case .plain = packing { true } else { false } }
    /// Whether the size says that this is a database without anything after it.
    package var isBareDatabase: Bool { isPlain && sizeBytes % Self.sectorBytes == 0 }

    package init(_ path: String, _ host: any RestoreHost) throws {
        if try host.disk.status(path)?.isDirectory == true {
            throw RestoreError("read \(path): is a directory\nThe directory of a member's --backup-to is restored with --from")
        }
        let file: any File = try host.disk.open(path, .read)
        (self.file, sizeBytes) = (file, try file.size())
        let head: [UInt8] = try file.read(count: Int(Self.sectorBytes), at: 0)
        if head.starts(with: BackupKey.fileMagic.array) {
            packing = .sealed(try host.backupKey())
        } else if head.starts(with: Self.gzipMagic) {
            packing = .gzip
            try refuseForeign(try Inflater(file, 0..<sizeBytes, .gzip).next()?.array ?? [])
        } else if head.starts(with: Self.zipMagic) {
            packing = .zip(try snapshot(among: try ZipArchive(file).entries()))
        } else {
            try refuseForeign(head)
            isJSON = head.starts(with: "{\"".utf8)
        }
    }

    deinit { file.close() }

    private func refuseForeign(_ head: [UInt8]) throws(RestoreError) {
        guard let format = Self.foreign.first(where: { head.dropFirst($0.offset).starts(with: $0.bytes) }) else { return }
        throw RestoreError("\(file.path) holds \(format.name). Unpack it with '\(format.program)', and name the snapshot that is in it")
    }

    private func snapshot(among entries: [ZipArchive.Entry]) throws -> ZipArchive.Entry {
        let found: [ZipArchive.Entry] = try entries.filter { entry in
            let head: Bytes = try Inflater(file, entry.range, entry.format).next() ?? Bytes()
            return head.array.dropFirst(Self.databaseMagic.offset).starts(with: Self.databaseMagic.bytes)
        }
        if found.count == 1 { return found[0] }
        let names: String = (found.isEmpty ? entries : found).prefix(10).map(\.name.quoted).joined(separator: ", ")
        throw RestoreError(
            "the zip archive \(file.path) has \(found.isEmpty ? "no plain snapshot" : "several snapshots"): \(names). Unpack it")
    }

    /// Reads the database, without what follows it.
    /// - Parameters:
    ///   - output: gets the database; nil to check it only.
    ///   - didRead: counts the bytes of the file.
    package func copy(to output: (any File)?, didRead: (Int) -> Void) throws -> Ending {
        let source: Inflater
        switch packing {
        case .plain:
            // The first line is that of Go etcd.
            guard sizeBytes >= Self.digestBytes else {
                throw RestoreError("seek \(file.path): invalid argument\n\(sizeBytes) bytes are too few for a snapshot")
            }
            source = try Inflater(file, 0..<sizeBytes, .stored)
        case .gzip: source = try Inflater(file, 0..<sizeBytes, .gzip)
        case .zip(let entry): source = try Inflater(file, entry.range, entry.format)
        case .sealed(let key):
            let digest: [UInt8] = try BackupSnapshotReader(sealed: file, key: key).copy(to: output, didCopy: didRead).bytes.array
            return .hash(expected: digest, computed: digest)
        }
        var (hash, checksum, written, read): (SHA256, UInt, UInt64, UInt64) = (SHA256(), 0, 0, source.offset)
        // The last bytes are held back, because they may be the digest.
        var held: [UInt8] = []
        var limit: UInt64? = isPlain ? .max : nil
        while let piece = try source.next()?.array {
            limit = limit ?? Self.unpackedBytesMax(beginning: piece)
            if let limit, written > limit {
                let cause =
                    limit == 0 ? "holds no database" : "unpacks to far more than its database has: unpack it by hand if that is right"
                throw RestoreError("\(file.path) \(cause)")
            }
            if case .zip = packing { checksum = crc32(checksum, piece, UInt32(piece.count)) }
            let known: Bytes = Bytes(held + piece)
            let part: Bytes = known.prefix(max(0, known.count - Self.digestBytes))
            held = known.dropFirst(part.count).array
            // The hash reads the buffer only during the call.
            part.withUnsafeBytes { hash.update(bufferPointer: $0) }
            try output?.write(part, at: written)
            written += UInt64(part.count)
            didRead(Int(source.offset - exchange(&read, with: source.offset)))
        }
        if case .zip(let entry) = packing, checksum != entry.checksum {
            throw RestoreError("\(file.path) is damaged: \(entry.name.quoted) does not have the checksum that the archive records")
        }
        if held.count == Self.digestBytes, written % Self.sectorBytes == 0 {
            return .hash(expected: held, computed: Array(hash.finalize()))
        }
        try output?.write(Bytes(held), at: written)
        return (written + UInt64(held.count)) % Self.sectorBytes == 0 ? .nothing : .cut
    }

    /// A small archive could fill any disk. Each of a database's first two pages records the size and the number of its pages.
    /// - Returns: 0 if neither is there.
    private static func unpackedBytesMax(beginning head: [UInt8]) -> UInt64 {
        let pages = ([0] + (9...19).map { 1 << $0 }).map { Array(head.dropFirst($0).prefix(64)) }
        let metas = pages.filter { $0.count == 64 && $0.dropFirst(databaseMagic.offset).starts(with: databaseMagic.bytes) }
        return metas.map { $0.number(24..<28) * min($0.number(56..<64), UInt64(UInt32.max)) + UInt64(Limits.unpackedSurplusBytes) }.max()
            ?? 0
    }

    /// Writes the database to `path`.
    package func unpack(to path: String, _ host: any RestoreHost) throws -> Ending {
        let output: any File = try host.disk.open(path, .createOrTruncate)
        defer { output.close() }
        return try host.showing("unpacking the snapshot", total: sizeBytes) { try copy(to: output, didRead: $0) }
    }
}
