// Sends entries to the followers and commits them.

import EtcdBase
import EtcdRaftMessages

extension RaftNode {
    // MARK: Sending

    /// Sends each other member the entries that it lacks, and the commit index.
    mutating func broadcastAppend() {
        for position in tracker.progress.indices where tracker.progress.id(at: position) != id {
            sendAppend(to: position)
        }
    }

    mutating func sendAppend(to position: Int) {
        sendAppend(to: position, evenIfEmpty: true)
    }

    /// Sends the next entries, or a snapshot if they are compacted. False if nothing was sent.
    /// - Parameter evenIfEmpty: sends an append even without entries, because it still carries the commit index.
    @discardableResult
    mutating func sendAppend(to position: Int, evenIfEmpty: Bool) -> Bool {
        let next = tracker.progress[position: position].next
        if tracker.progress[position: position].isPaused { return false }
        guard let previousTerm = log.term(at: next - 1), !withholdsOpening(from: position) else { return sendSnapshot(to: position) }

        if log.lacks(next, for: tracker.progress.id(at: position)), tracker.progress[position: position].state == .probe {
            // Nothing is read for a follower until the logs are known to match.
            sendEmptyProbe(to: position, previousTerm: previousTerm)
            return true
        }

        var entries: [Entry] = []
        // While the window of unacknowledged appends is full, only empty appends are sent. If all appends in the window
        // were lost, the response to an empty one reveals that.
        if tracker.progress[position: position].state != .replicate
            || !tracker.progress[position: position].inflights.isFull
        {
            guard
                let available = log.entries(
                    from: next,
                    to: log.lastIndex + 1,
                    sizeMax: configuration.maxSizePerMessage,
                    for: tracker.progress.id(at: position)
                )
            else { return evenIfEmpty ? sendSnapshot(to: position) : false }
            entries = available
        }
        if entries.isEmpty && !evenIfEmpty { return false }

        let (count, size) = (entries.count, payloadSize(entries))
        send(
            Message(
                type: .append,
                to: tracker.progress.id(at: position),
                logTerm: previousTerm,
                index: next - 1,
                entries: entries,
                commit: log.committed
            )
        )
        tracker.progress[position: position].sentEntries(count, sizeBytes: size)
        tracker.progress[position: position].sentCommit(log.committed)
        return true
    }

    private mutating func sendSnapshot(to position: Int) -> Bool {
        let target = tracker.progress.id(at: position)
        let name = hexadecimal(target)
        if !tracker.progress[position: position].isRecentlyActive {
            record(.debug, "ignore sending snapshot to \(name) since it is not recently active")
            return false
        }
        guard let snapshot = snapshotToSend(), snapshot.metadata.index >= opening.index || !withholdsOpening(from: position) else {
            record(
                .debug,
                "\(hexadecimal(id)) failed to send snapshot to \(name) because snapshot is temporarily unavailable"
            )
            return false
        }
        let metadata = snapshot.metadata
        record(
            .debug,
            "\(hexadecimal(id)) [firstindex: \(log.firstIndex), commit: \(log.committed)] sent snapshot"
                + "[index: \(metadata.index), term: \(metadata.term)] to \(name) "
                + "[\(tracker.progress[position: position])]"
        )
        tracker.progress[position: position].becomeSnapshot(metadata.index)
        record(
            .debug,
            "\(hexadecimal(id)) paused sending replication messages to \(name) "
                + "[\(tracker.progress[position: position])]"
        )
        send(Message(type: .snapshot, to: target, snapshot: snapshot))
        return true
    }

    private func snapshotToSend() -> Snapshot? {
        if let snapshot = log.unstable.snapshot { return snapshot }
        guard let snapshot = try? log.storage.offeredSnapshot(), !snapshot.isEmpty else { return nil }
        return snapshot
    }

    mutating func broadcastHeartbeat() {
        let context = reads.heartbeatContext
        for position in tracker.progress.indices where tracker.progress.id(at: position) != id {
            // A heartbeat must not commit entries that may differ in the follower's log. Its commit index is therefore
            // limited to the entries that are known to match.
            let commit = min(tracker.progress[position: position].match, log.committed)
            send(
                Message(type: .heartbeat, to: tracker.progress.id(at: position), commit: commit, context: context)
            )
            tracker.progress[position: position].sentCommit(commit)
        }
    }

    // MARK: Responses

    mutating func handleAppendResponse(_ message: Message, from position: Int) throws(RaftError) {
        if !message.reject && message.index > log.lastIndex {
            throw .malformedMessage(
                "\(hexadecimal(message.from)) acknowledges entry \(message.index) of \(log.lastIndex)"
            )
        }
        tracker.progress[position: position].isRecentlyActive = true
        if message.reject {
            handleRejection(message, from: position)
        } else {
            handleAcknowledgement(message, from: position)
        }
    }

    mutating func handleRejection(_ message: Message, from position: Int) {
        if lines.wants(.debug) {
            record(
                .debug,
                "\(hexadecimal(id)) received MsgAppResp(rejected, hint: (index \(message.rejectHint), "
                    + "term \(message.logTerm))) from \(hexadecimal(message.from)) for index \(message.index)"
            )
        }
        // Up to the index `rejectHint`, the follower's log has no term above `logTerm`. Entries of this log with a
        // higher term cannot match, so the leader skips them instead of probing them.
        var hint = message.rejectHint
        if message.logTerm > 0 { hint = log.findConflictByTerm(upTo: hint, term: message.logTerm).index }
        guard tracker.progress[position: position].decrease(rejected: message.index, hint: hint) else { return }
        if lines.wants(.debug) {
            record(
                .debug,
                "\(hexadecimal(id)) decreased progress of \(hexadecimal(message.from)) to "
                    + "[\(tracker.progress[position: position])]"
            )
        }
        if tracker.progress[position: position].state == .replicate {
            tracker.progress[position: position].becomeProbe()
        }
        sendAppend(to: position)
    }

    private mutating func handleAcknowledgement(_ message: Message, from position: Int) {
        let isUpdated = tracker.progress[position: position].acknowledge(message.index)
        // The response to a probe shows that the logs match, even if it acknowledges nothing new.
        // A late message of an earlier term is answered with index 0. Taken for a match, that would cost the follower a snapshot.
        let endsProbing =
            tracker.progress[position: position].state == .probe
            && tracker.progress[position: position].match == message.index
            && (message.index > 0 || tracker.progress[position: position].next == 1)
        guard isUpdated || endsProbing else { return }
        let lacksNext = log.lacks(tracker.progress[position: position].next, for: message.from)
        if !isUpdated, exchange(&tracker.progress[position: position].isProbeRepeated, with: false), !lacksNext {
            // Only the repetition has arrived. A follower that drops entries would otherwise get a whole window of them again and again.
            tracker.progress[position: position].isFlowPaused = false
            if sendAppend(to: position, evenIfEmpty: false) { return }
        }

        switch tracker.progress[position: position].state {
        case .probe: tracker.progress[position: position].becomeReplicate()
        case .snapshot:
            // The follower may have restored a different snapshot than the one that was sent. Replication can continue
            // if this log still has the entries after that snapshot.
            if tracker.progress[position: position].match + 1 >= log.firstIndex {
                if lines.wants(.debug) {
                    record(
                        .debug,
                        "\(hexadecimal(id)) recovered from needing snapshot, resumed sending replication "
                            + "messages to \(hexadecimal(message.from)) [\(tracker.progress[position: position])]"
                    )
                }
                // As in etcd, the state changes to probing first, and then to replicating.
                tracker.progress[position: position].becomeProbe()
                tracker.progress[position: position].becomeReplicate()
            }
        case .replicate: tracker.progress[position: position].inflights.free(upTo: message.index)
        }

        let isOwn = message.from == id
        if maybeCommit() {
            releasePostponedReads()
            broadcastAppend()
        } else if !isOwn && tracker.progress[position: position].canRaiseCommit(to: log.committed) {
            sendAppend(to: position)
        }
        if isOwn { return }
        // The acknowledgement may have made space for several appends in the window.
        while sendAppend(to: position, evenIfEmpty: false) {}
        if message.from == leadership.transferee && tracker.progress[position: position].match == log.lastIndex {
            let name = hexadecimal(message.from)
            record(.info, "\(hexadecimal(id)) sent MsgTimeoutNow to \(name) after received MsgAppResp")
            send(Message(type: .timeoutNow, to: message.from))
        }
    }

    mutating func handleHeartbeatResponse(_ message: Message, from position: Int) {
        tracker.progress[position: position].isRecentlyActive = true
        if !tracker.progress[position: position].isProbedInTick { probe(position) }
        if configuration.readOnlyOption == .safe && !message.context.isEmpty {
            reads.acknowledge(message.from, context: message.context)
            respondToConfirmedReads()
        }
    }

    /// A reachable follower gets another append if its log is behind, or if the leader is still probing up to where the logs match.
    private mutating func probe(_ position: Int) {
        let isProbing = tracker.progress[position: position].state == .probe
        let wasPaused = exchange(&tracker.progress[position: position].isFlowPaused, with: false)
        guard isProbing || tracker.progress[position: position].match < log.lastIndex else { return }
        tracker.progress[position: position].isProbedInTick = configuration.pacesProbes
        let previous = tracker.progress[position: position].next - 1
        guard configuration.pacesProbes, isProbing, wasPaused, let term = log.term(at: previous) else { return sendAppend(to: position) }
        sendEmptyProbe(to: position, previousTerm: term)
        tracker.progress[position: position].isProbeRepeated = true
    }

    private mutating func sendEmptyProbe(to position: Int, previousTerm term: Term) {
        let previous = tracker.progress[position: position].next - 1
        // With a newer commit index, the append might get no response; see `acknowledgesCommits`.
        let commit = min(tracker.progress[position: position].match, log.committed)
        send(Message(type: .append, to: tracker.progress.id(at: position), logTerm: term, index: previous, commit: commit))
        tracker.progress[position: position].isFlowPaused = true
    }

    mutating func handleSnapshotStatus(_ message: Message, from position: Int) {
        guard tracker.progress[position: position].state == .snapshot else { return }
        if message.reject { tracker.progress[position: position].pendingSnapshot = 0 }
        tracker.progress[position: position].becomeProbe()
        if lines.wants(.debug) {
            record(
                .debug,
                "\(hexadecimal(id)) snapshot \(message.reject ? "failed" : "succeeded"), resumed sending "
                    + "replication messages to \(hexadecimal(message.from)) [\(tracker.progress[position: position])]"
            )
        }
        // If the snapshot was delivered, the next append waits until the follower acknowledges it. Otherwise the next
        // append waits for a heartbeat response.
        tracker.progress[position: position].isFlowPaused = true
    }

    // MARK: Committing

    /// Commits the entries that a quorum has saved, if the last of them is of the current term. Entries of an older
    /// term could still be replaced by another leader (Raft paper, section 5.4.2). True if the commit index rose.
    mutating func maybeCommit() -> Bool {
        let index = tracker.committed
        guard index > log.committed, log.matches(EntryPosition(term: term, index: index)) else { return false }
        log.setCommitted(index)
        return true
    }
}
