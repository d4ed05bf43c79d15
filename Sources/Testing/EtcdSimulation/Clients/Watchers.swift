// Watch clients. They send the requests of real clients, sometimes read slowly, move between members, and pass all events to
// the checker.

import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdWireFormat

final class Watchers: WorldPart {
    var watchClients: [SimulatedWatchClient] = []
    var watcherCount = 0

    func startWatching() {
        let ranges = [
            [KeyRange(key: "key-1", end: "key-5"), KeyRange(key: clients.randomKey())],
            [KeyRange(key: Bytes([0]), end: Bytes([0]))], [KeyRange(key: clients.randomKey())],
        ]
        for (number, ranges) in ranges.enumerated() {
            let watchers = ranges.map { range in
                judge.checkers.watches.began(range)
                watcherCount += 1
                return SimulatedWatcher(
                    number: watcherCount - 1,
                    range: range,
                    wantsPrevious: Bool.random(using: &world.clientRNG)
                )
            }
            watchClients.append(SimulatedWatchClient(number: number, watchers: watchers))
            world.scheduler.schedule(.watch(number, epoch: 0), after: .milliseconds(1600))
        }
    }

    /// More bytes than a member buffers for a client that does not read.
    private static let tooManyBytes = 2 << 20
    /// A client that reads tells the member so after this many bytes.
    private static let bytesPerReport = 128 << 10

    private func wait(_ client: SimulatedWatchClient, upTo milliseconds: UInt64) {
        client.epoch += 1
        let delay = UInt64.random(in: 1_000_000...milliseconds * 1_000_000, using: &world.clientRNG)
        world.scheduler.schedule(.watch(client.number, epoch: client.epoch), after: delay)
    }

    func watch(_ number: Int, _ epoch: Int) throws(Violation) {
        let client = watchClients[number]
        guard client.epoch == epoch else { return }
        defer { wait(client, upTo: 600) }
        guard let call = client.call else { return try connect(client) }
        guard let slot = client.memberSlot, members[slot].pausedUntil <= now, members[slot].isRunning else { return }
        if client.isStalled {
            record("watch client \(number) reads on")
            client.isStalled = false
            members[slot].post(.bytesRead(call, total: client.receivedBytes))
            world.scheduleIteration(members[slot])
            return try resumeReading(client)
        }
        if world.areClientsPaused { return }
        switch Int.random(in: 0..<100, using: &world.clientRNG) {
        case 0..<25: send(client, .progress)
        case 25..<35:
            record("watch client \(number) is slow")
            client.isStalled = true
            // Tells the member that `tooManyBytes` bytes are still unread.
            members[slot].post(.bytesRead(call, total: client.receivedBytes - Self.tooManyBytes))
            world.scheduleIteration(members[slot])
        case 35..<38:
            record("watch client \(number) leaves \(members[slot].name)")
            members[slot].post(.closed(call))
            world.scheduleIteration(members[slot])
            leave(client)
        case 38..<43:
            // Cancels one of the watches. When the member confirms the cancellation, `handle` creates the watch again at the
            // watcher's next revision.
            if let watcher = client.watchers.randomElement(using: &world.clientRNG) {
                send(client, .cancel(watchID: watcher.id))
            }
        default: break
        }
    }

    private func connect(_ client: SimulatedWatchClient) throws(Violation) {
        let choice = members.filter { $0.isRunning && !$0.isRemoved && $0.pausedUntil <= now && !$0.harm.isUnproven }
        guard let member = choice.randomElement(using: &world.clientRNG) else { return }
        guard try clients.prepareLogin(client, at: member) else { return }
        client.begin(world.newNumber(), at: member.slot)
        for watcher in client.watchers { create(watcher, client) }
    }

    private func create(_ watcher: SimulatedWatcher, _ client: SimulatedWatchClient) {
        let from = settings.bug == .repeatWatchEvent ? max(1, watcher.nextRevision - 1) : watcher.nextRevision
        record("watcher \(watcher.number) asks m\(client.memberSlot ?? -1) from \(from)")
        watcher.isCreated = false
        send(
            client,
            .create(
                WatchCreateRequest(
                    key: watcher.range.key,
                    rangeEnd: watcher.range.end,
                    startRevision: from,
                    progressNotify: true,
                    prevKV: watcher.wantsPrevious,
                    watchID: watcher.id
                )
            )
        )
    }

    private func send(_ client: SimulatedWatchClient, _ request: WatchRequest) {
        guard let call = client.call, let slot = client.memberSlot else { return }
        let message = request.encoded()
        if client.hasBegun {
            members[slot].post(.request(call, clients.checked(.watch, message)))
        } else {
            client.hasBegun = true
            let metadata = CallMetadata(token: clients.watchToken(client, at: members[slot]), requiresLeader: client.number == 0)
            members[slot].post(.call(call, ClientCall(clients.checked(.watch, message), metadata, connection: call, trace: nil)))
        }
        world.scheduleIteration(members[slot])
    }

    private func leave(_ client: SimulatedWatchClient) {
        client.begin(nil, at: nil)
        if settings.bug == .resumeWatchLate { for watcher in client.watchers { watcher.nextRevision += 1 } }
    }

    /// Disconnects the watch clients of a stopped member. Responses that they have not read are lost.
    func loseWatchClients(of member: SimulatedMember) {
        for client in watchClients where client.memberSlot == member.slot {
            leave(client)
            wait(client, upTo: 800)
        }
    }

    // MARK: Reading

    func watchClient(_ call: CallID, at member: SimulatedMember) -> SimulatedWatchClient? {
        watchClients.first { $0.call == call && $0.memberSlot == member.slot }
    }

    func receive(_ part: MessagePart, _ client: SimulatedWatchClient) throws(Violation) {
        guard part.offset == client.parts.count else { throw Violation(checker: "watch", text: "a part of a message is out of place") }
        world.counts.watchPieces += 1
        client.parts += part.bytes.array
        if part.isLast { try receive(Bytes(exchange(&client.parts, with: [])), client) }
    }

    func receive(_ message: Bytes, _ client: SimulatedWatchClient) throws(Violation) {
        guard client.parts.isEmpty else { throw Violation(checker: "watch", text: "a message comes between two parts of another") }
        let isReportDue = client.receivedBytes % Self.bytesPerReport + message.count >= Self.bytesPerReport
        client.receivedBytes += message.count
        if isReportDue, !client.isStalled, let call = client.call, let slot = client.memberSlot {
            members[slot].post(.bytesRead(call, total: client.receivedBytes))
            world.scheduleIteration(members[slot])
        }
        try clients.observeAccess(message, client)
        if client.isStalled { client.unread.append(message) } else { try read(message, client) }
    }

    /// Called when the member has ended the stream.
    func streamEnded(_ client: SimulatedWatchClient, _ error: EtcdError?) throws(Violation) {
        client.isStreamEnded = true
        if client.isStalled { return }
        record("watch client \(client.number) is sent away: \(error?.message ?? "")")
        leave(client)
    }

    private func resumeReading(_ client: SimulatedWatchClient) throws(Violation) {
        let (call, messages) = (client.call, client.unread)
        client.unread = []
        for message in messages where client.call == call { try read(message, client) }
        if client.isStreamEnded { leave(client) }
    }

    private func read(_ message: Bytes, _ client: SimulatedWatchClient) throws(Violation) {
        let response: WatchResponse
        do throws(WireError) {
            response = try WatchResponse(decoding: message)
        } catch {
            throw Violation(checker: "watch", text: "an answer that cannot be read: \(error)")
        }
        if settings.bug == .forgetReplacedStore, let slot = client.memberSlot,
            let first = try decoded(response.events).first, first.revision <= members[slot].replacedAt
        {
            return
        }
        try handle(response, client)
    }

    private func handle(_ response: WatchResponse, _ client: SimulatedWatchClient) throws(Violation) {
        let revision = response.header?.revision ?? 0
        if response.watchID == -1, !response.created {
            // A progress notification for the whole stream: all its watchers have received everything through this revision.
            for watcher in client.watchers where watcher.isCreated { try notify(watcher, [], through: revision) }
            return
        }
        if response.created, response.canceled, judge.checkers.access.isSimulated {
            clients.watchRefused(client, response.cancelReason)
            return leave(client)
        }
        guard let watcher = client.watchers.first(where: { $0.id == response.watchID }) else {
            throw Violation(checker: "watch", text: "an answer for watch \(response.watchID), which nobody began")
        }
        if response.created {
            if response.canceled {
                throw Violation(checker: "watch", text: "a watch is refused: \(response.cancelReason)")
            }
            watcher.isCreated = true
            return
        }
        guard watcher.isCreated else {
            throw Violation(
                checker: "watch",
                text: "watcher \(watcher.number) is told something before its watch stands"
            )
        }
        if response.canceled {
            if response.compactRevision > 0 {
                record("watcher \(watcher.number) finds \(watcher.nextRevision) compacted")
                try judge.checkers.watches.skipped(watcher.number, to: response.compactRevision)
                watcher.nextRevision = response.compactRevision
            }
            return create(watcher, client)
        }
        if response.events.isEmpty { return try notify(watcher, [], through: revision) }
        let events = try decoded(response.events)
        guard let last = events.last?.revision, last <= revision else {
            throw Violation(
                checker: "watch",
                text: "watcher \(watcher.number) is told events beyond the header's \(revision)"
            )
        }
        try notify(watcher, events, through: last)
    }

    private func notify(_ watcher: SimulatedWatcher, _ events: [WatchCompleteness.ObservedEvent], through: Int64) throws(Violation) {
        var events = events
        if settings.bug == .missWatchEvent, watcher.number == 0, !events.isEmpty { events.removeFirst() }
        if settings.bug == .reorderWatchEvents { events.reverse() }
        world.counts.watchEvents += events.count
        if events.isEmpty { world.counts.watchProgress += 1 }
        record("watcher \(watcher.number) told \(events.count) through \(through)")
        try judge.checkers.watches.notified(watcher.number, events, through: through)
        watcher.nextRevision = max(watcher.nextRevision, through + 1)
    }

    private func decoded(_ encoded: [Bytes]) throws(Violation) -> [WatchCompleteness.ObservedEvent] {
        do throws(WireError) {
            var result: [WatchCompleteness.ObservedEvent] = []
            for bytes in encoded {
                let event = try EtcdMessages.Event(decoding: bytes)
                guard let pair = event.kv else { continue }
                result.append(
                    WatchCompleteness.ObservedEvent(
                        key: pair.key,
                        value: event.type == .delete ? nil : pair.value,
                        previous: event.prevKV?.value,
                        revision: pair.modRevision
                    )
                )
            }
            return result
        } catch {
            throw Violation(checker: "watch", text: "events that cannot be read: \(error)")
        }
    }

    /// A planted bug: reports progress while the store is ahead of the events that watchers have received.
    func reportProgressEarly(_ member: SimulatedMember) throws(Violation) {
        let notice = WatchResponse(header: ResponseHeader(revision: member.state?.view.latestRevision ?? 0), watchID: -1)
        for client in watchClients where client.memberSlot == member.slot && !client.isStalled { try handle(notice, client) }
    }
}
