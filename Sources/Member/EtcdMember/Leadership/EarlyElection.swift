// Decides when a voter campaigns after its leader has refused a connection, without waiting for the election timeout.
//
// Each campaign begins with a pre-vote, which members that still hear the leader ignore. So a wrong suspicion deposes nobody unless a
// majority shares it. The others may notice a crash a moment later, so the pre-vote is repeated. The voters take turns, because two
// candidates at once would split the votes. After one election timeout, Raft's own timers decide.

import EtcdBase
import EtcdRaft
import EtcdRaftMessages

struct EarlyElection {
    private struct Round {
        let end: Instant
        var next: Instant
        /// The usual time between two pre-votes. It grows, because the network may be slow.
        var pause: Duration
        var random: SeededRandom
        /// The term in which the leader was lost, and the last one that `isDue` has seen.
        let firstTerm: Term
        var term: Term
        /// The last term in which a voter has refused its vote.
        var contestedTerm: Term = 0
    }

    /// An election timeout has this many turns.
    private static let turns: Int = 100
    /// How many turns a member waits after an election has begun, on average: one heartbeat interval with the default settings.
    private static let electionTurns: Int = 10

    private let timeout: Duration
    private var round: Round?

    init(electionTimeout: Duration) { timeout = electionTimeout }

    private var turn: Duration { timeout / Self.turns }

    /// - Parameter rank: this member's position among the remaining `voters`, from 0.
    mutating func begin(_ status: RaftBasicStatus, rank: Int, of voters: Int, now: Instant) {
        round = Round(
            end: now + timeout, next: now + (turn * rank + turn / 4), pause: turn * voters,
            random: SeededRandom(seed: status.id ^ status.term), firstTerm: status.term, term: status.term)
    }

    /// Call this when there is a leader again.
    mutating func end() { round = nil }

    func isUnderWay(at now: Instant) -> Bool { round.map { now < $0.end } ?? false }

    /// How long until `isDue` should be called; nil if the round ends before that.
    func delay(from now: Instant) -> Duration? {
        guard let round, round.next < round.end else { return nil }
        return max(round.next, now) - now
    }

    mutating func voteRefused(in term: Term) { round?.contestedTerm = term }

    /// Whether to campaign now.
    mutating func isDue(_ status: RaftBasicStatus, now: Instant) -> Bool {
        guard var current = round, now >= current.next else { return false }
        guard now < current.end, status.lead == 0 else {
            end()
            return false
        }
        let hasElectionBegun: Bool = status.term != current.term
        if hasElectionBegun { (current.term, current.pause) = (status.term, max(current.pause, turn * Self.electionTurns)) }
        current.next = now + current.pause * Int.random(in: 50..<150, using: &current.random) / 100
        current.pause = current.pause * 3 / 2
        round = current
        if hasElectionBegun { return false }
        // An election may only be waiting for slow disks. So a candidate begins again only if votes were split, and its voters never.
        return status.term == current.firstTerm || status.vote == 0 || (status.vote == status.id && current.contestedTerm == status.term)
    }
}
