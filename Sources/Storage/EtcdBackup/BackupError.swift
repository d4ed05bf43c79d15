// The reasons why a backup cannot be written or read.

package import EtcdBase
package import EtcdFileIO

package enum BackupError: Error, Sendable, Hashable {
    case file(FileError)
    case bucket(BucketError)
    /// The bucket has the file but does not hand it out, as from an archive.
    case withheld(BucketError)
    /// The content of a file is not what was written.
    case damaged(path: String, reason: String)
    /// A file does not have its whole first record, as after a crash of its writer.
    case incompleteBeginning(path: String)
    /// The log was to continue with an entry that is not the next one.
    case missingEntries(expected: LogIndex, found: LogIndex)
    /// The file is encrypted, and there is no key.
    case missingKey(path: String)
    /// The key does not open the beginning of the file.
    case otherKey(path: String)
    case invalidKey(path: String)
    /// A member with the same identifier writes to the directory.
    case inUse(path: String)

    /// Linux's ENOENT.
    static let notFound: Int32 = 2

    /// Whether the file is gone, as after a pruning.
    package var isAbsence: Bool { if case .file(let cause) = self { cause.number == Self.notFound } else { false } }
    package var isWithheld: Bool { if case .withheld = self { true } else { false } }
}

extension BackupError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .file(let error): error.description
        case .bucket(let error), .withheld(let error): error.description
        case .damaged(let path, let reason): "\(path) is damaged: \(reason)"
        case .incompleteBeginning(let path): "\(path) is damaged: its beginning is incomplete"
        case .missingEntries(let expected, let found): "the log continues with entry \(found) instead of \(expected)"
        case .missingKey(let path): "\(path) is encrypted, and needs --backup-key-file"
        case .otherKey(let path): "\(path) was encrypted with another key than that of --backup-key-file, or is damaged"
        case .invalidKey(let path): "\(path) is not a key file: it must contain 32 random bytes, as they are or in base64"
        case .inUse(let path): "another member with the same identifier writes backups to \(path); each cluster needs its own directory"
        }
    }
}

func mapFileError<R: ~Copyable>(_ body: () throws(FileError) -> R) throws(BackupError) -> R {
    do throws(FileError) { return try body() } catch { throw .file(error) }
}
