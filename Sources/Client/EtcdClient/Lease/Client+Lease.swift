// Requests to grant, renew, inspect and revoke leases.

import EtcdMessages
import SwiftProtobuf

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A lease that was granted or renewed.
public struct Lease: Sendable, Hashable {
    /// The identifier of the lease.
    public let id: Int64
    /// The time to live that the cluster granted, in seconds. It can be longer than requested.
    public let timeToLive: Int64
    /// The member that responded, and the revision of the store.
    public let header: ResponseHeader
}

/// The remaining time of a lease, and its keys.
public struct LeaseStatus: Sendable, Hashable {
    /// The identifier of the lease.
    public let id: Int64
    /// The remaining time, in seconds; -1 if the lease does not exist.
    public let timeToLive: Int64
    /// The time to live that the lease gets with each renewal, in seconds.
    public let grantedTimeToLive: Int64
    /// The keys that are attached to the lease, if they were requested.
    public let keys: [[UInt8]]
    /// The member that responded, and the revision of the store.
    public let header: ResponseHeader
}

extension Client {
    /// Grants a lease. It expires if it is not renewed in time, and the keys attached to it are then deleted.
    /// - Parameters:
    ///   - timeToLive: in seconds, at least 1 and at most 9,000,000,000. The cluster extends a time that is below its minimum.
    ///   - id: an identifier that no lease has yet; 0 to let the cluster choose one.
    /// - Throws: ``ClientError``; with `failedPrecondition` if a lease with this identifier exists, or with `outOfRange` if
    ///   the time to live is too long.
    public func grantLease(timeToLive: Int64, id: Int64 = 0) async throws(ClientError) -> Lease {
        let response = try await call(
            .leaseGrant,
            .with {
                $0.ttl = timeToLive
                $0.id = id
            }
        )
        return Lease(id: response.id, timeToLive: response.ttl, header: ResponseHeader(response.header))
    }

    /// Revokes a lease, and deletes the keys that are attached to it.
    /// - Throws: ``ClientError`` with `notFound` if the lease does not exist, also if an attempt whose response was lost has revoked it.
    public func revokeLease(_ id: Int64) async throws(ClientError) {
        _ = try await call(.leaseRevoke, .with { $0.id = id })
    }

    /// Renews a lease once. Use ``Session`` to keep a lease alive.
    /// - Throws: ``ClientError`` with `notFound` if the lease does not exist.
    @discardableResult
    public func renewLease(_ id: Int64) async throws(ClientError) -> Lease {
        let response = try await keepAliveOnce(lease: id)
        return Lease(id: response.id, timeToLive: response.ttl, header: ResponseHeader(response.header))
    }

    /// Renews a lease three times within its time to live, until it ends or the task is cancelled.
    /// - Parameters:
    ///   - id: the identifier of the lease.
    ///   - onRenewal: called after each renewal.
    /// - Throws: ``ClientError`` with `cancelled` if the task was cancelled. Returns without an error when the lease has
    ///   ended.
    public func keepLeaseAlive(
        _ id: Int64,
        onRenewal: @escaping @Sendable (Lease) async -> Void = { _ in }
    ) async throws(ClientError) {
        try await keepAlive(lease: id) { response in
            await onRenewal(Lease(id: response.id, timeToLive: response.ttl, header: ResponseHeader(response.header)))
        }
    }

    /// The remaining time of a lease. For a lease that does not exist, ``LeaseStatus/timeToLive`` is negative.
    /// - Parameters:
    ///   - id: the identifier of the lease.
    ///   - wantsKeys: whether to return the keys that are attached to the lease.
    public func leaseStatus(_ id: Int64, wantsKeys: Bool = false) async throws(ClientError) -> LeaseStatus {
        let response = try await call(
            .leaseTimeToLive,
            .with {
                $0.id = id
                $0.keys = wantsKeys
            }
        )
        return LeaseStatus(
            id: response.id,
            timeToLive: response.ttl,
            grantedTimeToLive: response.grantedTtl,
            keys: response.keys.map { Array($0) },
            header: ResponseHeader(response.header)
        )
    }

    /// The identifiers of all leases.
    public func leases() async throws(ClientError) -> [Int64] {
        try await call(.leaseLeases, Etcdserverpb_LeaseLeasesRequest()).leases.map(\.id)
    }
}
