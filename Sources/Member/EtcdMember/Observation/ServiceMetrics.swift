// Metrics of the services, and records of slow requests for the log.

package import EtcdBase
import EtcdMVCC
package import EtcdMessages
package import EtcdReplica
package import EtcdStateMachine

/// A read that took long.
package struct SlowRead: Sendable {
    package enum Request: Sendable {
        case range(RangeRequest)
        case txn(TxnRequest)
    }

    package let request: Request
    package let times: ReadTimes
    package let ended: Instant
    package let outcome: Result<ReadSummary, EtcdError>

    package var nanoseconds: UInt64 { ended.nanoseconds - times.arrived.nanoseconds }
}

/// Data about the response to a read, for the log. It is recorded when the response is encoded, so that the response need not be
/// decoded for the log.
package struct ReadSummary: Sendable {
    /// The number of pairs that each range found.
    package let pairCounts: [Int]
    package let sizeBytes: Int
    package let revision: Int64

    init(_ response: RangeResult) {
        (pairCounts, sizeBytes, revision) = ([response.pairCount], response.messageBytes, response.revision)
    }

    init(_ response: TxnResult) {
        (pairCounts, sizeBytes, revision) = (response.pairCounts, response.message.count, response.revision)
    }
}

/// The times at which a read arrived and began.
package struct ReadTimes: Sendable {
    package var arrived: Instant
    /// When the read index was confirmed and applied; nil for a read without a read index.
    package var readIndexApplied: Instant?
    /// When the read began to run, after waiting for other reads or for its client.
    package var begun: Instant

    init(arrived: Instant, readIndexApplied: Instant? = nil) {
        self.arrived = arrived
        self.readIndexApplied = readIndexApplied
        begun = readIndexApplied ?? arrived
    }
}

/// A request that went through the log and took long from its arrival to its response.
package struct SlowWrite: Sendable {
    package let kind: RaftRequestKind
    package let request: Bytes
    package let reply: Reply
    package let arrived: Instant
    package let begunApplying: Instant
    package let ended: Instant
    /// When a physical compaction was applied; nil for other requests. Its response was sent later, after the rows were removed.
    package let compactionAppliedAt: Instant?
}

/// A read index whose confirmation took long.
package struct SlowReadIndex: Sendable {
    package let begun: Instant
    package let ended: Instant
    package let read: ReadIndex
}

/// A delay of a read index that etcd counts and logs.
package enum ReadIndexDelay: Sendable, Equatable {
    /// The read index was not confirmed in time.
    case unconfirmed(ReadIndexID)
    /// Reads that waited for the read index have timed out.
    case timedOut

    /// If a read index is not confirmed in this time, etcd requests it again, counts that in a metric and logs it.
    package static let retryTimeout: Duration = .milliseconds(500)
}

/// What the services have counted since the host last collected it. It may have more than 15 properties because each metric has its
/// own. It is a class so that the many steps that count nothing need not carry them.
package final class ServiceMetrics {
    package struct Request: Sendable, Hashable {
        package var type: RequestType
        package var succeeded: Bool
    }

    package enum RequestType: Sendable, Hashable {
        case range
        case readonlyTxn
        case replicated(RaftRequestKind)

        /// The request's label in the metrics.
        package var name: String {
            switch self {
            case .range: "Range"
            case .readonlyTxn: "ReadonlyTxn"
            case .replicated(let kind): kind.metricName
            }
        }
    }

    /// Completed requests and their durations. Consecutive equal ones, which are common in a burst, share one entry.
    package private(set) var finished: [(request: Request, tookNanoseconds: UInt64, times: UInt64)] = []
    /// Durations in nanoseconds of range requests that succeeded.
    package var ranges: [UInt64] = []
    /// Durations in nanoseconds of range requests that failed.
    package var failedRanges: [UInt64] = []
    /// The operations of read-only transactions.
    package var readOnlyTxns = OperationCounts()
    package var keepAlives: UInt64 = 0
    /// Proposals that were not applied in time.
    package var failedProposals: UInt64 = 0
    package var grantedTTLs: [Int64] = []
    /// Reads that took long from their arrival to their response.
    package var slowReads: [SlowRead] = []
    package var slowWrites: [SlowWrite] = []
    package var slowReadIndexes: [SlowReadIndex] = []
    /// At most this many slow requests of each kind are logged with their steps in one iteration. The log would drop most of the
    /// further lines, because they are similar.
    package static let slowMax = 128
    package var failedReadIndexes: UInt64 = 0
    package var readIndexDelays: [ReadIndexDelay] = []
    package var promotions: UInt64 = 0
    /// Durations in nanoseconds of requests on watch streams.
    package var watchControls: [UInt64] = []
    /// Durations in nanoseconds of sending progress notifications to watchers.
    package var watchProgress: [UInt64] = []
    /// Durations in nanoseconds of clients' snapshots, each until its last piece was sent.
    package var snapshots: [UInt64] = []
    /// The reasons why learners were not promoted, in etcd's words.
    package var promotionFailures: [String] = []

    package init() {}

    func record(_ request: Request, tookNanoseconds: UInt64) {
        if let last = finished.last, last.tookNanoseconds == tookNanoseconds, last.request == request {
            finished[finished.count - 1].times += 1
        } else {
            finished.append((request, tookNanoseconds, 1))
        }
    }
}

extension RaftRequestKind {
    /// The request's name in etcd's metrics.
    package var metricName: String {
        switch self {
        case .range: "Range"
        case .put: "Put"
        case .deleteRange: "DeleteRange"
        case .txn: "Txn"
        case .compaction: "Compaction"
        case .leaseGrant: "LeaseGrant"
        case .leaseRevoke: "LeaseRevoke"
        case .leaseCheckpoint: "LeaseCheckpoint"
        case .alarm: "Alarm"
        case .authEnable: "AuthEnable"
        case .authDisable: "AuthDisable"
        case .authenticate: "Authenticate"
        case .authStatus: "AuthStatus"
        case .authUserAdd: "AuthUserAdd"
        case .authUserDelete: "AuthUserDelete"
        case .authUserGet: "AuthUserGet"
        case .authUserChangePassword: "AuthUserChangePassword"
        case .authUserGrantRole: "AuthUserGrantRole"
        case .authUserRevokeRole: "AuthUserRevokeRole"
        case .authUserList: "AuthUserList"
        case .authRoleList: "AuthRoleList"
        case .authRoleAdd: "AuthRoleAdd"
        case .authRoleDelete: "AuthRoleDelete"
        case .authRoleGet: "AuthRoleGet"
        case .authRoleGrantPermission: "AuthRoleGrantPermission"
        case .authRoleRevokePermission: "AuthRoleRevokePermission"
        case .clusterVersionSet: "ClusterVersionSet"
        case .clusterMemberAttributesSet: "ClusterMemberAttrSet"
        case .downgradeInfoSet: "DowngradeInfoSet"
        case .downgradeVersionTest: "DowngradeVersionTest"
        }
    }
}
