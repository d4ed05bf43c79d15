// The quota for the size of the database: which requests this member refuses before it proposes them, and when its NOSPACE alarm
// ends. The rules need only the sizes of the database.
//
// Applying an entry follows other rules (`StateMachine.recordQuota`). They are exactly etcd's, because all members of a cluster
// must do the same with an entry.

package import EtcdBBolt
package import EtcdBase
import EtcdCondition
package import EtcdMessages
import EtcdStateMachine

package struct QuotaPolicy: Sendable, Equatable {
    package enum Admission: Sendable {
        case admitted
        /// Only the reserve is left, so the request is refused.
        case reserved
        /// The quota is reached, so the request is refused and the NOSPACE alarm is raised.
        case exceeded
    }

    /// The quota, `--quota-backend-bytes`; 0 for no quota.
    package let bytes: UInt64
    /// The alarm ends when the database has at most this percentage of the quota, `--quota-alarm-clear-percent`; 0 for never.
    package var alarmClearPercent: UInt64 = 90
    /// The most space that a single request can need.
    package let largestDemandBytes: UInt64

    package init(bytes: UInt64, requestBytesMax: Int, transactionOperationsMax: Int) {
        self.bytes = bytes
        largestDemandBytes = SpaceDemand.most(requestBytes: requestBytesMax, operations: transactionOperationsMax)
    }

    // MARK: Requests

    /// The part of the quota that is kept for requests that free space: 1 %, but at most 16 MB. A quota below 1 GB has no reserve.
    package var reserveBytes: UInt64 { bytes < 1_000_000_000 ? 0 : min(bytes / 100, 16_000_000) }

    /// As in etcd, the quota itself applies to the size of the file.
    package func admission(of demand: SpaceDemand, _ size: DatabaseStatistics) -> Admission {
        if bytes == 0 || demand.bytes == 0 { return .admitted }
        if !demand.freesSpace, needsReserve(demand, size) {
            // As long as there is a reserve, a refusal must not raise the alarm, because the alarm also stops requests that free
            // space.
            return size.sizeBytes >= bytes ? .exceeded : .reserved
        }
        return size.sizeBytes + demand.bytes >= bytes ? .exceeded : .admitted
    }

    /// Whether a request needs space from the reserve.
    ///
    /// The size in use counts, so that writes succeed immediately after a compaction, when they can reuse free pages. The size of
    /// the file counts as well: large values don't fit into small gaps, and the file then grows although it has free pages.
    /// Ordinary writes must not make it grow into the last half of the reserve.
    private func needsReserve(_ demand: SpaceDemand, _ size: DatabaseStatistics) -> Bool {
        reserveBytes > 0
            && (size.sizeInUseBytes + demand.bytes >= bytes - reserveBytes || size.sizeBytes + demand.bytes >= bytes - reserveBytes / 2)
    }

    /// Whether ordinary writes of any size have room again. This requires more room than the next write needs, so that the result
    /// does not change with every write.
    func acceptsWritesAgain(_ size: DatabaseStatistics) -> Bool {
        !needsReserve(SpaceDemand(bytes: largestDemandBytes), size) && size.sizeInUseBytes + 2 * reserveBytes < bytes
    }

    // MARK: The alarm

    /// Whether the database is so small that the alarm can end. Any request must fit afterwards, so that the next one does not
    /// raise the alarm again. The size in use needs no check of its own, because it is never larger than the file.
    package func hasRoomAgain(_ size: DatabaseStatistics) -> Bool {
        if bytes == 0 { return true }
        return percentage(of: size) <= Double(alarmClearPercent) && size.sizeBytes + largestDemandBytes < bytes
    }

    // MARK: The warning

    /// The member warns when the database reaches this percentage of the quota.
    package static let warningPercent: Double = StoreRoom.warningPercent
    /// The member warns again only after the database was smaller than this percentage.
    private static let warningEndPercent = 75.0

    /// - Parameter isWarning: whether the member has warned already.
    func warns(_ size: DatabaseStatistics, isWarning: Bool) -> Bool {
        bytes > 0 && percentage(of: size) >= (isWarning ? Self.warningEndPercent : Self.warningPercent)
    }

    private func percentage(of size: DatabaseStatistics) -> Double { 100 * Double(size.sizeBytes) / Double(bytes) }
}

/// The space that a request needs in the database.
package struct SpaceDemand: Sendable, Equatable {
    /// The bytes that the request may add, as etcd estimates them; 0 for requests that the quota does not restrict.
    package var bytes: UInt64
    /// Whether the request helps to free space. Such a request may use the reserve.
    package var freesSpace = false

    package init(bytes: UInt64, freesSpace: Bool = false) {
        self.bytes = bytes
        self.freesSpace = freesSpace
    }

    /// - Parameter request: the encoded request.
    package init(_ kind: RaftRequestKind, _ request: Bytes) {
        self.init(bytes: 0)
        switch kind {
        case .leaseGrant: bytes = Quota.leaseCost
        case .put:
            guard let put = try? PutRequest(decoding: request) else { return }
            bytes = Quota.cost(put)
        case .txn:
            guard let txn = try? TxnRequest(decoding: request) else { return }
            self = SpaceDemand(txn)
        default: return
        }
    }

    init(_ txn: TxnRequest) { self.init(bytes: Quota.cost(txn), freesSpace: Self.isCompactionRecord(txn)) }

    /// The most space that a request of this size can need, because every operation costs something in addition to its keys and
    /// values.
    static func most(requestBytes: Int, operations: Int) -> UInt64 {
        UInt64(max(0, requestBytes)) + UInt64(max(1, operations)) * Quota.pairOverhead
    }

    /// The most space that this request can need. Computed without decoding it.
    static func most(_ kind: RaftRequestKind, _ request: Bytes) -> UInt64 {
        // Nested transactions can have more puts in total than `--max-txn-ops`. Each put has at least seven bytes: a byte of its key,
        // and three tags with a length each.
        most(requestBytes: request.count, operations: kind == .txn ? request.count / 7 : 1)
    }

    /// Kubernetes writes the revision into this key before it compacts. If it cannot write the key, it never compacts.
    private static let compactionKey = Bytes("compact_rev_key")
    /// The largest transaction with `compactionKey` that may use the reserve, in bytes. The limit keeps clients from storing other
    /// data in the reserve.
    private static let compactionRecordBytesMax: UInt64 = 1024

    /// Whether a transaction writes nothing but the key of Kubernetes' compactor. The key may have a prefix, because proxies and
    /// clients can have a namespace.
    private static func isCompactionRecord(_ txn: TxnRequest) -> Bool {
        Quota.cost(txn) <= compactionRecordBytesMax
            && [txn.success, txn.failure].joined().allSatisfy { operation in
                switch operation {
                case .put(let put):
                    let start = put.key.count - compactionKey.count
                    return start >= 0 && put.key[start..<put.key.count] == compactionKey
                case .txn: return false
                case .range, .deleteRange, .none: return true
                }
            }
    }
}
