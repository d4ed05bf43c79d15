// Hands out work as `Ready` values and learns when it is done.
//
// Without `asyncStorageWrites`, the owner carries out a whole Ready and then calls `advance`. With
// `asyncStorageWrites`, a Ready contains messages to local storage, which say what to save and what to apply. The owner
// may work on several of these messages at once. Each one contains the `responses` to deliver when its work is done, so
// that no vote or acknowledgement leaves before the state behind it is saved. The owner must also keep the requests for votes in
// `messages` back until this save is done, because a candidate must not forget its term. They are not among the `responses`, as in
// etcd's implementation.

package import EtcdBase
import EtcdRaftMessages

extension RaftNode {
    /// Whether committed entries may be handed out for applying before this member has saved them. This is safe without
    /// `asyncStorageWrites`, because the owner then saves the entries of a Ready before it applies any.
    private var appliesUnsaved: Bool { !configuration.asyncStorageWrites || configuration.appliesUnsaved }

    /// The entries up to this index are committed, and saved on this member. It is 0 while a snapshot is unsaved, because the log has then
    /// forgotten which of the earlier entries are.
    package var durableIndex: LogIndex { log.unstable.hasSnapshot ? 0 : log.lastAppliable(allowUnstable: false) }

    /// Whether `ready()` would return any work.
    package var hasReady: Bool {
        if !outbox.messages.isEmpty || !outbox.messagesAfterSaving.isEmpty { return true }
        if log.unstable.hasNextEntries || log.hasNextCommitted(allowUnstable: appliesUnsaved) { return true }
        if !outbox.readStates.isEmpty || softState != handedOut.softState { return true }
        let hardState = currentHardState
        if !hardState.isEmpty && hardState != handedOut.hardState { return true }
        return log.unstable.hasNextSnapshot
    }

    /// Returns the work to do now. The next Ready contains only work that arises after this call.
    package mutating func ready() -> Ready {
        precondition(handedOut.stepsOnAdvance.isEmpty, "a Ready was taken before the last one was advanced")
        var ready = Ready()
        ready.entries = log.unstable.nextEntries
        ready.committedEntries = log.nextCommitted(allowUnstable: appliesUnsaved)
        swap(&ready.messages, &outbox.messages)
        swap(&ready.readStates, &outbox.readStates)
        ready.snapshot = log.unstable.nextSnapshot
        let softState = softState
        if softState != handedOut.softState {
            if configuration.logsLeaderChanges { recordLeader(softState.lead, after: handedOut.softState.lead) }
            ready.softState = softState
            handedOut.softState = softState
        }
        let hardState = currentHardState
        ready.mustSync =
            !ready.entries.isEmpty || hardState.vote != handedOut.hardState.vote
            || hardState.term != handedOut.hardState.term
        if hardState != handedOut.hardState {
            ready.hardState = hardState
            handedOut.hardState = hardState
        }

        var afterSaving: [Message] = []
        swap(&afterSaving, &outbox.messagesAfterSaving)
        if configuration.asyncStorageWrites {
            addStorageMessages(to: &ready, afterSaving)
        } else {
            addSteps(to: &ready, afterSaving)
        }

        log.handOutUnstable()
        log.handOutCommitted(ready.committedEntries, allowUnstable: appliesUnsaved)
        return ready
    }

    private mutating func recordLeader(_ lead: MemberID, after previous: MemberID) {
        let node = "raft.node: \(hexadecimal(id))"
        switch (previous, lead) {
        case (0, 0): break
        case (0, _): record(.info, "\(node) elected leader \(hexadecimal(lead)) at term \(term)")
        case (_, 0): record(.info, "\(node) lost leader \(hexadecimal(previous)) at term \(term)")
        case (lead, _): break
        default:
            record(
                .info,
                "\(node) changed leader from \(hexadecimal(previous)) to \(hexadecimal(lead)) at term \(term)"
            )
        }
    }

    private func addStorageMessages(to ready: inout Ready, _ afterSaving: [Message]) {
        let hasSnapshot = ready.snapshot.map { !$0.isEmpty } ?? false
        if !ready.entries.isEmpty || !ready.hardState.isEmpty || hasSnapshot || !afterSaving.isEmpty {
            // The order of the responses matters for speed. The last one removes the saved entries from the unstable
            // log, and this member's own acknowledgements are processed faster while the entries are still there.
            var responses = afterSaving
            if let saved = savedResponse(ready) { responses.append(saved) }
            ready.messages.append(
                Message(
                    type: .storageAppend,
                    to: LocalTarget.append,
                    from: id,
                    term: ready.hardState.term,
                    entries: ready.entries,
                    commit: ready.hardState.commit,
                    vote: ready.hardState.vote,
                    snapshot: hasSnapshot ? ready.snapshot : nil,
                    responses: responses
                )
            )
        }
        if !ready.committedEntries.isEmpty {
            ready.messages.append(
                Message(
                    type: .storageApply,
                    to: LocalTarget.apply,
                    from: id,
                    entries: ready.committedEntries,
                    responses: [appliedResponse(ready)]
                )
            )
        }
    }

    private mutating func addSteps(to ready: inout Ready, _ afterSaving: [Message]) {
        for message in afterSaving {
            if message.to == id {
                handedOut.stepsOnAdvance.append(message)
            } else {
                ready.messages.append(message)
            }
        }
        if let saved = savedResponse(ready) { handedOut.stepsOnAdvance.append(saved) }
        if !ready.committedEntries.isEmpty { handedOut.stepsOnAdvance.append(appliedResponse(ready)) }
    }

    /// The response that storage sends after saving; nil if none is needed.
    ///
    /// Raft ignores the entries in this response if the term has changed since the save began. By then, one leader may
    /// have replaced an entry, and the next leader may have restored it. The response would confirm the first write of
    /// the entry, although the write of its replacement may still be in progress and overwrite it.
    ///
    /// Later responses make up for ignored ones: every save reports the end of the log, even a save without entries,
    /// and a change of the term always causes a save.
    private func savedResponse(_ ready: Ready) -> Message? {
        let hasSnapshot = ready.snapshot.map { !$0.isEmpty } ?? false
        guard log.unstable.hasEntries || hasSnapshot else { return nil }
        var response = Message(type: .storageAppendResponse, to: id, from: LocalTarget.append, term: term)
        if log.unstable.hasEntries {
            let last = log.last
            response.index = last.index
            response.logTerm = last.term
        }
        if hasSnapshot { response.snapshot = ready.snapshot }
        return response
    }

    private func appliedResponse(_ ready: Ready) -> Message {
        Message(type: .storageApplyResponse, to: id, from: LocalTarget.apply, entries: ready.committedEntries)
    }

    /// Reports that the last Ready has been carried out. Not used with `asyncStorageWrites`.
    package mutating func advance(_ ready: Ready) {
        precondition(!configuration.asyncStorageWrites, "with asynchronous storage writes the answers are messages")
        let steps = handedOut.stepsOnAdvance
        handedOut.stepsOnAdvance.removeAll(keepingCapacity: true)
        for message in steps {
            // The messages are this member's own, so there is no sender to report an error to.
            do throws(RaftError) { try receive(message) } catch {}
        }
    }
}
