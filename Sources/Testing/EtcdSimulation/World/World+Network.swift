// Messages and snapshots between members, sent as bytes over connections that can break.

import EtcdBBolt
import EtcdBase
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk

extension World {
    /// The maximal duration of a snapshot transfer. It is shorter than the time in which the healed cluster has to catch up.
    /// Otherwise a run could fail only because a snapshot was slow.
    private static let snapshotDelayMax = VirtualTime.milliseconds(1500)

    private func member(_ id: MemberID) -> SimulatedMember? { members.first { $0.id == id && !$0.isRemoved } }

    func send(_ message: Message, from source: SimulatedMember) {
        var message = message
        if settings.bug == .acknowledgeWithReceipts, message.isReceipt { message.type = .appendResponse }
        if message.isVitals, !source.announcesProtocol { return }
        judge.checkers.durability.sent(message)
        if settings.joining != nil { overhear(message, from: source) }
        guard let target = member(message.to), target.slot != source.slot else { return }
        let isForAppends = message.type == .append
        if isForAppends {
            target.sickness.appends += 1
            target.sickness.entries += message.entries.count
        }
        let id = LinkID(source: source.slot, target: target.slot, isForAppends: isForAppends)
        var link = network.links[id] ?? Link(source: source.id, target: target.id)
        if !target.isRunning || network.isCut(source.slot, target.slot) || !areConnected(source, target)
            || network.roll(network.resetChance)
        {
            link.reset()
            network.links[id] = link
            // Raft gets this event in the member's next iteration. The event alone does not schedule an iteration.
            source.post(.unreachable(target.id))
            return
        }
        let copies = message.type != .propose && network.roll(network.duplicateChance) ? 2 : 1
        for _ in 0..<copies {
            link.encode(message, asAppend: isForAppends)
            let isInstant: Bool = settings.bug == .ignoreDistances && message.isVitals
            let distance: VirtualTime = isInstant ? 0 : source.sickness.distance + target.sickness.distance
            let arrival = max(
                now + network.delay() + distance, link.lastArrival + 1, network.clogEnd(source.slot, target.slot))
            link.lastArrival = arrival
            scheduler.schedule(.deliver(id, epoch: link.epoch), at: arrival)
        }
        network.links[id] = link
    }

    func deliver(_ id: LinkID, _ epoch: Int) throws(Violation) {
        guard var link = network.links[id], link.epoch == epoch else { return }
        let target = members[id.target]
        // A paused member does not read; the bytes wait in order.
        if target.pausedUntil > now {
            return scheduler.schedule(.deliver(id, epoch: epoch), at: target.pausedUntil)
        }
        guard target.isRunning, !network.isCut(id.source, id.target) else {
            link.reset()
            network.links[id] = link
            return
        }
        let messages: [Message]
        do throws(PeerStreamError) {
            messages = try link.decodeNext(asAppend: id.isForAppends)
        } catch {
            throw Violation(checker: "peer streams", text: "from \(id.source) to \(id.target): \(error)")
        }
        network.links[id] = link
        if settings.joining?.hasSeveralClusters == true {
            try judge.checkEqualData(members[id.source], target)
            target.post(.roles([members[id.source].id: scripts.announcedRole(of: members[id.source])]))
        }
        try judge.checkUnderstands(target, messages)
        var received: [Message] = []
        for message in messages {
            let numbers = (
                UInt64(id.source), UInt64(id.target), UInt64(message.type.rawValue), message.term,
                message.index &* 31 &+ message.commit &* 7 &+ UInt64(message.entries.count)
            )
            trace.record(now, numbers) {
                "\(members[id.source].name)→\(target.name) \(message.type) term \(message.term) index \(message.index)"
            }
            if settings.hasRivalCandidates, message.type == .preVote, id.target == id.source + 1 { target.post(.campaign) }
            received.append(damaged(message, for: target))
        }
        target.post(.messages(received))
        scheduleIteration(target)
    }

    private func damaged(_ message: Message, for target: SimulatedMember) -> Message {
        var message = message
        switch settings.bug {
        case .countRefusedVote where message.type == .voteResponse || message.type == .preVoteResponse: message.reject = false
        case .forwardBoundProposals where message.type == .propose:
            for position in message.entries.indices { message.entries[position].term = 0 }
        case .grantPreVotesBesideLeader where message.type == .preVote: message.context = "CampaignTransfer"
        case .loseEntry where message.type == .append && target.slot == 1 && !message.entries.isEmpty && network.roll(0.05):
            message.entries[0].data = Bytes()
        default: break
        }
        return message
    }

    // MARK: Refusals

    /// Ends the streams that `member` has requested from `other`, and refuses its next connection.
    func refuse(_ member: SimulatedMember, at other: SimulatedMember) {
        guard member.isRunning, other.isRunning, member.connections[other.id] != nil else { return }
        for isForAppends in [false, true] {
            network.links[LinkID(source: other.slot, target: member.slot, isForAppends: isForAppends)]?.reset()
        }
        // The reset travels once, and the new connection there and back.
        let delay: VirtualTime = network.delay() + network.delay() + network.delay()
        scheduler.schedule(.refused(slot: member.slot, incarnation: member.incarnation, by: other.slot), after: delay)
    }

    /// A firewall between two members begins to reset and refuse connections. If it stops only those of `member`, messages still
    /// travel both ways over the connections of `other`.
    func reject(_ member: SimulatedMember, at other: SimulatedMember, _ firewall: Firewall) {
        counts.firewalls += 1
        record("a firewall rejects \(member.name) at \(other.name): \(firewall)")
        refuse(member, at: other)
        if firewall != .connectionsOfOne { network.cut(other.slot, member.slot) }
        guard firewall == .everything else { return }
        refuse(other, at: member)
        network.cut(member.slot, other.slot)
    }

    // MARK: Snapshots

    func post(_ snapshot: OutgoingSnapshot, from source: SimulatedMember) {
        counts.snapshotsSent += 1
        if source.harm.isUnproven, RepairCopy(snapshot.message) == nil {
            return report(source, snapshot.message.to, success: false)
        }
        guard let target = member(snapshot.message.to), target.isRunning, !network.isCut(source.slot, target.slot) else {
            return report(source, snapshot.message.to, success: false)
        }
        let database = snapshot.database
        let bytes = Bytes(database.read(from: 0, count: Int(database.sizeBytes)))
        let post = SnapshotPost(
            source: source.slot, sourceIncarnation: source.incarnation, target: target.slot, message: snapshot.message.encoded(),
            database: bytes, isDuplicate: false, isUnproven: source.harm.isUnproven)
        record("\(source.name)→\(target.name) snapshot at \(snapshot.message.snapshot?.metadata.index ?? 0), \(bytes.count) bytes")
        scheduler.schedule(.snapshotArrives(network.add(post)), after: min(network.delay() * 20, Self.snapshotDelayMax))
        if network.roll(0.1) {
            var copy = post
            copy.isDuplicate = true
            scheduler.schedule(.snapshotArrives(network.add(copy)), after: min(network.delay() * 50, Self.snapshotDelayMax))
        }
    }

    private func report(_ source: SimulatedMember, _ target: MemberID, success: Bool) {
        let event = Event.snapshotReported(slot: source.slot, incarnation: source.incarnation, target: target, success: success)
        scheduler.schedule(event, after: network.delay())
    }

    func snapshotArrives(_ number: Int) {
        guard let post = network.posts.removeValue(forKey: number) else { return }
        let (source, target) = (members[post.source], members[post.target])
        guard let message = try? Message(decoding: post.message) else { return }
        func report(_ success: Bool) {
            if !post.isDuplicate, source.incarnation == post.sourceIncarnation { self.report(source, message.to, success: success) }
        }
        guard target.isRunning, target.pausedUntil <= now, !network.isCut(post.source, post.target), !network.roll(0.1) else {
            return report(false)
        }
        guard target.id == message.to, areOfOneCluster(source, target), knowsAddress(source, of: target) else { return report(false) }
        do throws(FileError) {
            try receive(post.database, message, on: target, number: UInt64(number))
        } catch {
            report(false)
            record("\(target.name) cannot keep a snapshot: \(error)")
            if target.disk.powerIsOff { crash(target, "\(error)") }
            return
        }
        report(true)
        if post.isUnproven { target.harm.awaitsUnprovenCopy = true }
        target.post(.messages([message]))
        scheduleIteration(target)
    }

    private func receive(
        _ database: Bytes, _ message: Message, on target: SimulatedMember, number: UInt64
    ) throws(FileError) {
        var receiver = try SnapshotReceiver(target.disk, directory: "d/member/snap", for: message, number: number)
        try receiver.append(database)
        try receiver.finish()
    }

    func cutOff(_ member: SimulatedMember) {
        record("\(member.name) is cut off")
        for other in members where other !== member {
            network.cut(member.slot, other.slot)
            network.cut(other.slot, member.slot)
        }
    }

    /// Whether the peer transport lets the two exchange Raft messages.
    func areOfOneCluster(_ one: SimulatedMember, _ other: SimulatedMember) -> Bool {
        guard let first = one.state?.identity, let second = other.state?.identity else { return true }
        return settings.bug == .ignoreOrigins ? first.id == second.id : first.fits(second)
    }

    /// Whether `one` calls `other` at the address where that runs. A member that joins has the addresses from its voter.
    func knowsAddress(_ one: SimulatedMember, of other: SimulatedMember) -> Bool {
        guard settings.joining == .mistakes || settings.joining == .script(.misledSource) else { return true }
        return one.state?.membership.member(other.id)?.peerURLs.contains(other.peerURL) ?? true
    }

    /// A message takes the stream that its target has opened, or a request of its sender.
    func areConnected(_ one: SimulatedMember, _ other: SimulatedMember) -> Bool {
        areOfOneCluster(one, other) && (knowsAddress(one, of: other) || knowsAddress(other, of: one))
    }

    /// Whether a peer, or something on the way to it, answers the member with 403 or 410.
    func isRefusedAsRemoved(_ member: SimulatedMember) -> Bool {
        // Without `auto`, that ends a member, as it ends one of Go etcd.
        if now < joining.wrongStatusesEnd, joinSettings(member).isAutomatic { return true }
        return members.contains { other in
            !network.isCut(other.slot, member.slot) && areOfOneCluster(other, member)
                && other.state?.membership.removed.contains(member.id) == true
        }
    }
}
