// Waits for blocking calls, for signals, and with a timeout.

import Dispatch
import EtcdClient
import EtcdCommandLineKit
import EtcdThreads
import FoundationEssentials
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Runs a blocking call on a separate thread. If the call blocked one of Swift's few task threads, keepalives of leases could be
/// late.
func onThread<T: Sendable>(_ body: @escaping @Sendable () -> T) async -> T {
    await withCheckedContinuation { continuation in
        startThread { continuation.resume(returning: body()) }
    }
}

/// Runs a program with `variables` added to the environment. The program writes to etcdctl's standard output and error, but gets no
/// input.
func runProgram(_ words: [String], _ variables: [(String, String)]) async throws(ChildProcessError)
    -> ChildProcess.ExitStatus
{
    let own = variables.map { "\($0.0)=\($0.1)" }
    let environment = own + ProcessEnvironment.entries.filter { entry in !variables.contains { entry.utf8.starts(with: "\($0.0)=".utf8) } }
    let result = await onThread { () -> Result<ChildProcess.ExitStatus, ChildProcessError> in
        do throws(ChildProcessError) {
            return .success(try ChildProcess.run(words, environment: environment))
        } catch {
            return .failure(error)
        }
    }
    return try result.get()
}

/// Runs `body`. Throws Go's error text for a timeout if it takes longer than `limit` (nil: no timeout).
func within<T: Sendable>(_ limit: Duration?, _ body: @escaping @Sendable () async throws -> T) async throws -> T {
    guard let limit else { return try await body() }
    return try await withThrowingTaskGroup(of: T.self) { group in
        group.addTask { try await body() }
        group.addTask {
            try await Task.sleep(for: limit)
            throw CommandExit(ExitCode.error, "context deadline exceeded")
        }
        defer { group.cancelAll() }
        guard let first = try await group.next() else { throw CancellationError() }
        return first
    }
}

/// Catches signals (by default SIGINT and SIGTERM), so that tasks can wait for them and the process does not end.
final class Signals: Sendable {
    let arrived = Latch()
    private let sources = Mutex<[any DispatchSourceSignal]>([])

    init(_ numbers: [Int32] = [SIGINT, SIGTERM]) {
        let arrived = self.arrived
        for number in numbers {
            signal(number, SIG_IGN)
            sources.withLock { sources in
                let source = DispatchSource.makeSignalSource(signal: number)
                source.setEventHandler { arrived.open() }
                source.resume()
                sources.append(source)
            }
        }
    }

    /// The event that ended a call of `race`.
    enum Outcome<T: Sendable>: Sendable { case value(T), failure(any Error), signal, other }

    /// Runs `work` until it ends, a signal arrives, or `other` returns. Then it cancels the remaining tasks.
    func race<T: Sendable>(
        or other: (@Sendable () async -> Void)? = nil,
        _ work: @escaping @Sendable () async throws -> T
    ) async -> Outcome<T> {
        let arrived = self.arrived
        return await withTaskGroup(of: Outcome<T>.self) { group in
            group.addTask {
                do { return .value(try await work()) } catch { return .failure(error) }
            }
            group.addTask {
                await arrived.wait()
                return .signal
            }
            if let other {
                group.addTask {
                    await other()
                    return .other
                }
            }
            defer { group.cancelAll() }
            return await group.next() ?? .signal
        }
    }
}

extension Progress {
    /// Shows a `ProgressLine` during long work.
    static func showing<T>(_ text: @escaping @Sendable () -> String, during body: () async throws -> T) async rethrows
        -> T
    {
        let line = ProgressLine(text)
        defer { line.end() }
        return try await body()
    }

    /// The seconds since an instant, for progress lines.
    static func seconds(since start: ContinuousClock.Instant) -> String {
        "\((ContinuousClock.now - start).components.seconds)s"
    }
}
