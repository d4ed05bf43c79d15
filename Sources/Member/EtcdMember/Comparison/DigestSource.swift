// Computes the digest of this member's data at a recent index, for itself and for other members. It reads no value, so a member with a
// damaged file can answer, too.

package import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdReplica
package import EtcdStateMachine

package struct DigestRequest: Sendable, Equatable, Codable {
    /// The entry after which the data are compared.
    package let index: LogIndex
    /// The entry at which the asker has loaded its database.
    package let since: LogIndex

    package init(index: LogIndex, since: LogIndex) { (self.index, self.since) = (index, since) }
}

package struct DataDigest: Sendable, Equatable {
    package var mark: StateMark
    /// The revision after the entry `DigestRequest.since`; nil if the member does not know it.
    package var earlierRevision: Int64?
    /// See `RowChecksums.sum`.
    package var rows: UInt64
    /// Whether the member knows of nothing that is wrong with its data.
    package var isSound: Bool
    /// Whether it would end a NOSPACE alarm of its own.
    package var hasRoom: Bool

    package init(mark: StateMark, rows: UInt64, isSound: Bool, hasRoom: Bool) {
        (self.mark, self.rows, self.isSound, self.hasRoom) = (mark, rows, isSound, hasRoom)
    }
}

package enum DigestAnswer: Sendable, Equatable {
    /// The raw values are those on the wire.
    package enum Refusal: String, Sendable {
        /// The member has not applied the entry yet.
        case later
        /// It no longer knows the state after that entry, or waits for a copy.
        case unknown
        /// It has no database, or one that cannot reach that entry.
        case noDatabase = "no-database"
        /// The member is one of Go etcd.
        case unsupported
    }

    case digest(DataDigest)
    case refused(Refusal)
}

final class DigestSource {
    enum Recipient {
        case comparison(number: UInt64)
        case host(token: UInt64)
    }

    /// Each member asks once at a time, and each waiting request keeps an old key index in memory.
    private static let waitingMax: Int = 32

    private let member: MemberState
    private let jobs: WorkerJobs
    /// The job of the first one runs. One at a time leaves the other threads to clients.
    private var waiting: [(recipient: Recipient, mark: StateMark, earlierRevision: Int64?, rows: RowChecksums)] = []

    init(_ shared: SharedComponents) { (member, jobs) = (shared.member, shared.jobs) }

    /// - Returns: nil if the digest is being computed.
    func begin(_ request: DigestRequest, for recipient: Recipient) -> DigestAnswer.Refusal? {
        let index: LogIndex = request.index
        guard member.condition.allows(.showState) else { return .noDatabase }
        if index > member.appliedIndex || member.replica.isConfigurationBehind && index == member.appliedIndex {
            return member.condition.allows(.apply) ? .later : member.condition.awaitsCopy ? .unknown : .noDatabase
        }
        let view: StoreView = member.view
        // A later compaction may have removed rows of that state.
        guard let mark = member.replica.stateMachine.mark(at: index), mark.compactRevision == view.compactRevision,
            waiting.count < Self.waitingMax
        else { return .unknown }
        waiting.append((recipient, mark, member.replica.stateMachine.revision(at: request.since), view.rowChecksums))
        if waiting.count == 1 { runFirst() }
        return nil
    }

    private func runFirst() {
        if let first = waiting.first { jobs.run(.sumRows(first.rows, revision: first.mark.revision), then: .rowSum) }
    }

    func summed(_ rows: UInt64) -> (Recipient, DataDigest) {
        let (recipient, mark, earlierRevision, _) = waiting.removeFirst()
        runFirst()
        let hasRoom: Bool = member.quota.mayEndAlarms(member.expectedSize)
        var digest: DataDigest = DataDigest(mark: mark, rows: rows, isSound: member.condition.allows(.vouch), hasRoom: hasRoom)
        digest.earlierRevision = earlierRevision
        return (recipient, digest)
    }
}
