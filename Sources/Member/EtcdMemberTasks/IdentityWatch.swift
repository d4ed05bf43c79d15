// Holds what a running member knows about itself against the answers of the others: its cluster and its origin.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica

struct IdentityWatch {
    let origins: OriginWatch

    /// - Parameters:
    ///   - equalVoters: see `MemberState.equalVoters`. Nil unless the round has asked all members after that comparison.
    ///   - report: gets a notice, and the key by which it counts as a repetition.
    func review(_ round: StandingRound, equalVoters: Set<MemberID>?, _ host: any TaskHost, report: (KeeperNotice, String) -> Void) {
        let member: MemberState = host.state
        var answers: [MemberID: Standing] = [:]
        for other in member.membership.members where other.id != host.localID { answers[other.id] = round.answers[ListedMember(other)] }
        if member.identity.origin == nil, let equalVoters,
            let origin = ClusterOrigin(equalVoters: equalVoters, answers: answers, member.membership)
        {
            do throws(FileError) {
                try origins.take(origin, host)
            } catch {
                report(.originNotWritten(error), "origin")
            }
        }
        // A connection may be from the time when one of the two knew no origin.
        for id in answers.keys.sorted() where member.joinSituation.connections[id] != nil {
            if answers[id]?.cluster?.identity.fits(member.identity) == false { host.reconnect(to: id) }
        }
        let strangers: [(label: String, cluster: ClusterIdentity)] = strangers(in: round, member)
        if !strangers.isEmpty { report(.otherCluster(members: strangers.map(\.label)), "other cluster") }
        member.otherCluster = twoClusters(strangers, member)
    }

    private func strangers(in round: StandingRound, _ member: MemberState) -> [(label: String, cluster: ClusterIdentity)] {
        let (identity, localID, leader): (ClusterIdentity, MemberID, MemberID) = (
            member.identity, member.membership.localID, member.raftStatus.lead
        )
        // A member that Go etcd or an earlier release has forced keeps its origin. It has removed this one, whose leader knows nothing of that.
        let isKept: Bool =
            leader == localID || round.answers.values.contains { $0.number == leader && $0.log?.removed.contains(localID) == false }
        return round.answers.compactMap { other, answer in
            guard let view = answer.cluster else { return nil }
            let hasSplitOff: Bool = isKept && answer.log?.removed.isSuperset(of: [localID, leader]) == true && view.leader != 0
            return !view.identity.fits(identity) || hasSplitOff ? (other.label, view.identity) : nil
        }.sorted { $0.label < $1.label }
    }

    private func twoClusters(_ strangers: [(label: String, cluster: ClusterIdentity)], _ member: MemberState) -> Finding? {
        guard !strangers.isEmpty else { return nil }
        let others: [String] = strangers.map {
            "\($0.label) is in " + ($0.cluster == member.identity ? "a cluster that has split from it" : "\($0.cluster)")
        }
        return Finding(.twoClusters, cause: "it is in the cluster \(member.identity), but " + others.joined(separator: ", and "))
    }
}
