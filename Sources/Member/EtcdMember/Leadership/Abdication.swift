// Decides when a leader gives way to a member that reaches more members, or that would commit sooner because it has more processor time.
//
// A slow disk is no reason. Two sound followers commit without the leader's sync, and with one of them down, every leader needs that disk.
//
// A member without vitals is neither better nor worse. Load can follow leadership, so after a starved leader has given way, all members
// count that, and the next ones wait longer and longer.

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

    private let priority: Int64
    private let timeout: Duration
    private var betterSince: Instant?
    private var slowLeaders: (count: Int, at: Instant)?

    init(priority: Int64, electionTimeout: Duration) { (self.priority, timeout) = (priority, electionTimeout) }

    mutating func leaderChanged(from former: MemberID, _ situation: LeaderChoice.Situation, now: Instant) {
        betterSince = nil
        guard let before = situation.vitals(of: former), let after = situation.vitals(of: situation.raft.lead),
            before.isStarved(beside: after)
        else { return }
        let earlier = slowLeaders.map { now - $0.at < timeout * Self.memory ? $0.count : 0 } ?? 0
        slowLeaders = (earlier + 1, now)
    }

    /// Call this once per tick.
    /// - Returns: the members that should lead instead of this one, the best first.
    mutating func successors(_ situation: LeaderChoice.Situation, now: Instant) -> [(id: MemberID, reason: HandoverReason)] {
        let voters = situation.raft.role == .leader ? situation.voters : []
        let better = voters.compactMap { id in reason(for: id, situation, now).map { (id: id, reason: $0) } }
        betterSince = better.isEmpty ? nil : betterSince ?? now
        guard let betterSince, now - betterSince >= timeout else { return [] }
        return better.sorted { situation.rank(of: $0.id) > situation.rank(of: $1.id) }
    }

    private func reason(for id: MemberID, _ situation: LeaderChoice.Situation, _ now: Instant) -> HandoverReason? {
        guard let theirs = situation.cluster.reached[id], theirs.isFitToLead else { return nil }
        guard !situation.reachesFewer(id) else { return nil }
        let gain = situation.gain(with: id)
        if gain.voters > 0 { return .reach }
        let theirPriority: Int64 = situation.roles[id]?.leaderPriority ?? 1
        guard !theirs.isStarved(beside: situation.cluster.own), theirPriority != 0 else { return nil }
        // It would soon stall, and hand over again.
        guard theirs.sync ?? .zero < timeout / 2 else { return nil }
        if gain.all > 0 { return .reach }
        guard theirPriority >= priority, situation.commitsSooner(under: id) else { return nil }
        guard let (count, last) = slowLeaders else { return .slowness }
        return now - last >= timeout * Self.pauses[min(count, Self.pauses.count) - 1] ? .slowness : nil
    }
}

extension LeaderChoice.Situation {
    private static let gainMin: Int = 2

    fileprivate func vitals(of id: MemberID) -> Vitals? { id == raft.id ? cluster.own : cluster.reached[id] }

    /// Whether the links speak against moving leadership from this member to the follower.
    func reachesFewer(_ follower: MemberID) -> Bool {
        guard cluster.reached[follower] != nil else { return cluster.lost.contains(follower) }
        return gain(with: follower) < (0, 0) || !isElectable(follower)
    }

    /// Whether this member lacks processor time, and the follower would clearly commit sooner, from where it stands.
    fileprivate func commitsSooner(under follower: MemberID) -> Bool {
        guard let theirs = cluster.reached[follower], cluster.own.isStarved(beside: theirs), let next = commitTime(under: follower) else {
            return false
        }
        // A leader is also late because of its work, which the successor would inherit. So a small gain is none.
        return next * Self.gainMin < commitTime(under: raft.id) ?? cluster.own.lateness ?? .zero
    }

    /// How long a commit would take; nil unless the round trips to a quorum are known.
    private func commitTime(under leader: MemberID) -> Duration? {
        guard let leading = vitals(of: leader) else { return nil }
        let acknowledgements: [Duration] = voters.compactMap { id in
            guard let voter = vitals(of: id), !voter.isStalled, let trip = id == leader ? .zero : leading.roundTrips[id] else { return nil }
            // An echo may have met a starved voter at a lucky moment.
            return max(trip, id == leader ? .zero : voter.lateness ?? .zero) + (voter.sync ?? .zero)
        }
        return acknowledgements.sorted().dropFirst(voters.count / 2).first.map { $0 + (leading.lateness ?? .zero) }
    }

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

    fileprivate func rank(of follower: MemberID) -> (Int, Int, Int, Int64, Duration, MemberID) {
        let (voters, all) = gain(with: follower)
        let quicker = cluster.reached.values.count { cluster.reached[follower]?.isStarved(beside: $0) == true }
        let time: Duration = commitTime(under: follower) ?? .seconds(3600)
        return (voters, all, -quicker, roles[follower]?.leaderPriority ?? 1, .zero - time, follower)
    }
}
