// etcd's strict checks before a change of the members: the cluster must have a quorum afterwards.

import EtcdBase
import EtcdMembership
import EtcdMessages

struct QuorumChecks {
    /// The time for which members must have been connected before the membership may change, as in etcd.
    private static let healthInterval: Duration = .seconds(5)

    private let membership: Membership
    private let connections: [MemberID: Instant]
    /// The voters that have been connected for long enough, including this member.
    let connectedVoters: Int

    init(_ membership: Membership, connections: [MemberID: Instant], now: Instant) {
        self.membership = membership
        self.connections = connections
        // The clock may count from the start of the machine. Shortly after that, `now` is less than the interval, and the
        // subtraction would overflow.
        let since = Instant(nanoseconds: now.nanoseconds - min(UInt64(Self.healthInterval.wholeNanoseconds), now.nanoseconds))
        connectedVoters = membership.voters.count { $0.id == membership.localID || connections[$0.id].map { $0 < since } ?? false }
    }

    func refusal(ofAddingLearner isLearner: Bool) -> EtcdError? {
        let voters = membership.voters
        let started = voters.count { $0.isStarted }
        // A cluster of one may always add its second member, because it cannot grow otherwise.
        if !isLearner, !(started == 1 && voters.count == 1), started < (voters.count + 1) / 2 + 1 { return .memberNotEnoughStarted }
        return voters.count > 1 && connectedVoters < (voters.count + 1) / 2 + 1 ? .unhealthy : nil
    }

    func refusal(ofRemoving id: MemberID) -> EtcdError? {
        if membership.member(id)?.isLearner == true { return nil }
        let voters = membership.voters
        let left = voters.filter { $0.id != id }
        if left.count(where: { $0.isStarted }) < left.count / 2 + 1 { return .memberNotEnoughStarted }
        // A disconnected member is not part of the current quorum, so removing it does no harm.
        if id != membership.localID, connections[id] == nil { return nil }
        return connectedVoters - 1 < 1 + (voters.count - 1) / 2 ? .unhealthy : nil
    }

    var refusalOfPromotion: EtcdError? {
        let voters = membership.voters
        return voters.count(where: { $0.isStarted }) + 1 < (voters.count + 1) / 2 + 1 ? .memberNotEnoughStarted : nil
    }
}
