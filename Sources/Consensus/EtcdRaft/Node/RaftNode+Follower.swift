// Message handling of followers and candidates.

import EtcdBase
import EtcdRaftMessages

extension RaftNode {
    mutating func stepCandidate(_ message: Message) throws(RaftError) {
        switch message.type {
        case .propose:
            record(.info, "\(hexadecimal(id)) no leader at term \(term); dropping proposal")
            throw .proposalDropped
        case .append, .heartbeat, .snapshot:
            // Another member has won the election of this term.
            becomeFollower(message.term, lead: message.from)
            try handleLeaderMessage(message)
        case .voteResponse where role == .candidate, .preVoteResponse where role == .preCandidate:
            handleVoteResponse(message)
        case .timeoutNow:
            record(
                .debug,
                "\(hexadecimal(id)) [term \(term) state \(role)] ignored MsgTimeoutNow from "
                    + hexadecimal(message.from)
            )
        default: break
        }
    }

    mutating func stepFollower(_ message: Message) throws(RaftError) {
        switch message.type {
        case .propose: try forwardProposal(message)
        case .append, .heartbeat, .snapshot:
            timers.election = 0
            lead = message.from
            try handleLeaderMessage(message)
        case .transferLeader:
            if lead == 0 {
                record(.info, "\(hexadecimal(id)) no leader at term \(term); dropping leader transfer msg")
            } else {
                forwardToLeader(message)
            }
        case .forgetLeader: forgetLeaderIfAllowed()
        case .timeoutNow:
            record(
                .info,
                "\(hexadecimal(id)) [term \(term)] received MsgTimeoutNow from \(hexadecimal(message.from)) and "
                    + "starts an election to get leadership."
            )
            // The leader requested this election, so this member is not cut off and needs no pre-vote.
            campaignIfAllowed(.transfer)
        case .readIndex:
            if lead == 0 {
                record(.info, "\(hexadecimal(id)) no leader at term \(term); dropping index reading msg")
            } else {
                forwardToLeader(message)
            }
        case .readIndexResponse: handleReadIndexResponse(message)
        default: break
        }
    }

    private mutating func forwardProposal(_ message: Message) throws(RaftError) {
        if lead == 0 {
            record(.info, "\(hexadecimal(id)) no leader at term \(term); dropping proposal")
            throw .proposalDropped
        }
        if configuration.disableProposalForwarding {
            record(
                .info,
                "\(hexadecimal(id)) not forwarding to leader \(hexadecimal(lead)) at term \(term); dropping proposal"
            )
            throw .proposalDropped
        }
        forwardToLeader(message)
    }

    private mutating func forwardToLeader(_ message: Message) {
        var message = message
        message.to = lead
        message.term = 0
        // A follower's leader is always another member. The check protects `send`, which must not get a message to this
        // member itself.
        if lead != id { send(message) }
    }

    private mutating func forgetLeaderIfAllowed() {
        if configuration.readOnlyOption == .leaseBased {
            // Reads that rely on the leader's lease are only safe if its followers do not forget the leader.
            record(.error, "ignoring MsgForgetLeader due to ReadOnlyLeaseBased")
        } else if lead != 0 {
            record(.info, "\(hexadecimal(id)) forgetting leader \(hexadecimal(lead)) at term \(term)")
            lead = 0
        }
    }

    // MARK: From the leader

    private mutating func handleLeaderMessage(_ message: Message) throws(RaftError) {
        switch message.type {
        case .append: try handleAppend(message)
        case .heartbeat:
            // If the records that replaced some entries are lost, the log has the old ones again, and the leader does not know that.
            let mayDiffer = isBelowFloor && message.commit <= log.lastIndex && log.term(at: message.commit) != term
            if !mayDiffer { try log.commit(to: message.commit) }
            send(Message(type: .heartbeatResponse, to: message.from, context: message.context))
        default: try handleSnapshot(message)
        }
    }

    private mutating func handleAppend(_ message: Message) throws(RaftError) {
        try Self.checkOrder(message)
        if message.index < log.committed {
            respond(toAppend: Message(type: .appendResponse, to: message.from, index: log.committed))
            return
        }
        let previous = EntryPosition(term: message.logTerm, index: message.index)
        let committed = log.committed
        if let last = try log.append(message.entries, after: previous, commit: message.commit, &lines) {
            // An entry of this term was acknowledged to this leader when it came. If that response was lost, or if the leader probes,
            // it repeats the append after the next heartbeat. That one raises no commit index, and so gets a response.
            if !configuration.acknowledgesCommits, message.entries.isEmpty, message.logTerm == term, log.committed > committed { return }
            respond(toAppend: Message(type: .appendResponse, to: message.from, index: last))
            return
        }
        if lines.wants(.debug) {
            record(
                .debug,
                "\(hexadecimal(id)) [logterm: \(log.term(at: message.index) ?? 0), index: \(message.index)] rejected "
                    + "MsgApp [logterm: \(message.logTerm), index: \(message.index)] from \(hexadecimal(message.from))"
            )
        }
        let hint = log.findConflictByTerm(upTo: min(message.index, log.lastIndex), term: message.logTerm)
        respond(
            toAppend: Message(
                type: .appendResponse,
                to: message.from,
                logTerm: hint.term,
                index: message.index,
                reject: true,
                rejectHint: hint.index
            )
        )
    }

    /// Rejects entries that are not consecutive or whose terms decrease, because the log relies on both.
    private static func checkOrder(_ message: Message) throws(RaftError) {
        var (index, term) = (message.index, message.logTerm)
        for entry in message.entries {
            guard entry.index == index + 1, entry.term >= term, entry.term <= message.term else {
                throw .malformedMessage(
                    "MsgApp from \(hexadecimal(message.from)) with entries out of order: "
                        + "\(entry.term)/\(entry.index) behind \(term)/\(index)"
                )
            }
            (index, term) = (entry.index, entry.term)
        }
    }

    private mutating func handleSnapshot(_ message: Message) throws(RaftError) {
        let snapshot = message.snapshot ?? Snapshot()
        let position = "[index: \(snapshot.metadata.index), term: \(snapshot.metadata.term)]"
        if try restore(snapshot) {
            record(.info, "\(hexadecimal(id)) [commit: \(log.committed)] restored snapshot \(position)")
            send(Message(type: .appendResponse, to: message.from, index: log.lastIndex))
        } else {
            record(.info, "\(hexadecimal(id)) [commit: \(log.committed)] ignored snapshot \(position)")
            send(Message(type: .appendResponse, to: message.from, index: log.committed))
        }
    }
}
