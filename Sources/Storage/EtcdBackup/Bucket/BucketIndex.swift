// An index has both ends of many log files, so that the catalog of a bucket needs no request for each. A missing or damaged index costs
// only time.
//
//     index = "etcd-idx", a protobuf message, CRC-32C of both (4 bytes, little endian)
//
// Field 1 of the message is repeated, with the fields 1 name, 2 size, 3 beginning up to the end of the header, and 4 end record. The
// object is named `index-<tag>.ends`. With a key, it is one sealed chunk.

package import EtcdBase
import EtcdFileIO
import EtcdWireFormat

/// What a catalog reads of a finished log file, without encryption.
package struct LogEnds: Sendable, Hashable {
    package let name: BackupFileName
    let sizeBytes: UInt64
    let head: Bytes
    let tail: Bytes
}

package enum BucketIndex {
    /// An hour of writes. Larger indexes would keep the entries of pruned files for longer.
    package static let filesMax: Int = 720
    /// About a megabyte.
    fileprivate static let readAtOnce: Int = 4
    private static let magic: Bytes = Bytes("etcd-idx")
    private static let checksumBytes: Int = 4

    static func isName(_ name: String) -> Bool { name.hasPrefix("index-") && [".ends", ".ends.sealed"].contains(where: name.hasSuffix) }

    package static func object(of files: some Sequence<LogEnds>, key: BackupKey?) throws(BackupError) -> (name: String, bytes: Bytes) {
        var writer: WireWriter = WireWriter()
        writer.append(magic)
        for file in files {
            var entry: WireWriter = WireWriter()
            entry.field(1, Bytes(file.name.description))
            entry.field(2, file.sizeBytes)
            entry.field(3, file.head)
            entry.field(4, file.tail)
            writer.explicit(1, entry.bytes)
        }
        let checksum: UInt32 = CRC32C.checksum(writer.bytes)
        writer.array += (0..<checksumBytes).map { UInt8(truncatingIfNeeded: checksum >> (8 * $0)) }
        var bytes: Bytes = writer.bytes
        if var cipher = key.map({ ChunkCipher($0) }) {
            bytes = Bytes(cipher.header.array + (try mapFileError { () throws(FileError) in try cipher.seal(bytes) }).array)
        }
        return ("index-\(paddedHexadecimal(BackupFileName.tag(of: bytes))).ends" + (key == nil ? "" : ".sealed"), bytes)
    }

    /// - Returns: nil if the content is damaged, or of a later format.
    static func files(in bytes: Bytes) -> [LogEnds]? {
        let end: Int = bytes.count - checksumBytes
        guard end >= magic.count, bytes.prefix(magic.count) == magic, CRC32C.checksum(bytes.prefix(end)) == bytes.littleEndian32(at: end)
        else { return nil }
        var (reader, files): (WireReader, [LogEnds]) = (WireReader(bytes[magic.count..<end]), [])
        do throws(WireError) {
            while let field = try reader.next() {
                guard field.number == 1, let file = try entry(try reader.bytes(field)) else { return nil }
                files.append(file)
            }
        } catch {
            return nil
        }
        return files
    }

    private static func entry(_ bytes: Bytes) throws(WireError) -> LogEnds? {
        var reader: WireReader = WireReader(bytes)
        var (name, sizeBytes, head, tail): (Bytes, UInt64, Bytes, Bytes) = (Bytes(), 0, Bytes(), Bytes())
        while let field = try reader.next() {
            switch field.number {
            case 1: name = try reader.bytes(field)
            case 2: sizeBytes = try reader.uint64(field)
            case 3: head = try reader.bytes(field)
            case 4: tail = try reader.bytes(field)
            default: try reader.skip(field)
            }
        }
        return BackupFileName(String(decoding: name.array, as: UTF8.self)).map {
            LogEnds(name: $0, sizeBytes: sizeBytes, head: head, tail: tail)
        }
    }
}

extension BackupDirectory {
    /// Reads the indexes of the last listing. A directory has none.
    /// - Parameters:
    ///   - files: the result of this listing.
    ///   - found: gets each log file that an index describes, once.
    /// - Returns: the other files, and the names of the indexes whose files are all gone.
    func readIndexes(of files: BackupListing, found: (LogSummary) -> Void) throws(BackupError) -> (rest: [BackupFile], obsolete: [String]) {
        guard let bucket else { return (Array(files), []) }
        var (isFound, obsolete): ([Bool], [String]) = (Array(repeating: false, count: files.count), [])
        let indexes: [StoredObject] = bucket.indexes.filter { $0.name.hasSuffix(".sealed") == isSealed }
        for (number, index) in indexes.enumerated() {
            if number.isMultiple(of: BucketIndex.readAtOnce) {
                bucket.expect(Array(indexes[number...].prefix(BucketIndex.readAtOnce)), endsOnly: false)
            }
            var input: BackupInput? = try? BackupInput(bucket.open(index), isSealed: isSealed, key: key)
            guard let bytes = try? input?.rest(), let entries = BucketIndex.files(in: bytes) else { continue }
            if entries.allSatisfy({ files.position(ofLog: $0.name) == nil }) { obsolete.append(index.name) }
            for entry in entries {
                guard let position = files.position(ofLog: entry.name), !isFound[position],
                    let log = try? LogSummary(files[position], entry), log.file.sizeBytes == entry.sizeBytes
                else { continue }
                isFound[position] = true
                found(log)
            }
        }
        try bucket.requireAnswers()
        return (files.indices.filter { !isFound[$0] }.map { files[$0] }, obsolete)
    }
}
