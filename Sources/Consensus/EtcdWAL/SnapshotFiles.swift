// The snapshot directory: `.snap` files (Raft's metadata and the v2 store's text), and the databases that were received
// from a leader.
//
//     %016x-%016x.snap   term and index; protobuf {1: CRC-32C of data, 2: data}, data an encoded raftpb.Snapshot
//     %016x.snap.db      a received database, by snapshot index, until it replaces the file `db`
//     tmp*, db.tmp.*     unfinished files of receiving and of defragmenting; garbage after a crash
//
// A file gets its name only when it is complete and durable.

package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages
package import EtcdWireFormat

package struct SnapshotFiles: Sendable {
    static let suffix = ".snap"
    static let databaseSuffix = ".snap.db"
    static let temporaryPrefix = "tmp"
    static let defragmentationPrefix = "db.tmp"
    /// The permissions that etcd requests. The usual umask reduces them to 0644.
    static let fileMode: UInt16 = 0o666

    let fileSystem: any FileSystem
    package let directory: String

    package init(_ fileSystem: any FileSystem, directory: String) {
        self.fileSystem = fileSystem
        self.directory = directory
    }

    /// The name of a snapshot's file.
    package static func name(term: Term, index: LogIndex) -> String {
        paddedHexadecimal(term) + "-" + paddedHexadecimal(index) + suffix
    }

    func path(_ name: String) -> String { "\(directory)/\(name)" }

    // MARK: Snapshots

    /// Writes a snapshot, which is durable when this returns. Returns the file's name; nil for an empty snapshot, which is not
    /// written.
    @discardableResult
    package func save(_ snapshot: Snapshot) throws(FileError) -> String? {
        if snapshot.isEmpty { return nil }
        let name = Self.name(term: snapshot.metadata.term, index: snapshot.metadata.index)
        let temporary = path(Self.temporaryPrefix + "-" + name)
        do throws(FileError) {
            try write(Self.encode(snapshot), to: temporary)
            try fileSystem.rename(temporary, to: path(name))
            try fileSystem.syncDirectory(directory)
        } catch {
            try? fileSystem.remove(temporary)
            throw error
        }
        return name
    }

    private func write(_ bytes: Bytes, to path: String) throws(FileError) {
        let file = try fileSystem.open(
            path,
            OpenOptions(write: true, create: true, truncate: true, mode: Self.fileMode)
        )
        defer { file.close() }
        try file.write(bytes, at: 0)
        try file.synchronizeData()
    }

    static func encode(_ snapshot: Snapshot) -> Bytes {
        let data = snapshot.encoded()
        var writer = WireWriter(capacity: data.count + 16)
        writer.explicit(1, UInt64(CRC32C.checksum(data)))
        writer.explicit(2, data)
        return writer.bytes
    }

    /// The reason why a snapshot file cannot be read.
    package enum Fault: Error, Sendable, Equatable, CustomStringConvertible {
        case file(FileError)
        case empty
        case checksum(recorded: UInt32, computed: UInt32)
        case undecodable(WireError)

        package var description: String {
            switch self {
            case .file(let error): error.description
            case .empty: "snap: empty snapshot"
            case .checksum: "snap: crc mismatch"
            case .undecodable(let error): "snap: cannot be decoded (\(error))"
            }
        }
    }

    /// Reads and checks one snapshot file.
    package func read(_ name: String) throws(Fault) -> Snapshot {
        let contents: Bytes
        do throws(FileError) {
            contents = try fileSystem.contents(of: path(name))
        } catch {
            throw .file(error)
        }
        return try Self.decode(contents)
    }

    /// The newest snapshot record from which a database with all entries up to `applied` can continue, with Raft's
    /// configuration at that index. Records from before 3.5 have no configuration; it is then read from the snapshot's file.
    /// - Parameter recorded: the snapshot records of the log, oldest first.
    package func newestUsable(_ recorded: [WALSnapshot], applied: LogIndex) -> WALSnapshot? {
        for record in recorded.reversed() where record.index <= applied {
            if record.index == 0 || record.confState?.voters.isEmpty == false { return record }
            let name = Self.name(term: record.term, index: record.index)
            guard let snapshot = try? read(name), !snapshot.metadata.confState.voters.isEmpty else { continue }
            return WALSnapshot(index: record.index, term: record.term, confState: snapshot.metadata.confState)
        }
        return nil
    }

    /// The encoded tree of the v2 store from the file of a recorded snapshot. Empty if there is no valid file.
    package func tree(at record: WALSnapshot) -> Bytes {
        (try? read(Self.name(term: record.term, index: record.index)))?.data ?? Bytes()
    }

    static func decode(_ contents: Bytes) throws(Fault) -> Snapshot {
        var recorded: UInt32 = 0
        var data = Bytes()
        do throws(WireError) {
            var reader = WireReader(contents)
            while let field = try reader.next() {
                switch field.number {
                case 1: recorded = UInt32(truncatingIfNeeded: try reader.uint64(field))
                case 2: data = try reader.bytes(field)
                default: try reader.skip(field)
                }
            }
        } catch {
            throw .undecodable(error)
        }
        if data.isEmpty || recorded == 0 { throw .empty }
        let computed = CRC32C.checksum(data)
        if computed != recorded { throw .checksum(recorded: recorded, computed: computed) }
        do throws(WireError) {
            return try Snapshot(decoding: data)
        } catch {
            throw .undecodable(error)
        }
    }
}
