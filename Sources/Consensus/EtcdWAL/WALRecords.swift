// Lists the records of a log up to the first damage, to inspect a log that a member refuses to open.

package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages

/// One record of the log, decoded.
package enum LoggedRecord: Sendable, Equatable {
    /// The bytes given to `create`.
    case metadata(Bytes)
    case entry(Entry)
    case hardState(HardState)
    /// The rolling checksum at the end of the previous file.
    case checksum(UInt32)
    case snapshot(WALSnapshot)
    /// A record of another type, or one that cannot be decoded. The checksum does not cover the type.
    case unknown(type: Int64, Bytes)
}

extension WriteAheadLog {
    /// The bytes given to `create`, from the head of the newest segment; nil if they are not there. Locks and changes nothing.
    package static func metadata(_ fileSystem: any FileSystem, _ directory: String) throws(WALError) -> Bytes? {
        let listing: WALDirectory = try WALDirectory(fileSystem, directory)
        guard let segment = try listing.open(listing.segments.suffix(1), in: fileSystem, writing: false).first else { return nil }
        defer { segment.file.close() }
        var reader: WALReader = try WALReader([segment])
        while case .record(let record, at: _) = try reader.next() {
            if case .metadata(let bytes) = LoggedRecord(record) { return bytes }
        }
        return nil
    }

    /// Calls `body` with every record of all segments, in order, without locking or changing anything.
    /// - Returns: the unfinished write at the end, if there is one.
    /// - Throws: `WALError.damaged` at the first damage, after calling `body` with the records before it.
    package static func forEachRecord(
        _ fileSystem: any FileSystem,
        _ directory: String,
        _ body: (LoggedRecord) -> Void
    ) throws(WALError) -> WALDamage? {
        let listing = try WALDirectory(fileSystem, directory)
        if listing.segments.isEmpty { throw .noFiles(directory: directory) }
        let segments = try listing.open(listing.segments[...], in: fileSystem, writing: false)
        defer {
            for segment in segments { segment.file.close() }
        }
        var reader = try WALReader(segments)
        while true {
            switch try reader.next() {
            case .record(let record, at: _): body(LoggedRecord(record))
            case .end(at: _, let torn): return torn
            }
        }
    }
}

extension LoggedRecord {
    init(_ record: WALRecord) {
        self = .unknown(type: record.type, record.data)
        switch WALRecordType(rawValue: record.type) {
        case .metadata?: self = .metadata(record.data)
        case .entry?: if let entry = try? Entry(decoding: record.data) { self = .entry(entry) }
        case .state?: if let state = try? HardState(decoding: record.data) { self = .hardState(state) }
        case .crc?: self = .checksum(record.checksum)
        case .snapshot?: if let snapshot = try? WALSnapshot(decoding: record.data) { self = .snapshot(snapshot) }
        case nil: break
        }
    }
}
