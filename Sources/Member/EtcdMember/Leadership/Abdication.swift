// Decides when a leader gives way to a member that reaches more members, or that is much quicker.
//
// A member without vitals is neither better nor worse. Load can follow leadership, so after a slow leader has given way, all members count
// that, and the next ones wait longer and longer.

import EtcdBase
import EtcdRaft

/// Why a sound leader hands over.
package enum HandoverReason: Sendable, Equatable {
    case priority, reach, slowness
}

struct Abdication {
    /// In election timeouts.
    private static let pauses: [Int] = [30, 120, 480, 1920]
    private static let memory: Int = 3600
    private static let diskMemory: Int = 600

    private let timeout: Duration
    /// When each member's disk was last slower than this one's. A pause of the writes does not make it quick.
    private var slowDisks: [MemberID: Instant] = [:]
    private var betterSince: Instant?
    private var slowLeaders: (count: Int, at: Instant)?

    init(electionTimeout: Duration) { timeout = electionTimeout }

    mutating func leaderChanged(from former: MemberID, _ situation: LeaderChoice.Situation, now: Instant) {
        betterSince = nil
        guard let before = situation.vitals(of: former), let after = situation.vitals(of: situation.raft.lead), before.isSlow(beside: after)
        else { return }
        let earlier = slowLeaders.map { now - $0.at < timeout * Self.memory ? $0.count : 0 } ?? 0
        slowLeaders = (earlier + 1, now)
    }

    /// Call this once per tick.
    /// - Returns: the members that should lead instead of this one, the best first.
    mutating func successors(_ situation: LeaderChoice.Situation, now: Instant) -> [(id: MemberID, reason: HandoverReason)] {
        compareDisks(situation.cluster, now)
        let voters = situation.raft.role == .leader ? situation.voters : []
        let better = voters.compactMap { id in reason(for: id, situation, now).map { (id: id, reason: $0) } }
        betterSince = better.isEmpty ? nil : betterSince ?? now
        guard let betterSince, now - betterSince >= timeout else { return [] }
        return better.sorted { situation.rank(of: $0.id) > situation.rank(of: $1.id) }
    }

    func isSlower(_ follower: MemberID, _ situation: LeaderChoice.Situation) -> Bool {
        slowDisks[follower] != nil || situation.cluster.reached[follower]?.isSlow(beside: situation.cluster.own) == true
    }

    private mutating func compareDisks(_ cluster: ClusterVitals, _ now: Instant) {
        slowDisks = slowDisks.filter { now - $0.value < timeout * Self.diskMemory }
        for (id, theirs) in cluster.reached where theirs.sync != nil && cluster.own.sync != nil {
            slowDisks[id] = Vitals.isSlow(theirs.sync, beside: cluster.own.sync) ? now : nil
        }
    }

    private func reason(for id: MemberID, _ situation: LeaderChoice.Situation, _ now: Instant) -> HandoverReason? {
        guard let theirs = situation.cluster.reached[id], theirs.isFitToLead else { return nil }
        guard !situation.reachesFewer(id) else { return nil }
        let gain = situation.gain(with: id)
        if gain.voters > 0 { return .reach }
        guard !isSlower(id, situation), situation.roles[id]?.leaderPriority != 0 else { return nil }
        if gain.all > 0 { return .reach }
        guard situation.cluster.own.isSlow(beside: theirs) else { return nil }
        guard let (count, last) = slowLeaders else { return .slowness }
        return now - last >= timeout * Self.pauses[min(count, Self.pauses.count) - 1] ? .slowness : nil
    }
}

extension LeaderChoice.Situation {
    fileprivate func vitals(of id: MemberID) -> Vitals? { id == raft.id ? cluster.own : cluster.reached[id] }

    /// Whether the links speak against moving leadership from this member to the follower.
    func reachesFewer(_ follower: MemberID) -> Bool {
        guard cluster.reached[follower] != nil else { return cluster.lost.contains(follower) }
        return gain(with: follower) < (0, 0) || !isElectable(follower)
    }

    var isSlow: Bool { cluster.reached.values.contains(where: cluster.own.isSlow) }

    private func areCutOff(_ one: MemberID, _ other: MemberID) -> Bool {
        vitals(of: one)?.unheard.contains(other) == true || vitals(of: other)?.unheard.contains(one) == true
    }

    /// How many more members the follower reaches than this leader.
    fileprivate func gain(with follower: MemberID) -> (voters: Int, all: Int) {
        let won = cluster.lost.filter { cluster.reached[follower]?.steady.contains($0) == true }
        let missed = connections.keys.filter { !cluster.lost.contains($0) && areCutOff(follower, $0) }
        return (won.count(where: voters.contains) - missed.count(where: voters.contains), won.count - missed.count)
    }

    /// A vote has to be saved, so a stalled member gives none.
    fileprivate func isElectable(_ follower: MemberID) -> Bool {
        voters.count { !areCutOff(follower, $0) && vitals(of: $0)?.isStalled != true } > voters.count / 2
    }

    fileprivate func rank(of follower: MemberID) -> (Int, Int, Int, Int64, MemberID) {
        let (voters, all) = gain(with: follower)
        let quicker = cluster.reached.values.count { cluster.reached[follower]?.isSlow(beside: $0) == true }
        return (voters, all, -quicker, roles[follower]?.leaderPriority ?? 1, follower)
    }
}
