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
