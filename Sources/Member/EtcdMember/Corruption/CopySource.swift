// Decides whether this member gives a copy of its database to a damaged one. Only a copy that is proved sound leaves: a majority has
// confirmed all rows and users, no voter disputes them, and `DatabaseCheck` compares the pinned file with their checksums.

import EtcdBase
import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

final class CopySource {
    private let member: MemberState
    private let comparison: DataComparison
    /// The number of the last request of each member for which a copy was begun.
    private var begun: [MemberID: UInt64] = [:]

    init(_ member: MemberState, _ comparison: DataComparison) {
        self.member = member
        self.comparison = comparison
    }

    func answer(_ request: CopyRequest) -> CopyAnswer {
        let localID = member.settings.services.memberID
        guard request.from != localID, member.membership.member(request.from) != nil else { return .stranger }
        guard member.condition.allows(.giveCopy) else { return member.condition.allows(.vouch) ? .unconfirmed : .damaged }
        if let obstacle = comparison.copyObstacle(for: request) {
            // An operator may have settled the dispute since the last comparison. Number 0 is only a survey.
            if request.number != 0 { comparison.hurry() }
            return obstacle
        }
        guard let indexMin = request.indexMin else { return .ready }
        let isSending = member.replica.isSending(to: request.from)
        // A member that has got its copy asks no more.
        if begun[request.from] == request.number { return isSending ? .sending : .failed }
        guard !isSending, member.appliedIndex >= indexMin, member.replica.sendCopy(number: request.number, to: request.from) else {
            return .later
        }
        begun[request.from] = request.number
        member.record(.repair(.copyRequested(by: request.from)))
        return .sending
    }
}
