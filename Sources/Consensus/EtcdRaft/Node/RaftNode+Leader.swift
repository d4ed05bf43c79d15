// Message handling of the leader: proposals and leadership transfers. Replication and reads have files of their own.

import EtcdBase
import EtcdRaftMessages

extension RaftNode {
    mutating func stepLeader(_ message: Message) throws(RaftError) {
        switch message.type {
        case .beat: broadcastHeartbeat()
        case .checkQuorum: checkQuorum()
        case .propose: try propose(message)
        case .readIndex: try handleReadIndex(message)
        case .forgetLeader: break
        case .appendResponse, .heartbeatResponse, .snapshotStatus, .unreachable, .transferLeader:
            guard let position = tracker.progress.position(of: message.from) else {
                record(.debug, "\(hexadecimal(id)) no progress available for \(hexadecimal(message.from))")
                return
            }
            try stepLeader(message, from: position)
        default:
            if !tracker.progress.contains(message.from) {
                record(.debug, "\(hexadecimal(id)) no progress available for \(hexadecimal(message.from))")
            }
        }
    }

    private mutating func stepLeader(_ message: Message, from position: Int) throws(RaftError) {
        switch message.type {
        case .appendResponse: try handleAppendResponse(message, from: position)
        case .heartbeatResponse where message.isReceipt: handleReceipt(message, from: position)
        case .heartbeatResponse: handleHeartbeatResponse(message, from: position)
        case .snapshotStatus: handleSnapshotStatus(message, from: position)
        case .unreachable:
            // The follower is unreachable, so the appends that it has not acknowledged are probably lost. The leader
            // therefore returns to probing.
            if tracker.progress[position: position].state == .replicate {
                tracker.progress[position: position].becomeProbe()
            }
            if lines.wants(.debug) {
                record(
                    .debug,
                    "\(hexadecimal(id)) failed to send message to \(hexadecimal(message.from)) because it is "
                        + "unreachable [\(tracker.progress[position: position])]"
                )
            }
        default: transferLeadership(to: message.from, at: position)
        }
    }

    // MARK: Proposals

    private mutating func propose(_ message: Message) throws(RaftError) {
        if message.entries.isEmpty {
            throw .malformedMessage("\(hexadecimal(id)) stepped empty MsgProp")
        }
        // This member was removed from the cluster. It leads only until it stops.
        if !tracker.progress.contains(id) { throw .proposalDropped }
        if leadership.transferee != 0 {
            record(
                .debug,
                "\(hexadecimal(id)) [term \(term)] transfer leadership to \(hexadecimal(leadership.transferee)) "
                    + "is in progress; dropping proposal"
            )
            throw .proposalDropped
        }
        var entries = message.entries
        for position in entries.indices where entries[position].type != .normal {
            guard let change = Self.decodeConfChange(entries[position]) else { throw .proposalDropped }
            if let objection = objection(to: change), !configuration.disableConfChangeValidation {
                record(
                    .info,
                    "\(hexadecimal(id)) ignoring conf change \(change.logDescription) at config "
                        + "\(tracker.members): \(objection)"
                )
                entries[position] = Entry()
            } else {
                leadership.pendingConfIndex = log.lastIndex + UInt64(position) + 1
            }
        }
        guard appendOwn(entries) else { throw .proposalDropped }
        broadcastAppend()
    }

    static func decodeConfChange(_ entry: Entry) -> ConfChangeV2? {
        switch entry.type {
        case .normal: nil
        case .confChange: (try? ConfChange(decoding: entry.data))?.asV2
        case .confChangeV2: try? ConfChangeV2(decoding: entry.data)
        }
    }

    /// Whether a leader takes a configuration change. It must have applied the previous change, and everything that was in its log
    /// when it was elected. Always true on other members.
    package var takesConfChange: Bool { leadership.pendingConfIndex <= log.applied }

    /// The reason why the configuration change cannot be proposed now; nil if it can. This is only a first check: the
    /// change is checked again when its entry is applied.
    private func objection(to change: ConfChangeV2) -> String? {
        let leavesJoint = change.changes.isEmpty
        let isJoint = tracker.members.voters.isJoint
        if !takesConfChange {
            return "possible unapplied conf change at index \(leadership.pendingConfIndex) "
                + "(applied to \(log.applied))"
        }
        if isJoint && !leavesJoint { return "must transition out of joint config first" }
        if !isJoint && leavesJoint { return "not in joint state; refusing empty conf change" }
        return nil
    }

    /// Appends entries with the current term. Returns false, and appends nothing, if there is too much uncommitted
    /// data.
    mutating func appendOwn(_ entries: [Entry]) -> Bool {
        let size = payloadSize(entries)
        // The size limit does not apply to entries without data. It also does not apply while no other data is
        // uncommitted, so that a single large proposal can succeed.
        if leadership.uncommittedSize > 0 && size > 0
            && leadership.uncommittedSize + size > configuration.maxUncommittedEntriesSize
        {
            record(
                .warning,
                "\(hexadecimal(id)) appending new entries to log would exceed uncommitted entry size limit; "
                    + "dropping proposal"
            )
            return false
        }
        leadership.uncommittedSize += size
        var entries = entries
        var index = log.lastIndex
        for position in entries.indices {
            index += 1
            entries[position].term = term
            entries[position].index = index
        }
        log.append(entries, &lines)
        // The leader acknowledges its own entries like a follower, when they are saved.
        send(Message(type: .appendResponse, to: id, index: index))
        return true
    }

    // MARK: Leadership transfer

    private mutating func transferLeadership(to target: MemberID, at position: Int) {
        let own = hexadecimal(id)
        let name = hexadecimal(target)
        if tracker.progress[position: position].isLearner {
            record(.debug, "\(own) is learner. Ignored transferring leadership")
            return
        }
        if leadership.transferee != 0 {
            if leadership.transferee == target {
                record(
                    .info,
                    "\(own) [term \(term)] transfer leadership to \(name) is in progress, ignores request to "
                        + "same node \(name)"
                )
                return
            }
            record(
                .info,
                "\(own) [term \(term)] abort previous transferring leadership to "
                    + hexadecimal(leadership.transferee)
            )
            leadership.transferee = 0
        }
        if target == id {
            record(.debug, "\(own) is already leader. Ignored transferring leadership to self")
            return
        }
        record(.info, "\(own) [term \(term)] starts to transfer leadership to \(name)")
        // The transfer has to succeed within one election timeout.
        timers.election = 0
        leadership.transferee = target
        if tracker.progress[position: position].match == log.lastIndex {
            send(Message(type: .timeoutNow, to: target))
            record(
                .info,
                "\(own) sends MsgTimeoutNow to \(name) immediately as \(name) already has up-to-date log"
            )
        } else {
            sendAppend(to: position)
        }
    }
}
