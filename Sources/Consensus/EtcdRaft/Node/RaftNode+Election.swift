// Timers, elections and changes of role.

import EtcdBase
import EtcdRaftMessages

/// The reason for a campaign.
enum CampaignKind: Sendable {
    /// A pre-vote, which shows whether an election could be won.
    case preElection
    case election
    /// An election that the leader requested to transfer its leadership. Members vote in it although they have a
    /// leader.
    case transfer

    static let transferContext: Bytes = "CampaignTransfer"
}

extension RaftNode {
    // MARK: Time

    /// Advances the timers by one tick.
    package mutating func tick() {
        if role == .leader { tickLeader() } else { tickElection() }
    }

    private mutating func tickElection() {
        timers.election += 1
        if isPromotable && timers.election >= timers.electionTimeout {
            timers.election = 0
            campaignIfAllowed(configuration.preVote ? .preElection : .election)
        }
    }

    private mutating func tickLeader() {
        for position in tracker.progress.indices { tracker.progress[position: position].isProbedInTick = false }
        timers.heartbeat += 1
        timers.election += 1
        if timers.election >= configuration.electionTicks {
            timers.election = 0
            if configuration.checkQuorum { checkQuorum() }
            // A leadership transfer is aborted after an election timeout.
            if role == .leader { leadership.transferee = 0 }
        }
        if role == .leader && timers.heartbeat >= configuration.heartbeatTicks {
            timers.heartbeat = 0
            broadcastHeartbeat()
        }
    }

    /// Makes the leader step down if it received nothing from a quorum since the last check.
    mutating func checkQuorum() {
        if !tracker.isQuorumActive {
            record(.warning, "\(hexadecimal(id)) stepped down to follower since quorum is not active")
            becomeFollower(term, lead: 0)
        }
        for position in tracker.progress.indices where tracker.progress.id(at: position) != id {
            tracker.progress[position: position].isRecentlyActive = false
        }
    }

    // MARK: Campaigns

    /// The last entry, saved or not.
    package var logEnd: EntryPosition { log.last }
    package var usesPreVote: Bool { configuration.preVote }

    /// Whether this member may become leader: it must be a voter, and must neither have an unsaved snapshot nor have lost entries.
    var isPromotable: Bool {
        guard let position = tracker.progress.position(of: id) else { return false }
        return !tracker.progress[position: position].isLearner && log.unstable.snapshot == nil && !isBelowFloor
    }

    mutating func campaignIfAllowed(_ kind: CampaignKind) {
        if role == .leader {
            record(.debug, "\(hexadecimal(id)) ignoring MsgHup because already leader")
        } else if !isPromotable {
            record(.warning, "\(hexadecimal(id)) is unpromotable and can not campaign")
        } else if log.hasUnappliedConfChange, !campaignsBehindChange || log.unappliedConfChanges(through: log.last.index) > 1 {
            record(
                .warning,
                "\(hexadecimal(id)) cannot campaign at term \(term) since there are still pending configuration "
                    + "changes to apply"
            )
        } else {
            record(.info, "\(hexadecimal(id)) is starting a new election at term \(term)")
            campaign(kind)
        }
    }

    private mutating func campaign(_ kind: CampaignKind) {
        let request: MessageType
        let response: MessageType
        let requestedTerm: Term
        if case .preElection = kind {
            becomePreCandidate()
            (request, response, requestedTerm) = (.preVote, .preVoteResponse, term + 1)
        } else {
            becomeCandidate()
            (request, response, requestedTerm) = (.vote, .voteResponse, term)
        }
        let last = log.last
        var context = Bytes()
        if case .transfer = kind { context = CampaignKind.transferContext }
        for voter in tracker.members.voters.all.ids {
            if voter == id {
                // This member's vote for itself counts only once it is saved, like any other vote.
                send(Message(type: response, to: voter, term: requestedTerm))
                continue
            }
            record(
                .info,
                "\(hexadecimal(id)) [logterm: \(last.term), index: \(last.index)] sent \(request) request to "
                    + "\(hexadecimal(voter)) at term \(term)"
            )
            send(
                Message(
                    type: request,
                    to: voter,
                    term: requestedTerm,
                    logTerm: last.term,
                    index: last.index,
                    context: context
                )
            )
        }
    }

    /// Counts a vote, and changes this member's role if the election is decided.
    mutating func handleVoteResponse(_ message: Message) {
        let voter = hexadecimal(message.from)
        let rejection = message.reject ? " rejection" : ""
        record(.info, "\(hexadecimal(id)) received \(message.type)\(rejection) from \(voter) at term \(term)")
        tracker.record(vote: !message.reject, of: message.from)
        let tally = tracker.tallyVotes()
        record(
            .info,
            "\(hexadecimal(id)) has received \(tally.granted) \(message.type) votes and "
                + "\(tally.rejected) vote rejections"
        )
        switch tally.result {
        case .won where role == .preCandidate: campaign(.election)
        case .won:
            becomeLeader()
            broadcastAppend()
        case .lost:
            // A lost pre-vote or election does not change the term.
            becomeFollower(term, lead: 0)
        case .pending: break
        }
    }

    // MARK: Roles

    mutating func becomeFollower(_ term: Term, lead: MemberID) {
        reset(term)
        self.lead = lead
        role = .follower
        record(.info, "\(hexadecimal(id)) became follower at term \(self.term)")
    }

    private mutating func becomePreCandidate() {
        precondition(role != .leader, "a leader does not campaign")
        // Term and vote stay as they are, because a pre-vote does not begin a new term.
        tracker.resetVotes()
        lead = 0
        role = .preCandidate
        record(.info, "\(hexadecimal(id)) became pre-candidate at term \(term)")
    }

    private mutating func becomeCandidate() {
        precondition(role != .leader, "a leader does not campaign")
        reset(term + 1)
        vote = id
        role = .candidate
        record(.info, "\(hexadecimal(id)) became candidate at term \(term)")
    }

    private mutating func becomeLeader() {
        precondition(role != .follower, "only a candidate becomes leader")
        let firstEntries: [Entry] = takeFirstEntries()
        reset(term)
        lead = id
        role = .leader
        guard let position = tracker.progress.position(of: id) else {
            preconditionFailure("a candidate is a member")
        }
        tracker.progress[position: position].becomeReplicate()
        tracker.progress[position: position].isRecentlyActive = true
        // Entries that are not applied yet may contain a configuration change. Instead of searching them, the leader
        // accepts no new change until all of them are applied.
        leadership.pendingConfIndex = log.lastIndex
        // Entries of older terms are committed only together with one of the new leader's term. The new leader
        // therefore appends an entry at once. Nothing else counts as uncommitted, so the size limit cannot reject it.
        let isAppended = appendOwn(firstEntries)
        precondition(isAppended)
        record(.info, "\(hexadecimal(id)) became leader at term \(term)")
    }

    /// Resets the state that belongs to the previous term or role.
    private mutating func reset(_ newTerm: Term) {
        if term != newTerm {
            term = newTerm
            vote = 0
        }
        lead = 0
        timers.election = 0
        timers.heartbeat = 0
        randomizeElectionTimeout()
        leadership = Leadership()
        reads = ReadIndexQueue()
        tracker.resetVotes()
        let lastIndex = log.lastIndex
        for position in tracker.progress.indices {
            tracker.progress[position: position] = Progress(
                match: tracker.progress.id(at: position) == id ? lastIndex : 0,
                next: lastIndex + 1,
                inflights: tracker.emptyInflights,
                isLearner: tracker.progress[position: position].isLearner
            )
        }
    }

    private mutating func randomizeElectionTimeout() {
        let ticks = configuration.electionTicks
        timers.electionTimeout = ticks + Int(timers.random.next() % UInt64(ticks))
    }
}
