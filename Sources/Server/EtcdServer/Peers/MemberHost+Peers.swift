// The connections to the other members: their messages and events, and changes of the membership.

import Dispatch
import EtcdAdmission
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdStateMachine
import FoundationEssentials
import NIOCore
import NIOPosix

/// The parts of the server that communicate with other members.
final class PeerComponents {
    let history: HistoryKeeper
    let transport: PeerTransport
    let inbox: PeerInbox
    let routes: PeerRoutes
    let forwarder: LeaderConnection
    let versions: VersionMonitor
    let corruption: CorruptionMonitor
    var heartbeats = HeartbeatMonitor()
    let pool: NIOThreadPool
    /// See `MemberStart.toldMembers`.
    let remotes: [ClusterMember]

    init(_ host: MemberHost, _ transport: PeerTransport, _ inbox: PeerInbox, _ pool: NIOThreadPool, remotes: [ClusterMember]) {
        (self.transport, self.inbox, self.pool, self.remotes) = (transport, inbox, pool, remotes)
        history = HistoryKeeper(host, pool)
        routes = PeerRoutes(host)
        forwarder = LeaderConnection(host)
        versions = VersionMonitor(host)
        corruption = CorruptionMonitor(host)
    }
}

extension Effects {
    fileprivate var concernPeers: Bool {
        !messages.isEmpty || !forwardedRequests.isEmpty || !forwardedResponses.isEmpty || !snapshots.isEmpty || !queries.isEmpty
    }
}

extension MemberHost {
    var transport: PeerTransport? { peerComponents?.transport }
    var requestTimeout: TimeAmount { TimeAmount(configuration.raft.requestTimeout) }

    /// - Parameters:
    ///   - address: the local address of outgoing connections; nil lets the system choose one.
    ///   - remotes: the members of the cluster that this one joins.
    func makePeers(tls: PeerTLS?, from address: SocketAddress?, remotes: [ClusterMember]) -> PeerComponents {
        let pool = NIOThreadPool(numberOfThreads: 1)
        pool.start()
        let inbox = PeerInbox(self, pool: pool)
        var settings = PeerTransportSettings(
            localID: memberID, clusterID: clusterID, peerURLs: configuration.listen.advertisePeerURLs.map(\.description))
        settings.readTimeout = TimeAmount(configuration.raft.peerReadTimeout)
        settings.writeTimeout = TimeAmount(configuration.raft.peerWriteTimeout)
        settings.dialTimeout = .seconds(1) + .milliseconds(Int64(configuration.raft.electionMilliseconds))
        settings.localAddress = address
        settings.queueBytesMax = configuration.requests.pools.peerQueue
        settings.origin = state.identity.origin
        settings.role = state.settings.role.text
        let transport = PeerTransport(settings, eventLoop: eventLoop, tls: tls, delegate: inbox)
        return PeerComponents(self, transport, inbox, pool, remotes: remotes)
    }

    /// Connects to the members that the log and the database name. Called before the first iteration.
    func connectToPeers() {
        // Members of a cluster that this one joins send messages at once, long before the log or a snapshot names them.
        for member in peerComponents?.remotes ?? [] where member.id != memberID && membership.members.isEmpty {
            transport?.addPeer(member.id, urls: member.peerURLs)
        }
        addMembersAsPeers()
    }

    private func addMembersAsPeers() {
        for member in membership.members where member.id != memberID {
            transport?.addPeer(member.id, urls: member.peerURLs)
        }
    }

    // MARK: Incoming events and outgoing messages

    /// Collects what has arrived from other members since the last iteration.
    func takePeerEvents() {
        guard let newEvents = peerComponents?.inbox.takeEvents() else { return }
        if case let roles = takeNewRoles(), !roles.isEmpty { iterations.add(.roles(roles)) }
        if !newEvents.messages.isEmpty { iterations.add(.messages(newEvents.messages)) }
        for id in newEvents.unreachable { iterations.add(.unreachable(id)) }
        for id in newEvents.refusing { iterations.add(.connectionRefused(id)) }
        for (id, succeeded) in newEvents.snapshots { iterations.add(.snapshotReported(id, succeeded: succeeded)) }
    }

    func takeNewRoles() -> [MemberID: MemberRole] { transport?.takeNewRoles().mapValues(MemberRole.init(text:)) ?? [:] }

    /// The other members that can be reached, and since when.
    var connections: [MemberID: Instant] {
        guard let transport else { return [:] }
        return Dictionary(uniqueKeysWithValues: transport.peerIDs.compactMap { id in transport.activeSince(id).map { (id, $0) } })
    }

    func passToPeers(_ out: Effects) {
        guard out.concernPeers, let peers = peerComponents else { return }
        if !out.messages.isEmpty {
            if raftStatus.role == .leader { recordHeartbeats(out.messages) }
            peers.transport.send(out.messages)
        }
        for (token, request) in out.forwardedRequests { peers.forwarder.run(token, request) }
        for (token, response) in out.forwardedResponses { peers.routes.finish(token, response) }
        for query in out.queries { send(query, peers) }
        for snapshot in out.snapshots {
            peers.transport.sendSnapshot(
                snapshot.message, PinnedSnapshot(snapshot.database, pool: peers.pool, eventLoop: eventLoop))
        }
    }

    private func recordHeartbeats(_ messages: [Message]) {
        var now: Instant?
        for message in messages where message.type == .heartbeat {
            let interval = Duration.milliseconds(Int64(configuration.raft.heartbeatMilliseconds))
            let time = now ?? Self.now()
            now = time
            if let excess = peerComponents?.heartbeats.sent(to: message.to, at: time, interval: interval) {
                metrics.lateHeartbeats += 1
                log.writeLateHeartbeat(to: message.to, by: excess)
            }
        }
    }

    // MARK: Membership

    /// Disconnects a removed member only after a second, so that it still gets the leader's last messages, among them the
    /// commit of its removal.
    func forget(_ id: MemberID) {
        transport?.retirePeer(id)
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleTask(in: .seconds(1)) {
            guard !bound.value.lifecycle.isStopping, bound.value.membership.member(id) == nil else { return }
            bound.value.transport?.removePeer(id)
        }
    }

    /// For a member whose leader counts on entries that it has lost. A new leader asks each member anew what it has.
    var remedyOfLostEntries: String? {
        let members: [ClusterMember] = membership.members.isEmpty ? peerComponents?.remotes ?? [] : membership.members
        guard let leader = members.first(where: { $0.id == raftStatus.lead }) else { return nil }
        let problem: String = "The leader counts on entries that this member has lost. Keep this member's data."
        guard let successor = members.first(where: { !$0.isLearner && $0.id != leader.id && $0.id != memberID }),
            let url = leader.clientURLs.first
        else { return "\(problem) Restart the leader \(leader.name), and then start this member again" }
        return "\(problem) Run `ETCDCTL_ENDPOINTS=\(url.shellWord) etcdctl move-leader \(hexadecimal(successor.id))`, "
            + "and then start this member again"
    }

    func reconnect(to id: MemberID) {
        guard let other = membership.member(id) else { return }
        transport?.removePeer(id)
        transport?.addPeer(id, urls: other.peerURLs)
    }

    /// Called when a snapshot has replaced the state, which may name other members.
    func membershipReplaced() {
        transport?.removeAllPeers()
        addMembersAsPeers()
    }

    // MARK: The first election

    func begin(peerAddresses: [String]) {
        log.announce(peerAddresses: peerAddresses)
        // The first iteration applies the configuration. A single voter can then campaign at once, because it needs no other votes.
        iterate()
        if membership.voters.map(\.id) == [memberID] { iterate(.campaign) }
        advanceTicks()
        defragmentAtStart()
    }

    /// Advances the election clock by one tick less than the election timeout, so that the first election comes early: at once
    /// in a cluster of one, otherwise when more than one other member is connected and none leads.
    private func advanceTicks() {
        let raft = configuration.raft
        let members = membership.members.count
        if members == 1 {
            log.writeTicksAdvanced(activeMembers: nil)
            return iterate(.electionTicks(raft.electionTicks - 1))
        }
        log.writeTickAdvanceBegins()
        guard raft.initialElectionTickAdvance else { return }
        let deadline = NIODeadline.now() + .seconds(5)
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleRepeatedTask(initialDelay: .milliseconds(50), delay: .milliseconds(50)) { task in
            let member = bound.value
            let active = member.transport?.activePeers ?? 0
            // The ticks could make a follower give up the leader that it has just found.
            if active > 1, member.raftStatus.lead == 0 {
                member.log.writeTicksAdvanced(activeMembers: active)
                member.iterate(.electionTicks(raft.electionTicks - 1))
            }
            if active > 1 || member.lifecycle.isStopping || NIODeadline.now() >= deadline { task.cancel() }
        }
    }
}
