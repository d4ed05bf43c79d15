// The member's connections to the other members, for sending and receiving Raft messages.
//
// Each pair of members has four streams, two in each direction. The receiver of a stream requests it from the sender. Append
// messages have a stream of their own, with a shorter encoding. While there is no stream, each message is sent in a POST request.
// Snapshots are always sent in POST requests, over separate connections. The transport never repeats a message: it reports losses
// to Raft, which sends again what is missing.
//
// The transport and everything that belongs to it run on the member's event loop, so nothing here needs a lock. The formats are
// those of etcd's peer protocol ("rafthttp").

package import EtcdBase
package import EtcdHTTPClient
package import EtcdRaftMessages
package import NIOCore
import NIOHTTP1
import NIOPosix

package final class PeerTransport {
    package private(set) var settings: PeerTransportSettings
    package let eventLoop: any EventLoop
    /// For the member's own requests to other members. It uses the transport's TLS.
    package let client: PeerHTTPClient
    private let tls: PeerTLS?
    /// For the questions that come every few seconds. With a handshake of TLS each, they would be most of the work of an idle member.
    package let poller: PeerHTTPClient
    let dialOptions: DialOptions
    /// Nil after `stop`.
    private(set) var delegate: (any PeerTransportDelegate)?
    private var peers: [MemberID: Peer] = [:]
    private var remotes: [MemberID: Peer] = [:]
    private var connections: [ObjectIdentifier: PeerHTTPHandler] = [:]
    /// The bytes of request bodies that have not arrived completely, on all connections.
    private(set) var unfinishedBytes = 0
    var unfinishedBytesMax = PeerLimit.unfinishedBodies
    /// The snapshots that are being received and may continue over another connection, by the identifier that the sender chose.
    var snapshotTransfers: [String: SnapshotRequestHandler] = [:]
    private var isStopped = false
    /// The traffic with each member. Counters of removed members are kept. All unknown senders are counted under the identifier 0.
    package internal(set) var counters: [MemberID: PeerCounters] = [:]
    var newRoles: [MemberID: String] = [:]
    /// Whether the streams of appends are not read for a while. Heartbeats and votes have other streams.
    package var holdsAppends: Bool = false {
        didSet { if holdsAppends != oldValue { for peer in peers.values { peer.holdAppends(holdsAppends) } } }
    }

    /// - Parameters:
    ///   - eventLoop: the member's event loop. All methods must be called on it.
    ///   - delegate: referenced strongly until `stop` is called. Without this call, the transport is never freed.
    package init(
        _ settings: PeerTransportSettings, eventLoop: any EventLoop, tls: PeerTLS? = nil, delegate: any PeerTransportDelegate
    ) {
        self.settings = settings
        self.eventLoop = eventLoop
        self.tls = tls
        self.delegate = delegate
        // As in etcd. So a leader soon finds out that a member has restarted while it received a snapshot.
        let keepAlive = KeepAlive(time: .seconds(30))
        dialOptions = DialOptions(
            timeout: settings.dialTimeout, tls: tls, keepAlive: keepAlive, localAddress: settings.localAddress)
        client = PeerHTTPClient(eventLoop: eventLoop, dialOptions: dialOptions)
        poller = PeerHTTPClient(eventLoop: eventLoop, dialOptions: dialOptions, keepsConnections: true)
    }

    /// Ends all connections. The listening sockets belong to the caller and stay open.
    package func stop() {
        guard !isStopped else { return }
        isStopped = true
        for (_, peer) in sorted(remotes) + sorted(peers) { peer.stop() }
        peers.removeAll()
        remotes.removeAll()
        client.stop()
        poller.stop()
        for transfer in Array(snapshotTransfers.values) { transfer.abandon() }
        for handler in Array(connections.values) { handler.close() }
        delegate = nil
    }

    private func sorted(_ members: [MemberID: Peer]) -> [(key: MemberID, value: Peer)] {
        members.sorted { $0.key < $1.key }
    }

    // MARK: Members

    /// Begins to communicate with a member. Does nothing if the member is already a peer.
    package func addPeer(_ id: MemberID, urls: [String]) {
        guard !isStopped, peers[id] == nil, id != settings.localID, let parsed = parse(urls, id) else { return }
        remotes.removeValue(forKey: id)?.stop()
        let peer = Peer(id, parsed, isRemote: false, self)
        peers[id] = peer
        peer.start()
        log(PeerLogLine(.info, "added remote peer", memberFields(id, urls)))
    }

    /// Adds a member that is missing in this member's list, so that responses can be sent to it.
    package func addRemote(_ id: MemberID, urls: [String]) {
        guard !isStopped, id != 0, id != settings.localID, peers[id] == nil, remotes[id] == nil,
            remotes.count < PeerLimit.remotes, let parsed = parse(urls, id)
        else { return }
        let remote = Peer(id, parsed, isRemote: true, self)
        remotes[id] = remote
        remote.start()
        log(PeerLogLine(.info, "added new remote peer", memberFields(id, urls)))
    }

    /// Opens no further connections to a member that was removed. Its streams stay until `removePeer`.
    package func retirePeer(_ id: MemberID) { peers[id]?.retire() }

    package func removePeer(_ id: MemberID) {
        guard let peer = peers.removeValue(forKey: id) else {
            return log(
                PeerLogLine(
                    .warning, "skipped removing already removed peer",
                    ["local-member-id": .id(settings.localID), "removed-remote-peer-id": .id(id)]))
        }
        peer.stop()
        log(
            PeerLogLine(
                .info, "removed remote peer", ["local-member-id": .id(settings.localID), "removed-remote-peer-id": .id(id)]))
    }

    package func removeAllPeers() {
        for id in peers.keys.sorted() { removePeer(id) }
    }

    package func updatePeer(_ id: MemberID, urls: [String]) {
        guard let peer = peers[id], let parsed = parse(urls, id) else { return }
        peer.update(parsed)
        log(
            PeerLogLine(
                .info, "updated remote peer",
                [
                    "local-member-id": .id(settings.localID), "updated-remote-peer-id": .id(id),
                    "updated-remote-peer-urls": .texts(urls),
                ]))
    }

    private func memberFields(_ id: MemberID, _ urls: [String]) -> KeyValuePairs<String, PeerLogLine.Value> {
        ["local-member-id": .id(settings.localID), "remote-peer-id": .id(id), "remote-peer-urls": .texts(urls)]
    }

    /// Returns nil and logs a warning if a URL is invalid. This is not an error of this member, because other members choose their
    /// URLs.
    private func parse(_ urls: [String], _ id: MemberID) -> [PeerURL]? {
        let parsed = urls.compactMap { PeerURL($0) }.sorted { $0.description < $1.description }
        if !parsed.isEmpty && parsed.count == urls.count { return parsed }
        log(PeerLogLine(.warning, "failed to parse peer URLs", memberFields(id, urls)))
        return nil
    }

    // MARK: Sending

    /// Sends Raft's messages. Call it once for all messages of an iteration. Snapshots go through `sendSnapshot` instead. The
    /// delegate is notified of each message that cannot be sent, either during this call or later.
    package func send(_ messages: [Message]) {
        for message in messages where message.to != 0 {
            if let peer = peers[message.to] {
                if message.type == .append { peer.counters.appendsSent += 1 }
                peer.send(message)
            } else if let remote = remotes[message.to] {
                remote.send(message)
            } else {
                log(
                    PeerLogLine(
                        .debug, "ignored message send request; unknown remote peer target",
                        ["type": .text(message.type.description), "unknown-target-peer-id": .id(message.to)]))
            }
        }
        for (_, peer) in peers { peer.flush() }
    }

    /// Sends a snapshot with its database. The delegate's `reportSnapshot` receives the outcome.
    package func sendSnapshot(_ message: Message, _ source: any SnapshotSource) {
        precondition(message.type == .snapshot)
        guard let peer = peers[message.to] else {
            source.close()
            delegate?.reportSnapshot(message.to, succeeded: false)
            return
        }
        peer.send(message, source)
    }

    // MARK: State of the peers

    /// The time since which messages get through to the peer; nil if none do.
    package func activeSince(_ id: MemberID) -> Instant? {
        (peers[id]?.status.activeSince).map { Instant(nanoseconds: $0.uptimeNanoseconds) }
    }

    package var dialErrors: [MemberID: String] { peers.compactMapValues(\.dialError) }

    package var activePeers: Int { peers.values.count { $0.status.isActive } }
    package var peerIDs: [MemberID] { peers.keys.sorted() }
    /// The peers that supported checkpoints of leases when this member last connected to them.
    package var peersSupportingCheckpoints: Set<MemberID> { Set(peers.keys.filter { peers[$0]?.supportsCheckpoints == true }) }
    /// The roles that peers have named in accepting a stream since the last call; empty for those that named none.
    package func takeNewRoles() -> [MemberID: String] { exchange(&newRoles, with: [:]) }

    /// Drops all messages to the member and from its streams until `resume`. For tests.
    package func pause(_ id: MemberID) { peers[id]?.pause() }
    package func resume(_ id: MemberID) { peers[id]?.resume() }

    func log(_ line: PeerLogLine) { delegate?.log(line) }

    /// A peer, or something on the way to it, reports that this member was removed.
    func localMemberWasRemoved() { delegate?.localMemberWasRemoved() }

    /// Counts for new connections.
    package func take(_ origin: ClusterOrigin) { settings.origin = origin }

    // MARK: Incoming connections

    /// Sets up a connection to the peer port, in its channel initializer, on the transport's event loop.
    package func initialize(_ channel: any Channel) throws {
        if isStopped { throw ChannelError.ioOnClosedChannel }
        let pipeline = channel.pipeline.syncOperations
        try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
        try pipeline.addHandler(PeerHTTPHandler(self))
    }

    /// Sets up a connection to the peer port with TLS, for listeners with an https URL.
    package func initializeSecure(_ channel: any Channel) throws {
        guard let tls else { throw PeerRequestError("no TLS is set up") }
        try tls.server(channel)
        try initialize(channel)
    }

    func opened(_ handler: PeerHTTPHandler) { connections[ObjectIdentifier(handler)] = handler }
    func closed(_ handler: PeerHTTPHandler) { connections[ObjectIdentifier(handler)] = nil }

    /// Counts the bytes of unfinished request bodies. Beyond the limit, the largest body is refused. Members send small requests,
    /// so the largest one most likely comes from somebody else.
    func recordUnfinished(_ change: Int) {
        unfinishedBytes += change
        while unfinishedBytes > unfinishedBytesMax, let largest = connections.values.max(by: { $0.keptBytes < $1.keptBytes }),
            largest.keptBytes > 0
        {
            largest.refuseUnfinished()
        }
    }

    func peer(_ id: MemberID) -> Peer? { peers[id] }

    /// The identifier under which messages from `id` are counted. All unknown senders share one, because they could otherwise fill
    /// the table.
    func counterID(of id: MemberID) -> MemberID { peers[id] != nil || remotes[id] != nil ? id : 0 }
}
