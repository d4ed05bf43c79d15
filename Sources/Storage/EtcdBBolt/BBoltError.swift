// The errors of bbolt files.

package import EtcdBase
package import EtcdFileIO

package enum BBoltError: Error, Sendable, Equatable {
    case file(FileError)
    /// Another process holds the file's lock.
    case locked(path: String)
    /// Neither meta page is valid. The file is no bbolt file, or it has damage that no crash can cause.
    case noValidMeta(path: String, reason: String)
    /// A page is damaged. `offset` is its position in the file, in bytes.
    case corrupt(path: String, page: UInt64, offset: Int, reason: String)
    /// The pages are well-formed, but their contents are not those that were written.
    case changed(path: String, reason: String)
    /// An earlier write or sync has failed, so the file accepts no more writes.
    case earlierWriteFailed(path: String)
    /// The free pages are too scattered for moving others, so the file would grow instead of shrink.
    case noRoomToShrink(path: String)
    /// The system does not allow the file's pages to be locked in memory.
    case memoryLock(path: String, reason: String)
    case bucketNotFound(name: Bytes)
    /// The key belongs to a bucket where a value is expected, or to a value where a bucket is expected.
    case incompatibleValue(key: Bytes)
    case keyRequired
    case keyTooLarge
    case valueTooLarge
    case readOnly
    /// A page has to come from the disk, and the reader must not wait for it.
    case notInMemory
}

extension BBoltError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .file(let error): error.description
        case .locked(let path): "\(path): timeout: the file is locked by another process"
        case .noValidMeta(let path, let reason): "\(path): invalid database: \(reason)"
        case .corrupt(let path, let page, let offset, let reason): "\(path): page \(page) at offset \(offset): \(reason)"
        case .changed(let path, let reason): "\(path): \(reason)"
        case .earlierWriteFailed(let path): "\(path): not written to any more after an earlier write failed"
        case .noRoomToShrink(let path): "\(path): the free pages are too scattered to shrink the file"
        case .memoryLock(let path, let reason): "\(path): mlock error: \(reason)"
        case .bucketNotFound(let name): "bucket not found: \(name)"
        case .incompatibleValue: "incompatible value"
        case .keyRequired: "key required"
        case .keyTooLarge: "key too large"
        case .valueTooLarge: "value too large"
        case .readOnly: "database is in read-only mode"
        case .notInMemory: "a page is not in memory"
        }
    }
}

/// Runs a file operation and converts its error.
func onFile<R>(_ body: () throws(FileError) -> R) throws(BBoltError) -> R {
    do throws(FileError) { return try body() } catch { throw .file(error) }
}
