// Another member, as seen from this one: its addresses, its state, and the connections to it.
//
// A *remote* is a member that is missing in this member's list, because this member still has to catch up with the log. A remote
// has no streams: each message to it is sent in a POST request.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOHTTP1

final class Peer {
    let id: MemberID
    let isRemote: Bool
    let transport: PeerTransport
    var picker: URLPicker
    var counters: PeerCounters {
        get { transport.counters[id, default: PeerCounters()] }
        _modify { yield &transport.counters[id, default: PeerCounters()] }
    }
    private(set) var status = PeerStatus()
    /// Whether the peer supported checkpoints of leases when it last accepted a request for a stream. False before that.
    var supportsCheckpoints = false
    /// Whether its last request has named its role.
    var namesRoleInRequests: Bool = false
    /// Why the last request for a stream has failed; nil if it has not.
    var dialError: String?
    private(set) var isPaused = false
    /// Whether the member is removed, so that only its open streams are used. Another one may have its address by now.
    private(set) var isRetired: Bool = false
    private var writers: [StreamWriter] = []
    private var readers: [StreamReader] = []
    private var pipeline: Pipeline?
    private var prober: Prober?
    private var snapshots: [ObjectIdentifier: SnapshotSender] = [:]
    private var isStopped = false
    /// Whether a stream from the peer has begun since the last report of a refusal.
    private var hasStreamed: Bool = false

    init(_ id: MemberID, _ urls: [PeerURL], isRemote: Bool, _ transport: PeerTransport) {
        self.id = id
        self.isRemote = isRemote
        self.transport = transport
        picker = URLPicker(urls)
    }

    var settings: PeerTransportSettings { transport.settings }
    var loop: any EventLoop { transport.eventLoop }

    func start() {
        let pipeline = Pipeline(self)
        self.pipeline = pipeline
        pipeline.start()
        guard !isRemote else { return }
        log(.info, "starting remote peer")
        writers = [StreamWriter(.append, self), StreamWriter(.message, self)]
        for writer in writers {
            log(.info, "started stream writer with remote peer", ["stream-writer-type": .text(writer.kind.description)])
        }
        readers = [StreamReader(.append, self), StreamReader(.message, self)]
        for reader in readers { reader.start() }
        prober = Prober(self)
        prober?.start()
        log(.info, "started remote peer")
    }

    func stop() {
        guard !isStopped else { return }
        isStopped = true
        if !isRemote { log(.info, "stopping remote peer") }
        for writer in writers where writer.close() {
            log(.warning, "closed TCP streaming connection with remote peer", ["stream-writer-type": .text(writer.kind.description)])
        }
        pipeline?.stop()
        for reader in readers { reader.stop() }
        prober?.stop()
        for sender in snapshots.values { sender.stop() }
        // Releases the writers, readers, the prober and the pipeline. They refer back to the peer, and would otherwise keep it in
        // memory.
        writers = []
        readers = []
        prober = nil
        pipeline = nil
        _ = status.deactivate()
        if !isRemote { log(.info, "stopped remote peer") }
    }

    func retire() {
        isRetired = true
        pipeline?.stop()
        prober?.stop()
    }

    func update(_ urls: [PeerURL]) {
        picker.update(urls)
        prober?.restart()
    }

    // MARK: Sending

    /// Sends the message in a POST request, or adds it to a stream, which `flush` writes.
    func send(_ message: Message) {
        guard !isPaused, !isStopped else { return }
        // Their arrival proves that the peer can dial this member, so they are never posted.
        if message.isVitals, !writers.contains(where: { $0.carries(message) }) { return }
        let (isQueued, route) = enqueue(message)
        guard !isQueued, !isRetired else { return }
        log(
            .warning, "dropped internal Raft message since sending buffer is full",
            [
                "message-type": .text(message.type.description), "from": .id(message.from), "remote-peer-name": .text(route),
                "remote-peer-active": .bool(status.isActive),
            ])
        counters.sentFailures += 1
        reportUnreachable()
        if message.type == .snapshot { transport.delegate?.reportSnapshot(id, succeeded: false) }
    }

    private func enqueue(_ message: Message) -> (isQueued: Bool, route: String) {
        if message.type != .snapshot {
            for writer in writers where writer.carries(message) {
                return (writer.enqueue(message), writer.kind == .append ? "streamMsgAppV2" : "streamMsg")
            }
        }
        return (pipeline?.enqueue(message) ?? false, "pipeline")
    }

    func flush() {
        for writer in writers { writer.flush() }
    }

    func send(_ message: Message, _ source: any SnapshotSource) {
        let sender = SnapshotSender(message, source, self)
        snapshots[ObjectIdentifier(sender)] = sender
        sender.start()
    }

    func ended(_ sender: SnapshotSender) { snapshots[ObjectIdentifier(sender)] = nil }

    /// Uses `channel` for a stream that the peer has requested.
    func attach(_ channel: any Channel, _ kind: StreamKind, request: HTTPHeaders) -> StreamWriter? {
        guard !isStopped, let writer = writers.first(where: { $0.kind == kind }) else { return nil }
        writer.attach(channel, request: request)
        return writer
    }

    func holdAppends(_ isHeld: Bool) {
        for reader in readers where reader.kind == .append { reader.hold(isHeld) }
    }

    func pause() { isPaused = true }
    func resume() { isPaused = false }

    // MARK: Reports

    func reportUnreachable() { transport.delegate?.reportUnreachable(id) }

    func streamBegan() { (hasStreamed, dialError) = (true, nil) }

    /// A peer that has never sent a stream, or still sends one, may only be behind a firewall.
    func refusedConnection() {
        guard hasStreamed, !readers.contains(where: \.isStreaming) else { return }
        hasStreamed = false
        transport.delegate?.reportRefusal(id)
    }

    func activated() {
        if status.activate() { transport.log(PeerLogLine(.info, "peer became active", ["peer-id": .id(id)])) }
    }

    /// - Parameter begun: the time of the request. If the peer has become active since, it may only have been starting then.
    func deactivated(_ action: String, on source: String, _ reason: PeerRequestError, begun: NIODeadline = .now()) {
        let text = "failed to \(action) \(hexadecimal(id)) on \(source) (\(reason))"
        if let since = status.activeSince, begun < since {
            transport.log(PeerLogLine(.debug, "an earlier request to an active peer failed", ["peer-id": .id(id), "error": .text(text)]))
        } else if status.deactivate() {
            counters.disconnects += 1
            transport.log(
                PeerLogLine(
                    .warning, "peer became inactive (message send to peer failed)", ["peer-id": .id(id), "error": .text(text)]))
        } else {
            transport.log(PeerLogLine(.debug, "peer deactivated again", ["peer-id": .id(id), "error": .text(text)]))
        }
    }

    func log(_ level: PeerLogLine.Level, _ message: String, _ fields: KeyValuePairs<String, PeerLogLine.Value> = [:]) {
        var line = PeerLogLine(level, message, fields)
        line.fields += [("local-member-id", .id(settings.localID)), ("remote-peer-id", .id(id))]
        transport.log(line)
    }

    // MARK: Responses

    /// Throws an error with the reason if the peer has refused a POST request.
    func check(_ response: PeerResponse, of url: PeerURL, path: String) throws(PeerRequestError) {
        switch response.status {
        case 204: return
        case 403 where response.body.description.contains(PeerTransport.mismatchText):
            // A member that has replaced this peer uses its address. This member, which may not know that yet, was not removed.
            throw PeerRequestError("another member has the address \"\(url)\"")
        case 403:
            transport.localMemberWasRemoved()
            throw PeerRequestError("the member has been permanently removed from the cluster")
        case 412: throw PeerRequestError(recordMismatch(response))
        default: throw PeerRequestError("unexpected http status \(response.status) while posting to \"\(url)\(path)\"")
        }
    }

    /// Logs why the peer refuses this member's requests, and returns the reason.
    func recordMismatch(_ response: PeerResponse) -> String {
        var text = response.body.description
        if text.last == "\n" { text.removeLast() }
        switch PeerMismatch(rawValue: text) {
        case .incompatibleVersion?:
            log(
                .warning, "request sent was ignored by remote peer due to server version incompatibility",
                ["error": .text(text)])
        case .clusterID?:
            log(
                .warning, "request sent was ignored by remote peer due to cluster ID mismatch",
                [
                    "remote-peer-cluster-id": .text(response.headers.first(name: PeerHeader.cluster) ?? ""),
                    "local-member-cluster-id": .id(settings.clusterID), "error": .text(text),
                ])
        case .origin?: log(.warning, "request sent was ignored by remote peer due to cluster origin mismatch", ["error": .text(text)])
        case nil: return "unhandled error \"\(text)\" when precondition failed"
        }
        return text
    }
}
