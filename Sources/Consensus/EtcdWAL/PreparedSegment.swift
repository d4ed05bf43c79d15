// Creates and preallocates the next segment in advance, so that the log need not wait for this when a segment is full.

package import EtcdFileIO

/// The job that creates the next segment. It may run on another thread than the log.
package struct SegmentPreparation: Sendable {
    let fileSystem: any FileSystem
    let path: String
    let sizeBytes: UInt64

    /// Creates and preallocates the file.
    /// - Parameter mayBeEmpty: whether a file without its space will do. On a nearly full disk, the log must still take deletes.
    package func run(mayBeEmpty: Bool = false) throws(FileError) -> PreparedSegment {
        let file = try fileSystem.open(path, OpenOptions(write: true, create: true, mode: WALFormat.fileMode))
        do throws(FileError) {
            guard try file.tryLock() else {
                throw FileError(operation: "flock", path: path, number: 0, reason: "file already locked")
            }
            // A crash during an earlier change of segments may have left a file with this name. Its old bytes must not appear
            // between new frames.
            try file.truncate(to: 0)
            if mayBeEmpty { try? file.preallocate(to: sizeBytes) } else { try file.preallocate(to: sizeBytes) }
        } catch {
            file.close()
            throw error
        }
        return PreparedSegment(path: path, file: file)
    }
}

/// A locked, preallocated file, ready to become a segment.
package struct PreparedSegment: Sendable {
    let path: String
    let file: any File
}
