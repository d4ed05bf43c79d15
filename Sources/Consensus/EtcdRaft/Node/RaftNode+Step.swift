// The entry point for every message. It compares the message's term with this member's before anything else happens.

import EtcdBase
import EtcdRaftMessages

extension RaftNode {
    /// Messages with a term or an index above this limit are rejected, so that arithmetic on received numbers cannot
    /// overflow.
    private static let numberMax: UInt64 = 1 << 62

    mutating func receive(_ message: Message) throws(RaftError) {
        try check(message)
        if message.type == .vote || message.type == .preVote { hear(message) }
        if message.term > term {
            guard adoptHigherTerm(message) else { return }
        } else if message.term != 0 && message.term < term {
            respondToLowerTerm(message)
            return
        }

        switch message.type {
        case .hup: campaignIfAllowed(configuration.preVote ? .preElection : .election)
        case .storageAppendResponse:
            if message.index != 0 { log.saved(index: message.index, term: message.logTerm, &lines) }
            handleSavedSnapshot(message)
        case .storageApplyResponse: try handleApplied(message.entries)
        case .vote, .preVote: respondToVote(message)
        default:
            switch role {
            case .leader: try stepLeader(message)
            case .candidate, .preCandidate: try stepCandidate(message)
            case .follower: try stepFollower(message)
            }
        }
    }

    /// Rejects messages that violate the protocol.
    private func check(_ message: Message) throws(RaftError) {
        if message.type.requiresTerm {
            if message.term == 0 {
                throw .malformedMessage("\(message.type) from \(hexadecimal(message.from)) without a term")
            }
            if message.from == 0 || (message.from == id && !message.type.isSentToSelf) {
                throw .malformedMessage("\(message.type) from \(hexadecimal(message.from)), which cannot send it")
            }
        }
        let highest = max(
            max(message.term, message.logTerm),
            max(message.index, message.commit),
            message.rejectHint
        )
        if highest > Self.numberMax {
            throw .malformedMessage("\(message.type) from \(hexadecimal(message.from)) with a number out of range")
        }
        if message.hasSnapshot, let metadata = message.snapshot?.metadata,
            max(metadata.index, metadata.term) > Self.numberMax
        {
            throw .malformedMessage("\(message.type) from \(hexadecimal(message.from)) with a number out of range")
        }
    }

    /// Adopts the higher term of the message, unless it belongs to a pre-vote. False if the message is to be ignored.
    private mutating func adoptHigherTerm(_ message: Message) -> Bool {
        if message.type == .vote || message.type == .preVote {
            let isForced = message.context == CampaignKind.transferContext
            let isInLease = configuration.checkQuorum && lead != 0 && timers.election < configuration.electionTicks
            if isInLease && !isForced {
                // This member has a leader. A candidate that lost its connection to the leader must not depose it.
                record(
                    .info,
                    "\(ownPosition) ignored \(message.type) from \(theirPosition(message)) at term \(term): "
                        + "lease is not expired (remaining ticks: \(configuration.electionTicks - timers.election))"
                )
                return false
            }
        }
        switch message.type {
        case .preVote:
            // The term of a pre-vote request has not begun yet, so this member stays in its own.
            break
        case .preVoteResponse where !message.reject:
            // The response that grants a pre-vote has the term of the request, which has not begun yet. Only a
            // rejection has the sender's own term.
            break
        default:
            record(
                .info,
                "\(hexadecimal(id)) [term: \(term)] received a \(message.type) message with higher term "
                    + "from \(hexadecimal(message.from)) [term: \(message.term)]"
            )
            let isFromLeader = message.type == .append || message.type == .heartbeat || message.type == .snapshot
            becomeFollower(message.term, lead: isFromLeader ? message.from : 0)
        }
        return true
    }

    private mutating func respondToLowerTerm(_ message: Message) {
        if (configuration.checkQuorum || configuration.preVote)
            && (message.type == .heartbeat || message.type == .append)
        {
            // This member's term may have grown while it was cut off, and the others ignore its vote requests. This
            // response has the higher term and makes the leader step down, so that this member can take part again.
            send(Message(type: .appendResponse, to: message.from))
        } else if message.type == .preVote {
            // The rejection tells the sender the higher term. Without it, a member with a higher term but a shorter log
            // could prevent every election.
            record(.info, "\(ownPosition) rejected \(message.type) from \(theirPosition(message)) at term \(term)")
            send(Message(type: .preVoteResponse, to: message.from, term: term, reject: true))
        } else if message.type == .storageAppendResponse {
            if message.index != 0 {
                // This response of local storage is outdated. A leader of a later term may have replaced the saved
                // entries, and the replacement may not be saved yet.
                record(
                    .info,
                    "\(hexadecimal(id)) [term: \(term)] ignored entry appends from a \(message.type) message "
                        + "with lower term [term: \(message.term)]"
                )
            }
            // A snapshot has only committed entries, so it is valid in any term.
            handleSavedSnapshot(message)
        } else {
            record(
                .info,
                "\(hexadecimal(id)) [term: \(term)] ignored a \(message.type) message with lower term "
                    + "from \(hexadecimal(message.from)) [term: \(message.term)]"
            )
        }
    }

    /// Learners vote, too: a learner may have become a voter by a change that it has not applied yet.
    private mutating func respondToVote(_ message: Message) {
        let canVote =
            vote == message.from || (vote == 0 && lead == 0) || (message.type == .preVote && message.term > term)
        let end = EntryPosition(term: message.logTerm, index: message.index)
        let isUpToDate = log.isUpToDate(end) && floor.admits(end) && !needsVetting(end)
        let response: MessageType = message.type == .vote ? .voteResponse : .preVoteResponse
        guard canVote && isUpToDate else {
            record(.info, "\(ownPosition) rejected \(message.type) from \(theirPosition(message)) at term \(term)")
            send(Message(type: response, to: message.from, term: term, reject: true))
            return
        }
        record(.info, "\(ownPosition) cast \(message.type) for \(theirPosition(message)) at term \(term)")
        // The response has the term of the request, because the candidate ignores responses with a lower term. For a
        // pre-vote, this member's own term may be lower.
        send(Message(type: response, to: message.from, term: message.term))
        if message.type == .vote {
            timers.election = 0
            vote = message.from
        }
    }

    private var ownPosition: String {
        let last = log.last
        return "\(hexadecimal(id)) [logterm: \(last.term), index: \(last.index), vote: \(hexadecimal(vote))]"
    }

    private func theirPosition(_ message: Message) -> String {
        "\(hexadecimal(message.from)) [logterm: \(message.logTerm), index: \(message.index)]"
    }

    // MARK: Responses of local storage

    private mutating func handleSavedSnapshot(_ message: Message) {
        guard message.hasSnapshot, let index = message.snapshot?.metadata.index else { return }
        log.savedSnapshot(index)
        setApplied(index, size: 0)
    }

    private mutating func handleApplied(_ entries: [Entry]) throws(RaftError) {
        guard let last = entries.last else { return }
        guard last.index <= log.committed else {
            throw .malformedMessage("entry \(last.index) was applied but is not committed")
        }
        setApplied(last.index, size: limitedSize(entries))
        leadership.uncommittedSize -= min(payloadSize(entries), leadership.uncommittedSize)
    }

    private mutating func setApplied(_ index: LogIndex, size: UInt64) {
        let applied = max(index, log.applied)
        log.setApplied(applied, size: size)
        if tracker.members.autoLeave && applied >= leadership.pendingConfIndex && role == .leader {
            leaveJointAutomatically()
        }
    }

    // MARK: Sending

    /// Queues a message. Votes and acknowledgements are kept back until the state that they promise is saved.
    mutating func send(_ message: Message) {
        var message = message
        if message.from == 0 { message.from = id }
        switch message.type {
        case .vote, .voteResponse, .preVote, .preVoteResponse:
            precondition(message.term != 0, "an election message needs the term it is about")
        case .propose, .readIndex:
            // Proposals and read index requests are forwarded to the leader and belong to no term.
            precondition(message.term == 0)
        default:
            precondition(message.term == 0, "messages get the current term when they are sent")
            message.term = term
        }
        switch message.type {
        case .appendResponse, .voteResponse, .preVoteResponse: outbox.messagesAfterSaving.append(message)
        default:
            precondition(message.to != id, "a message to oneself")
            outbox.messages.append(message)
        }
    }
}
