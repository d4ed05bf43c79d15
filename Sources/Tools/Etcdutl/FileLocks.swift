// Opens databases. If a running member has locked a database, waits for the lock, but at most for the time in `--timeout`.

import EtcdBBolt
import EtcdBackend
import EtcdCommandLineKit
import EtcdFileIO
import EtcdRestore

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

/// A lock that other readers can share, but no member.
final class SharedLock {
    private let descriptor: Int32

    init(_ path: String, _ wait: LockWait) throws(BBoltError) {
        descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw .file(systemError("open", path)) }
        try wait.run { () throws(BBoltError) in
            if flock(descriptor, LOCK_SH | LOCK_NB) == 0 { return }
            throw errno == EWOULDBLOCK ? .locked(path: path) : .file(systemError("flock", path))
        }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }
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
        throw panic(opening: path, bboltText(error))
    }
}

func panic(opening path: String, _ reason: String) -> CommandExit {
    ConsoleLog.panic("failed to open database", ["path": .text(path), "error": .text(reason)])
    return CommandExit(ExitCode.panic)
}
