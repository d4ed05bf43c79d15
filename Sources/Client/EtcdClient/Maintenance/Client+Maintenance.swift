// Maintenance of single members and of the cluster.

import EtcdMessages
import SwiftProtobuf

/// The state that a member reports about itself.
public struct MemberStatus: Sendable, Hashable {
    /// The member that responded, and the revision of the store.
    public let header: ResponseHeader
    /// The member's version of etcd, such as `3.6.0`.
    public let version: String
    /// The size of the database file, in bytes.
    public let databaseSize: Int64
    /// The part of ``databaseSize`` that contains data, in bytes. Defragmentation frees the rest.
    public let databaseSizeInUse: Int64
    /// The size of the database at which the member raises an alarm, in bytes; 0 if the member does not report it.
    public let databaseQuota: Int64
    /// The identifier of the leader that the member knows; 0 if it knows none.
    public let leader: UInt64
    /// The member's Raft term.
    public let raftTerm: UInt64
    /// The index of the last committed entry of the Raft log.
    public let raftIndex: UInt64
    /// The index of the last entry that the member has applied.
    public let raftAppliedIndex: UInt64
    /// Whether the member is a learner: it receives all data, but has no vote.
    public let isLearner: Bool
    /// The version of the format of the database, such as `3.6.0`; empty if the member does not report it.
    public let storageVersion: String
    /// Problems of the member, such as alarms or a missing leader.
    public let errors: [String]

    /// Whether this member is the leader.
    public var isLeader: Bool { leader != 0 && leader == header.memberID }

    init(_ message: Etcdserverpb_StatusResponse) {
        header = ResponseHeader(message.header)
        version = message.version
        databaseSize = message.dbSize
        databaseSizeInUse = message.dbSizeInUse
        databaseQuota = message.dbSizeQuota
        leader = message.leader
        raftTerm = message.raftTerm
        raftIndex = message.raftIndex
        raftAppliedIndex = message.raftAppliedIndex
        isLearner = message.isLearner
        storageVersion = message.storageVersion
        errors = message.errors
    }
}

/// A problem of a member that restricts what the cluster does until the alarm is disarmed.
public struct Alarm: Sendable, Hashable {
    /// A kind of problem.
    public enum Kind: Sendable, Hashable {
        /// The database has reached its quota. The cluster accepts no puts.
        case noSpace
        /// The member's data differ from those of other members.
        case corrupt
        /// A kind that this library does not know, with its number in etcd's API.
        case other(Int)
    }

    /// The identifier of the member that raised the alarm.
    public let memberID: UInt64
    /// The kind of problem.
    public let kind: Kind

    init(_ message: Etcdserverpb_AlarmMember) {
        memberID = message.memberID
        switch message.alarm {
        case .nospace: kind = .noSpace
        case .corrupt: kind = .corrupt
        default: kind = .other(message.alarm.rawValue)
        }
    }
}

/// A hash of a member's keys and their history. Members have the same data if their hashes with equal ``revision`` and
/// ``compactRevision`` are equal.
public struct StoreHash: Sendable, Hashable {
    /// The CRC-32C of the history.
    public let hash: UInt32
    /// The last revision that the hash covers.
    public let revision: Int64
    /// The revision up to which the history was compacted when the hash was computed.
    public let compactRevision: Int64
    /// The member that responded, and the revision of the store.
    public let header: ResponseHeader
}

/// A step of a downgrade to the previous minor version.
public enum DowngradeAction: Sendable, Hashable {
    /// Checks whether the downgrade is possible.
    case validate
    /// Begins the downgrade. Members of the previous version can then join.
    case enable
    /// Cancels the downgrade.
    case cancel
}

extension Client {
    /// The state of the member at `endpoint`.
    public func status(of endpoint: String) async throws(ClientError) -> MemberStatus {
        MemberStatus(try await call(.status, Etcdserverpb_StatusRequest(), at: endpoint))
    }

    /// Defragments the database of one member, which returns unused space to the file system. The member may not respond to
    /// other requests meanwhile.
    public func defragment(_ endpoint: String) async throws(ClientError) {
        _ = try await call(.defragment, Etcdserverpb_DefragmentRequest(), at: endpoint)
    }

    /// A hash of one member's keys, to compare members.
    /// - Parameters:
    ///   - endpoint: the address of the member.
    ///   - revision: the last revision to include; 0 for the latest one.
    /// - Throws: ``ClientError``; with `outOfRange` if `revision` is compacted or does not exist yet.
    public func hash(of endpoint: String, revision: Int64 = 0) async throws(ClientError) -> StoreHash {
        let response = try await call(.hashKV, .with { $0.revision = revision }, at: endpoint)
        return StoreHash(
            hash: response.hash,
            revision: response.hashRevision,
            compactRevision: response.compactRevision,
            header: ResponseHeader(response.header)
        )
    }

    /// The alarms of all members.
    public func alarms() async throws(ClientError) -> [Alarm] {
        try await call(.alarm, .with { $0.action = .get }).alarms.map(Alarm.init)
    }

    /// Disarms an alarm. Resolve its cause first, or the member will raise it again.
    public func disarm(_ alarm: Alarm) async throws(ClientError) {
        _ = try await call(
            .alarm,
            .with {
                $0.action = .deactivate
                $0.memberID = alarm.memberID
                switch alarm.kind {
                case .noSpace: $0.alarm = .nospace
                case .corrupt: $0.alarm = .corrupt
                case .other(let number): $0.alarm = Etcdserverpb_AlarmType(rawValue: number) ?? .none
                }
            }
        )
    }

    /// Transfers the leadership to another member.
    /// - Parameters:
    ///   - member: the identifier of the new leader, which must be a voting member.
    ///   - endpoint: the address of the present leader.
    /// - Throws: ``ClientError``; with `failedPrecondition` if the member at `endpoint` is not the leader, or `member`
    ///   cannot become it.
    public func moveLeader(to member: UInt64, at endpoint: String) async throws(ClientError) {
        _ = try await call(.moveLeader, .with { $0.targetID = member }, at: endpoint)
    }

    /// Checks, begins or cancels a downgrade of the cluster.
    /// - Parameters:
    ///   - action: the step of the downgrade.
    ///   - version: the target version, such as `3.6.0`; it must be one minor version lower. Not used to cancel.
    /// - Returns: the present version of the cluster.
    /// - Throws: ``ClientError``; with `invalidArgument` if the version is invalid, or with `failedPrecondition` if another
    ///   downgrade is under way, or there is none to cancel.
    @discardableResult
    public func downgrade(_ action: DowngradeAction, to version: String = "") async throws(ClientError) -> String {
        try await call(
            .downgrade,
            .with {
                switch action {
                case .validate: $0.action = .validate
                case .enable: $0.action = .enable
                case .cancel: $0.action = .cancel
                }
                $0.version = version
            }
        ).version
    }

    /// Downloads a snapshot of a member's database.
    /// - Parameters:
    ///   - endpoint: the address of the member.
    ///   - receive: called with each piece of the file, and the number of bytes of the database that follow it. After the
    ///     database, the last 32 bytes are its SHA-256.
    /// - Throws: ``ClientError``.
    public func snapshot(
        of endpoint: String,
        receive: @escaping @Sendable (_ piece: [UInt8], _ remaining: UInt64) async throws -> Void
    ) async throws(ClientError) {
        func download() async throws(ClientError) {
            try await stream(
                .snapshot,
                at: endpoint,
                send: { try await $0.write(Etcdserverpb_SnapshotRequest()) },
                receive: { try await receive(Array($0.blob), $0.remainingBytes) }
            )
        }
        do throws(ClientError) { try await download() } catch {
            // The token may have expired since the last call. A member that refuses it has sent nothing.
            guard canRenewToken, error.refusesToken else { throw error }
            try await download()
        }
    }
}
