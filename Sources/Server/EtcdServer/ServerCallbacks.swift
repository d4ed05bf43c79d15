// What a member reports to the program that runs it.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// The functions are called on the member's threads, so they must not block.
package struct ServerCallbacks: Sendable {
    /// The cluster has removed this member. The program should then stop the server.
    package var removed: @Sendable () -> Void
    /// The WAL, the database or the state machine has failed. The member acknowledges and stores nothing from now on. The
    /// program should end, or stop the server without a handover.
    package var failed: @Sendable (_ reason: String) -> Void
    /// Called when the member begins to serve clients, with its URLs. If nil, the member notifies systemd instead.
    package var serving: (@Sendable (_ endpoints: [String]) -> Void)?
    /// Called instead of `removed` or `failed` with `--initial-cluster-state=auto` or `join`. The program should stop the server and start
    /// a new one, which waits or joins again. If nil, these states are refused.
    package var startsOver: (@Sendable () -> Void)?
    /// Asked while the start waits for other members. If it returns true, the start throws `CancellationError`.
    var isCancelled: @Sendable () -> Bool = { false }
    /// Called when the member has noted why it has to start over, before `removed` or `failed`.
    var willStartOver: @Sendable () -> Void = {}

    package init(
        removed: @escaping @Sendable () -> Void = {}, failed: @escaping @Sendable (_ reason: String) -> Void = { _ in exit(1) },
        serving: (@Sendable (_ endpoints: [String]) -> Void)? = nil
    ) {
        self.removed = removed
        self.failed = failed
        self.serving = serving
    }
}
