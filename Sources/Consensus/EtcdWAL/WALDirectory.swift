// Lists the segments in a log's directory, and finds those that a reader needs.

import EtcdBase
package import EtcdFileIO
import EtcdRaftMessages

/// The contents of a log's directory at the time of listing.
package struct WALDirectory: Sendable {
    package let path: String
    /// The segments, ordered by sequence number.
    package let segments: [WALFileName]
    /// The names of all other files except preallocated `.tmp` files. They cause a warning and are left alone.
    package let ignored: [String]

    package init(_ fileSystem: any FileSystem, _ path: String) throws(WALError) {
        self.path = path
        let names = try mapFileError { () throws(FileError) in try fileSystem.list(path) }
        segments = names.compactMap(WALFileName.init).sorted { $0.sequence < $1.sequence }
        ignored = names.filter { WALFileName($0) == nil && !$0.hasSuffix(".tmp") }
    }

    /// Whether there is a log. As in etcd, any file with the suffix of a segment counts as one.
    package static func holdsLog(_ fileSystem: any FileSystem, _ path: String) throws(FileError) -> Bool {
        guard try fileSystem.status(path)?.isDirectory == true else { return false }
        return try fileSystem.list(path).contains { $0.hasSuffix(WALFormat.fileSuffix) }
    }

    /// The name of a new log's first segment until it is complete.
    static let firstTemporaryName = "0.tmp"

    /// Whether a log may be created here. Other files are a sign that the directory belongs to another program, except for those that
    /// file systems put into the root of a volume. A directory in which a log was set aside is known to be a member's.
    package static func isVacant(_ fileSystem: any FileSystem, _ path: String) throws(FileError) -> Bool {
        guard try fileSystem.exists(path) else { return true }
        let names = try fileSystem.list(path)
        if names.contains(where: { $0.hasPrefix(DataDirectory.innerCopyPrefix) }) { return try !holdsLog(fileSystem, path) }
        return names.allSatisfy { $0 == firstTemporaryName || $0 == "lost+found" || $0.hasPrefix(".") }
    }

    /// Whether the space for the next segment is already allocated.
    package static func hasPreparedSegment(_ fileSystem: any FileSystem, _ path: String) -> Bool {
        (0...1).contains { ((try? fileSystem.status("\(path)/\($0).tmp"))?.sizeBytes ?? 0) > 0 }
    }

    func path(of name: WALFileName) -> String { "\(path)/\(name)" }

    /// The last segment that starts at or before `index`, and all later ones. Throws if one between them is missing.
    func segments(from index: LogIndex) throws(WALError) -> ArraySlice<WALFileName> {
        if segments.isEmpty { throw .noFiles(directory: path) }
        guard let first = segments.lastIndex(where: { $0.firstIndex <= index }) else {
            throw .noFile(snapshotIndex: index)
        }
        let wanted = segments[first...]
        for (name, next) in zip(wanted, wanted.dropFirst()) where name.sequence + 1 != next.sequence {
            throw .sequenceGap(directory: path, from: first)
        }
        return wanted
    }

    /// Opens segments. For writing, it also takes the exclusive lock of each.
    func open(_ names: ArraySlice<WALFileName>, in fileSystem: any FileSystem, writing: Bool) throws(WALError)
        -> [OpenSegment]
    {
        var open: [OpenSegment] = []
        for name in names {
            let path = path(of: name)
            let file = try mapFileError { () throws(FileError) in
                try fileSystem.open(path, writing ? .readWrite : .read)
            }
            open.append(OpenSegment(name: name, path: path, file: file))
            guard writing else { continue }
            if try !mapFileError({ () throws(FileError) in try file.tryLock() }) {
                for segment in open { segment.file.close() }
                throw .locked(path: path)
            }
        }
        return open
    }
}
