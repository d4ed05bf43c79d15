// Finds revocations of leases among the entries that are committed and not applied yet. With it, a leader that applies late can renew all
// other leases at once. An entry is read only if somebody asks while it waits, and at most once.

import EtcdBase
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdWireFormat

struct CommittedRevocations {
    /// The last entry that revokes each lease, after `applied` and up to `lastRead`.
    private var indexes: [LeaseID: LogIndex] = [:]
    private var applied: LogIndex = 0
    private var lastRead: LogIndex = 0
    /// The last entry that had left memory before it was read.
    private var missed: LogIndex = 0

    /// In doubt, the lease is revoked.
    mutating func contains(_ lease: LeaseID, in consensus: borrowing Consensus, applied: LogIndex) -> Bool {
        read(consensus, applied: applied)
        return indexes[lease] != nil || missed > applied
    }

    mutating func read(_ consensus: borrowing Consensus, applied: LogIndex) {
        let unloaded = min(consensus.storage.firstLoadedIndex - 1, consensus.status.commit)
        if unloaded > max(lastRead, applied) { missed = unloaded }
        if applied != self.applied, !indexes.isEmpty { indexes = indexes.filter { $0.value > applied } }
        self.applied = applied
        for entry in consensus.entries(from: max(lastRead, applied) + 1, through: consensus.status.commit) {
            if entry.type == .normal, let revoked = try? Self.revokedLease(in: entry.data) { indexes[revoked] = entry.index }
            lastRead = entry.index
        }
    }

    /// Other requests are not decoded, because they may be large.
    private static func revokedLease(in request: Bytes) throws(WireError) -> LeaseID? {
        var reader = WireReader(request)
        while let field = try reader.next() {
            if field.number == RaftRequestKind.leaseRevoke.rawValue { return try LeaseRevokeRequest(decoding: reader.bytes(field)).id }
            try reader.skip(field)
        }
        return nil
    }
}
