// The process of `--backup-command`.

import EtcdBackupWriter
import EtcdThreads
import Synchronization

/// At most one process at a time. The thread for backups starts it. Other threads can end it, because that thread may hang while it
/// writes, and because a member whose disk has failed ends at once.
final class BackupCommandProcess: Sendable {
    private struct State {
        var process: ChildProcess?
        var isEnded = false
    }

    private let state = Mutex(State())

    /// - Throws: if the program cannot be started, and after `end`.
    func start(_ words: [String], environment: [String], errors: OutputPipe? = nil) throws {
        if state.withLock({ $0.isEnded }) { throw BackupInterruption.memberStopped }
        // Starts the program without the lock, because `end` must not wait for the disk that has the program.
        let process = try ChildProcess(words, environment: environment, leadsGroup: true, errors: errors)
        state.withLock { state in
            state.process = process
            if state.isEnded { process.terminate() }
        }
    }

    /// How the process has ended; nil while it runs.
    func exitStatus() throws -> ChildProcess.ExitStatus? {
        try state.withLock { state in
            // Another process can get the same number as soon as the status is read. So the process is forgotten before that.
            guard let process = state.process.take() else { return nil }
            let status = try process.exitStatus()
            if status == nil { state.process = process }
            return status
        }
    }

    /// Ends the process and those that it has started. Only for the thread that calls `exitStatus`.
    func terminate() { state.withLock { $0.process }?.terminate() }

    /// Ends the process and those that it has started. No other one can start after that.
    func end() {
        state.withLock { state in
            state.isEnded = true
            state.process?.terminate()
        }
    }

    /// Waits for the end of the process.
    /// - Returns: how it has ended; nil if there is none.
    @discardableResult
    func wait() -> ChildProcess.ExitStatus? {
        // Waits without the lock, which `end` needs.
        let process = state.withLock { $0.process.take() }
        return try? process?.wait()
    }
}
