// Opens databases. If a running member has locked a database, waits for the lock, but at most for the time in `--timeout`.

import EtcdBBolt
import EtcdBackend
import EtcdCommandLineKit
import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Repeats the attempt to lock a database until the timeout; a timeout of 0 means no limit.
struct LockWait {
    /// The pause between two attempts, as in bbolt.
    private static let pauseMicroseconds: UInt32 = 50_000

    private let timeout: Duration
    private let start = ContinuousClock.now

    init(_ call: Invocation) { timeout = call.duration("timeout") }

    /// Repeats `body` while it fails because the database is locked.
    func run<R: ~Copyable>(_ body: () throws(BBoltError) -> R) throws(BBoltError) -> R {
        while true {
            do throws(BBoltError) {
                return try body()
            } catch {
                guard case .locked = error, timeout == .zero || ContinuousClock.now - start < timeout else {
                    throw error
                }
                usleep(Self.pauseMicroseconds)
            }
        }
    }
}

/// A database that is opened for reading. Its lock can be shared with other readers, but not with a member.
final class SharedDatabase {
    /// The smallest size in which bbolt looks for a meta page, in bytes.
    private static let sizeMin: UInt64 = 4096

    let database: Database
    private let descriptor: Int32

    /// - Parameter call: has the timeout for the lock.
    init(_ path: String, _ call: Invocation) throws(BBoltError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw .file(Self.systemError("open", path)) }
        self.descriptor = descriptor
        do throws(BBoltError) {
            try LockWait(call).run { () throws(BBoltError) in
                if flock(descriptor, LOCK_SH | LOCK_NB) == 0 { return }
                throw errno == EWOULDBLOCK ? .locked(path: path) : .file(Self.systemError("flock", path))
            }
            // bbolt reports a file with fewer than `sizeMin` bytes as an invalid database.
            if try Self.onDisk({ () throws(FileError) in try disk.status(path)?.sizeBytes ?? 0 }) < Self.sizeMin {
                throw .noValidMeta(path: path, reason: "invalid database")
            }
            var options = DatabaseOptions()
            options.readOnly = true
            database = try Database.open(path, fileSystem: disk, options: options)
        } catch {
            Self.close(descriptor)
            throw error
        }
    }

    deinit {
        database.close()
        Self.close(descriptor)
    }

    private static func onDisk<R>(_ body: () throws(FileError) -> R) throws(BBoltError) -> R {
        do throws(FileError) { return try body() } catch { throw .file(error) }
    }

    private static func close(_ descriptor: Int32) {
        #if canImport(Glibc)
        _ = Glibc.close(descriptor)
        #else
        _ = Musl.close(descriptor)
        #endif
    }

    private static func systemError(_ operation: String, _ path: String) -> FileError {
        let number = errno
        return FileError(
            operation: operation,
            path: path,
            number: number,
            reason: String(cString: strerror(number)).lowercased()
        )
    }
}

/// Opens a database with the exclusive lock of a member. A failure ends the program like a panic, as in Go's etcdutl.
func openBackend<R: ~Copyable>(
    _ path: String,
    _ call: Invocation,
    _ open: () throws(BBoltError) -> R
) throws(CommandExit) -> R {
    do throws(BBoltError) {
        return try LockWait(call).run(open)
    } catch {
        ConsoleLog.panic("failed to open database", ["path": .text(path), "error": .text(bboltText(error))])
        throw CommandExit(ExitCode.panic)
    }
}

/// Runs `body` while no other restore can use the directory. On a file system without such locks, `body` runs all the same.
func withLockedDirectory(_ path: String, _ body: () throws -> Void) throws {
    let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    defer { if descriptor >= 0 { close(descriptor) } }
    if descriptor >= 0, flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
        throw failure("another restore is writing to data-dir \"\(path)\"")
    }
    try body()
}
