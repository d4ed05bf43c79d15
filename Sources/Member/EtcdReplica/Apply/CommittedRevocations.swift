// Finds revocations of leases among the entries that are committed and not applied yet. With it, a leader that applies late can renew all
// other leases at once. An entry is read only if somebody asks while it waits, and at most once.

import EtcdBase
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdWireFormat

struct CommittedRevocations {
    /// The last entry that revokes each lease, after `applied` and up to `read`.
    private var indexes: [LeaseID: LogIndex] = [:]
    private var applied: LogIndex = 0
    private var read: LogIndex = 0

    mutating func contains(_ lease: LeaseID, in consensus: borrowing Consensus, applied: LogIndex) -> Bool {
        if applied != self.applied, !indexes.isEmpty { indexes = indexes.filter { $0.value > applied } }
        self.applied = applied
        for entry in consensus.entries(from: max(read, applied) + 1, through: consensus.status.commit) {
            if entry.type == .normal, let revoked = try? Self.revokedLease(in: entry.data) { indexes[revoked] = entry.index }
            read = entry.index
        }
        return indexes[lease] != nil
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
