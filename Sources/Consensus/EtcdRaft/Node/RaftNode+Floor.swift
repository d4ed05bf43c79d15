// Keeps a member that may have lost acknowledged entries, or a vote, from electing a leader that lacks them.
//
// Whoever has got a vote or an acknowledgement of this member has at least that term or that entry. So the member may vote again once it
// knows the term and the last entry of every other voter. `Tests/Model/doubt.pml` checks this.

package import EtcdBase
import EtcdRaftMessages

package struct ElectionFloor: Sendable, Equatable {
    /// The newest end of a log that the member has heard of.
    package fileprivate(set) var logEnd: EntryPosition
    package fileprivate(set) var unheardVoters: Set<MemberID>
    /// The member has used up its votes through this term since its start.
    package fileprivate(set) var term: Term = 0
    /// The last candidate that was refused because of `RaftConfiguration.vetsCandidates`; nil once one is vetted.
    package fileprivate(set) var unvettedCandidate: MemberID?
    package fileprivate(set) var vetsCandidates: Bool

    init(_ configuration: RaftConfiguration) {
        (logEnd, unheardVoters, vetsCandidates) = (configuration.logFloor, configuration.unheardVoters, configuration.vetsCandidates)
    }

    /// Whether a log that ends here may be the leader's.
    func admits(_ end: EntryPosition) -> Bool { unheardVoters.isEmpty && end >= logEnd }
}

extension RaftNode {
    package var isBelowFloor: Bool { !floor.admits(log.last) }

    /// A request for a vote is the only message in which a member of Go etcd tells where its log ends.
    mutating func hear(_ request: Message) {
        let term: Term = request.type == .preVote ? request.term - 1 : request.term
        let end: EntryPosition = EntryPosition(term: request.logTerm, index: request.index)
        if needsVetting(end) { floor.unvettedCandidate = request.from }
        hear(request.from, term: term, logEnd: end)
    }

    /// The entries of a bootstrap have term 1, and those of any leader a later one.
    func needsVetting(_ candidate: EntryPosition) -> Bool { floor.vetsCandidates && log.last.term == 1 && candidate.term > 1 }

    /// - Parameter unheardVoters: empty if the candidate has never seen this member run.
    package mutating func endVetting(awaiting unheardVoters: Set<MemberID>) {
        (floor.vetsCandidates, floor.unvettedCandidate) = (false, nil)
        floor.unheardVoters.formUnion(unheardVoters)
        // The member may be campaigning with its first entries.
        if !unheardVoters.isEmpty, role != .follower { becomeFollower(term, lead: 0) }
    }

    /// - Parameter logEnd: like `term`, from after this member's start.
    package mutating func hear(_ voter: MemberID, term: Term, logEnd: EntryPosition) {
        guard floor.unheardVoters.remove(voter) != nil else { return }
        raiseFloor(term: term, logEnd: logEnd)
    }

    /// To be called when an entry is applied that this member has proposed since its start. The log then has all that a leader may count on.
    package mutating func stopAwaitingVoters() {
        guard !floor.unheardVoters.isEmpty else { return }
        floor.unheardVoters = []
        raiseFloor(term: term, logEnd: log.last)
    }

    private mutating func raiseFloor(term spent: Term, logEnd: EntryPosition) {
        (floor.term, floor.logEnd) = (max(floor.term, spent), max(floor.logEnd, logEnd))
        if spent > term { becomeFollower(spent, lead: 0) }
        // A vote for itself elects nobody, because the member does not campaign in this term.
        if spent == term, spent > 0, vote == 0 { vote = id }
    }
}
