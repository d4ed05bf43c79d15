// What a restore needs from the program that runs it. Only the tools need more than a disk. All functions of this module block.

package import EtcdBBolt
package import EtcdBackup
package import EtcdFileIO

package protocol RestoreHost {
    /// Counts work that is done.
    typealias Advance = @Sendable (Int) -> Void

    var disk: any FileSystem { get }
    /// Runs a long step.
    /// - Parameter total: the amount of work, in any unit; 0 if it is unknown.
    func showing<Result>(_ label: String, total: UInt64, _ step: (@escaping Advance) throws -> Result) rethrows -> Result
    /// Keeps members from a database until the result is released.
    func lockShared(_ path: String) throws(BBoltError) -> SharedLock?
    /// Is asked only for an encrypted file.
    func backupKey() throws -> BackupKey?
    /// See `Installation.Handover`.
    func handOver(_ path: String, toOwnerOf directories: [String])
}

package struct SilentHost: RestoreHost {
    package let disk: any FileSystem

    package init(_ disk: any FileSystem) { self.disk = disk }

    package func showing<Result>(_ label: String, total: UInt64, _ step: (@escaping Advance) throws -> Result) rethrows -> Result {
        try step { _ in }
    }
    package func lockShared(_ path: String) -> SharedLock? { nil }
    package func backupKey() -> BackupKey? { nil }
    package func handOver(_ path: String, toOwnerOf directories: [String]) {}
}

package struct RestoreError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// bbolt's message for an error of a database file, where it has one.
package func bboltText(_ error: BBoltError) -> String {
    switch error {
    case .locked: "timeout"
    case .noValidMeta(_, let reason): reason
    case .bucketNotFound: "bucket not found"
    default: error.description
    }
}

extension SharedLock {
    package static func take(_ path: String) throws(BBoltError) -> SharedLock {
        do throws(FileError) {
            if let lock = try SharedLock(path) { return lock }
        } catch {
            throw .file(error)
        }
        throw .locked(path: path)
    }
}

/// A database that is opened for reading. Its lock can be shared with other readers, but not with a member.
package final class SharedDatabase: Sendable {
    /// bbolt reports a smaller file as an invalid database.
    private static let sizeMin: UInt64 = 4096

    package let database: Database
    private let lock: SharedLock?

    package init(_ path: String, readsPreviousCommit: Bool = false, _ host: any RestoreHost) throws(BBoltError) {
        lock = try host.lockShared(path)
        if (try? host.disk.status(path))?.sizeBytes ?? .max < Self.sizeMin { throw .noValidMeta(path: path, reason: "invalid database") }
        var options = DatabaseOptions()
        options.readOnly = true
        options.readsPreviousCommit = readsPreviousCommit
        database = try Database.open(path, fileSystem: host.disk, options: options)
    }

    deinit { database.close() }
}
