// Waits until the program has to end: because of a signal, or because the cluster has removed this member.

import Dispatch
import EtcdCommandLineKit
import EtcdServerLog
import EtcdThreads
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

enum TerminationReason: Sendable {
    case signal(Int32)
    case removed
    /// The member has to wait or to join again, so it stops, and the program goes on.
    case startsOver
}

/// Waits for signals on a separate thread. If there are several reasons to end the program, only the first one counts.
final class Termination: Sendable {
    private struct State {
        var reason: TerminationReason?
        var hasStarted = false
        /// A signal also counts if it is not the first reason.
        var signal: Int32?
    }

    private let state = Mutex(State())
    private let logger: Mutex<ServerLogger?> = Mutex(nil)
    private let semaphore = DispatchSemaphore(value: 0)

    func end(_ why: TerminationReason) {
        state.withLock { state in
            guard state.reason == nil else { return }
            state.reason = why
            semaphore.signal()
        }
    }

    /// Starts a thread that waits for `signals`, which must be blocked in all threads, and sets up the other signals.
    func watch(_ signals: sigset_t) {
        ProcessSignals.install()
        startThread { [self] in
            var signals = signals
            var received: Int32 = 0
            sigwait(&signals, &received)
            // Before the member runs, there is nothing to shut down, so the process ends at once. Waiting until the member has
            // started could take forever, because another process may have locked the files.
            let hasStarted = state.withLock { [received] state in
                state.signal = received
                return state.hasStarted
            }
            if !hasStarted { endProcess(by: received) }
            end(.signal(received))
        }
    }

    func closeAtEnd(_ logger: ServerLogger) { self.logger.withLock { $0 = logger } }

    /// Records that the member runs. From now on a signal shuts it down gracefully.
    func memberStarted() { state.withLock { $0.hasStarted = true } }

    /// Records that the member has stopped in order to start over. Ends the process if a signal has arrived meanwhile.
    func memberStopped() {
        if let received = state.withLock({ exchange(&$0, with: State()).signal }) { endProcess(by: received) }
    }

    func wait() -> TerminationReason {
        semaphore.wait()
        return state.withLock { $0.reason } ?? .removed
    }

    /// Ends the process by the signal itself, as etcd does, so that the parent process can see the cause.
    func endProcess(by received: Int32) -> Never {
        logger.withLock { $0 }?.close()
        // The first process of a container (PID 1) cannot end itself with a signal.
        if getpid() == 1 { exit(0) }
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, received)
        signal(received, SIG_DFL)
        pthread_sigmask(SIG_UNBLOCK, &signals, nil)
        kill(getpid(), received)
        sleep(1)
        exit(0)
    }
}
