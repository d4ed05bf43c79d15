// A session: a lease that the client keeps alive as long as the process runs and can reach the cluster. When the lease ends, the
// keys attached to it are deleted.

import EtcdMessages
import SwiftProtobuf
import Synchronization

/// A lease that is kept alive in the background. Locks and elections attach their keys to it.
///
/// The renewals end when the session is closed or released.
public final class Session: Sendable {
    /// The client that renews the lease.
    public let client: Client
    /// The identifier of the lease.
    public let lease: Int64
    private let keepAliveTask: Task<Void, Never>
    /// Opens when the renewals have ended. Unlike waiting for the task `keepAliveTask`, waiting for a latch can be cancelled.
    private let ended: Latch
    private let renewals: Renewals
    /// The session's keys in the queues of locks and elections, and which tasks need them.
    let queueKeys = Mutex<[String: QueueKeyUsage]>([:])

    /// Grants a lease and keeps it alive.
    /// - Parameters:
    ///   - client: the client that grants and renews the lease.
    ///   - timeToLive: in seconds, at least 1. If the process stops without closing the session, the lease ends after this
    ///     time. The cluster extends a time that is below its minimum.
    /// - Throws: ``ClientError`` if the lease cannot be granted.
    public static func start(on client: Client, timeToLive: Int64 = 60) async throws(ClientError) -> Session {
        let begin = ContinuousClock.now
        let lease = try await client.call(.leaseGrant, .with { $0.ttl = timeToLive })
        // If the call has waited long for a connection or a leader, the lease is much younger than `begin`. A renewal tells how long
        // it is valid.
        if .now - begin >= .seconds(lease.ttl) / 3 { return try await start(on: client, lease: lease.id) }
        return Session(client: client, lease: lease.id, expires: begin + .seconds(lease.ttl))
    }

    /// Keeps an existing lease alive.
    /// - Throws: ``ClientError``; with `notFound` if the lease does not exist.
    public static func start(on client: Client, lease: Int64) async throws(ClientError) -> Session {
        let sent = SharedValue<ContinuousClock.Instant>()
        let response = try await client.keepAliveOnce(lease: lease, sent: sent)
        return Session(client: client, lease: lease, expires: (sent.value ?? .now) + .seconds(response.ttl))
    }

    private init(client: Client, lease: Int64, expires: ContinuousClock.Instant) {
        self.client = client
        self.lease = lease
        let ended = Latch()
        self.ended = ended
        let renewals = Renewals(expires: expires)
        self.renewals = renewals
        keepAliveTask = Task {
            try? await client.keepAlive(lease: lease, renewals) { _ in }
            ended.open()
        }
    }

    deinit { keepAliveTask.cancel() }

    /// Whether the lease must be considered expired: it has ended, was not renewed in time, or the session was closed.
    ///
    /// This compares the time, too. After a process was suspended, the result is therefore correct before the background
    /// task has noticed that the lease has expired.
    public var isExpired: Bool { ended.isOpen || renewals.expires <= .now }

    /// Waits until the lease must be considered expired, or until the waiting task is cancelled.
    public func waitUntilExpired() async {
        await ended.wait()
    }

    /// Stops renewing the lease, which then expires within its time to live.
    public func orphan() {
        keepAliveTask.cancel()
        ended.open()
    }

    /// Stops renewing the lease and revokes it, so that its locks and leaderships end at once.
    /// - Throws: ``ClientError`` if the cluster cannot be reached. The lease then expires within its time to live.
    public func close() async throws(ClientError) {
        orphan()
        do throws(ClientError) {
            _ = try await client.call(.leaseRevoke, .with { $0.id = lease })
        } catch {
            guard error == .leaseNotFound else { throw error }
        }
    }
}
