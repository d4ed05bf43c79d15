// A member inside another program, as Go's package `embed` offers it. With its configuration and its errors, this is the public
// interface of the module.

import Dispatch
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import Synchronization

/// An etcd member that runs inside this program, in threads of its own.
///
/// Like an etcd process, the member has a data directory, ports for clients and ports for other members. All clients connect to its
/// ``endpoints``, even those in the same program.
///
/// The first member of a program lets the process ignore SIGPIPE and raises its limit on open files.
public final class EmbeddedMember: Sendable {
    private let configuration: ServerConfiguration
    private let logger: ServerLogger
    private let hasBegun = Flag()
    private let serving = FutureValue<[String]>()
    /// The reason why the member has to end. Later reasons are ignored.
    private let end = Mutex<End?>(nil)
    private let hasToEnd = DispatchSemaphore(value: 0)

    private enum End: Sendable {
        case cancelled
        case removed
        case failed(String)
    }

    /// Checks the configuration. The member starts with ``run()``.
    /// - Throws: ``EmbeddedMemberError/invalidConfiguration(_:)``.
    public init(_ configuration: Configuration) throws(EmbeddedMemberError) {
        (self.configuration, logger) = try configuration.checked()
    }

    /// The URLs at which the member serves clients. Waits until ``run()`` has started the member and the cluster has a leader.
    ///
    /// - Throws: `CancellationError` if the task is cancelled. If the member ends before it serves clients: the error of
    ///   ``run()``, or ``EmbeddedMemberError/stopped`` if there was no error.
    public var endpoints: [String] {
        get async throws { try await serving.value }
    }

    /// Runs the member until the task is cancelled, and returns when the member has stopped.
    ///
    /// A cancelled member hands leadership over to another one, finishes the calls under way and makes its data durable. This
    /// may take some seconds, or longer if the member is just reading the whole of a large database, for example for a hash. A start
    /// cannot be interrupted: if another process uses the data directory, the start waits until that process ends.
    ///
    /// A member runs once. To start it again, create another value with the same configuration.
    /// - Throws: ``EmbeddedMemberError`` if the member did not start, failed later, or was removed from its cluster.
    public func run() async throws {
        guard hasBegun.take() else { throw EmbeddedMemberError.startFailed("the member was already started") }
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                startThread(named: "etcd-embedded") {
                    do throws(EmbeddedMemberError) {
                        try self.serve()
                        self.serving.set(.failure(EmbeddedMemberError.stopped))
                        continuation.resume()
                    } catch {
                        self.serving.set(.failure(error))
                        continuation.resume(throwing: error)
                    }
                }
            }
        } onCancel: {
            finish(.cancelled)
        }
    }

    private func finish(_ reason: End) {
        end.withLock { if $0 == nil { $0 = reason } }
        hasToEnd.signal()
    }

    /// Runs the member until it has to end. Blocks.
    private func serve() throws(EmbeddedMemberError) {
        var callbacks = ServerCallbacks(
            removed: { self.finish(.removed) }, failed: { self.finish(.failed($0)) },
            serving: { self.serving.set(.success($0)) })
        callbacks.isCancelled = { self.end.withLock { $0 != nil } }
        let server = EtcdServer(configuration: configuration, logger: logger, callbacks: callbacks)
        defer { server.endThreads() }
        func stop(handsOver: Bool) { server.stop(handsOver: handsOver, processGoesOn: true) }
        do {
            try server.start()
        } catch {
            stop(handsOver: false)
            if error is CancellationError { return }
            throw .startFailed("\(error)")
        }
        hasToEnd.wait()
        switch end.withLock({ $0 }) {
        case .removed:
            stop(handsOver: false)
            throw .removed
        case .failed(let reason):
            stop(handsOver: false)
            throw .failed(reason)
        case .cancelled, nil: stop(handsOver: true)
        }
    }
}

/// Why an embedded member did not start, or ended.
public enum EmbeddedMemberError: Error, Hashable, Sendable, CustomStringConvertible {
    /// A setting is invalid, or two of them contradict each other. The text is etcd's.
    case invalidConfiguration(String)
    /// The member did not start, for instance because a port is in use. The text is etcd's.
    case startFailed(String)
    /// The disk failed, or the data is damaged. All writes that were acknowledged are durable.
    case failed(String)
    /// The cluster has removed this member. Its data directory cannot be used again.
    case removed
    /// The member stopped before it served clients.
    case stopped

    public var description: String {
        switch self {
        case .invalidConfiguration(let reason), .startFailed(let reason), .failed(let reason): reason
        case .removed: "the member has been permanently removed from the cluster"
        case .stopped: "the member has stopped"
        }
    }
}
