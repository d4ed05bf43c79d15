// Prints failed attempts in the format of Go's client. A call may make a hundred attempts, whose lines would bury the error.

import EtcdClient
import EtcdCommandLineKit
import Synchronization

final class AttemptLog: Sendable {
    /// After this time, failures are printed again, for commands that run for days.
    private static let period = Duration.seconds(60)

    private struct State {
        var begun = ContinuousClock.now
        /// The method, the target and the error of each line in this period.
        var printed: Set<[String]> = []
        var hasPrintedRepetition = false
    }

    private let logger: String
    private let printsAll: Bool
    private let state = Mutex(State())

    init(logger: String, printsAll: Bool) {
        self.logger = logger
        self.printsAll = printsAll
    }

    /// Prints each failure once in a period, and only one of those from the later attempts of calls.
    func record(_ attempt: ClientConfiguration.FailedAttempt) {
        // A command that asks several members cancels the calls that it no longer needs.
        if Task.isCancelled, attempt.error.code == .cancelled, !printsAll { return }
        let isNew = state.withLock { state in
            if .now - state.begun >= Self.period { state = State() }
            if attempt.attempt > 0, state.hasPrintedRepetition { return false }
            guard state.printed.insert([attempt.method, attempt.target, attempt.error.message]).inserted else { return false }
            if attempt.attempt > 0 { state.hasPrintedRepetition = true }
            return true
        }
        guard isNew || printsAll else { return }
        let fields = [
            ("target", jsonText("etcd-endpoints://0x0/\(attempt.target)")), ("peer", "\"\(Self.peer(attempt))\""),
            ("method", jsonText(attempt.method)), ("attempt", "\(attempt.attempt)"), ("error", jsonText(attempt.error.logDescription)),
        ]
        Terminal.error(logLine("warn", logger: logger, caller: "v3/retry_interceptor.go:68", "retrying of unary invoker failed", fields))
    }

    /// The peer of a failed attempt, as Go's gRPC library prints it. The local address is always `<nil>`, because it is unknown
    /// here.
    private static func peer(_ attempt: ClientConfiguration.FailedAttempt) -> String {
        guard attempt.isConnected else { return "Peer{Addr: <nil>, LocalAddr: <nil>, AuthInfo: <nil>}" }
        return "Peer{Addr: '\(attempt.endpoint)', LocalAddr: <nil>, AuthInfo: '\(attempt.isSecure ? "tls" : "insecure")'}"
    }
}
