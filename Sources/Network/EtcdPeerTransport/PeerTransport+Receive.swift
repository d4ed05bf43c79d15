// Requests from other members to the Raft endpoints. The checks have the same order and the same texts as in etcd.

import EtcdBase
import EtcdHTTPClient
import EtcdRaft
import EtcdRaftMessages
import NIOHTTP1

extension PeerTransport {
    /// Raft uses the two highest identifiers for its local threads. Messages from other members must not name them as the sender.
    private static let localTargets: Set<MemberID> = [.max, .max - 1]
    /// Part of the response to a message that is for another member.
    static let mismatchText = "cannot process message to mismatch member"

    // MARK: Messages

    /// The response that refuses a message; nil if the message may be passed to Raft.
    func refusal(of message: Message) -> PeerResponse? {
        if delegate?.isRemoved(message.from) ?? true {
            log(
                PeerLogLine(
                    .warning, "rejected Raft message from removed member",
                    ["local-member-id": .id(settings.localID), "removed-member-id": .id(message.from)]))
            return .json(403, "{\"message\":\"cannot process message from removed member\"}")
        }
        if message.to != settings.localID {
            log(
                PeerLogLine(
                    .warning, "rejected Raft message to mismatch member",
                    ["local-member-id": .id(settings.localID), "mismatch-member-id": .id(message.to)]))
            return .json(403, Bytes("{\"message\":\"\(Self.mismatchText)\"}"))
        }
        return nil
    }

    /// Whether the message is of a kind that only this member itself may create. Such a message is dropped before it reaches Raft,
    /// but its sender gets no error.
    private func isForged(_ message: Message) -> Bool {
        guard message.type.isLocal || Self.localTargets.contains(message.from) || !message.responses.isEmpty else { return false }
        counters[counterID(of: message.from), default: PeerCounters()].receivedFailures += 1
        log(
            PeerLogLine(
                .warning, "ignored local Raft message from remote peer",
                ["message-type": .text(message.type.description), "from": .id(message.from)]))
        return true
    }

    /// Passes the messages of one read to Raft.
    func receive(_ messages: consuming [Message]) {
        var accepted = messages
        accepted.removeAll { refusal(of: $0) != nil || isForged($0) }
        if !accepted.isEmpty { delegate?.receive(accepted) }
    }

    // MARK: Endpoints

    /// Checks, for all endpoints, that the sender belongs to this cluster.
    private func mismatch(_ head: HTTPRequestHead, _ identity: PeerIdentity) -> PeerMismatch? {
        guard let mismatch = settings.check(identity) else { return nil }
        let remoteID: PeerLogLine.Value = .text(head.headers.first(name: PeerHeader.from) ?? "")
        switch mismatch {
        case .incompatibleVersion:
            log(
                PeerLogLine(
                    .warning, "failed version compatibility check",
                    [
                        "local-member-id": .id(settings.localID),
                        "local-member-server-version": .text(settings.serverVersion.description),
                        "remote-peer-id": remoteID, "remote-peer-server-version": .text(identity.version.description),
                        "remote-peer-server-minimum-cluster-version": .text(identity.minimumVersion.description),
                    ]))
        case .clusterID:
            log(
                PeerLogLine(
                    .warning, "request cluster ID mismatch",
                    [
                        "local-member-id": .id(settings.localID), "local-member-cluster-id": .id(settings.clusterID),
                        "remote-peer-id": remoteID, "remote-peer-cluster-id": .text(identity.clusterID),
                    ]))
        case .origin:
            log(
                PeerLogLine(
                    .warning, "request cluster origin mismatch",
                    [
                        "local-member-id": .id(settings.localID), "local-member-origin": .text(settings.origin?.description ?? ""),
                        "remote-peer-id": remoteID, "remote-peer-origin": .text(identity.origin?.description ?? ""),
                    ]))
        }
        return mismatch
    }

    private var clusterHeaders: HTTPHeaders { [PeerHeader.cluster: hexadecimal(settings.clusterID)] }

    func addRemote(_ identity: PeerIdentity) {
        if let from = identity.from, !identity.peerURLs.isEmpty { addRemote(from, urls: identity.peerURLs) }
    }

    /// A vote can be posted before any stream has told the sender's role. A member that stops naming one runs another program now.
    private func noteRole(_ identity: PeerIdentity) {
        guard let from = identity.from, let peer = peer(from) else { return }
        let hasNamed: Bool = exchange(&peer.namesRoleInRequests, with: identity.role != nil)
        if let role = identity.role ?? (hasNamed ? "" : nil) { newRoles[from] = role }
    }

    /// Handles a message that was posted and not sent over a stream.
    func posted(_ head: HTTPRequestHead, _ body: Bytes, isTooLong: Bool) -> PeerResponse {
        guard head.method == .POST else { return .methodNotAllowed("POST") }
        let identity = PeerIdentity(head.headers)
        if let mismatch = mismatch(head, identity) { return .text(412, mismatch.rawValue, headers: clusterHeaders) }
        addRemote(identity)
        noteRole(identity)
        if isTooLong {
            countUnknownReceiveFailure()
            return .text(400, "error reading raft message", headers: clusterHeaders)
        }
        guard let message = try? Message(decoding: body) else {
            countUnknownReceiveFailure()
            log(PeerLogLine(.warning, "failed to unmarshal Raft message", ["local-member-id": .id(settings.localID)]))
            return .text(400, "error unmarshalling raft message", headers: clusterHeaders)
        }
        counters[counterID(of: message.from), default: PeerCounters()].receivedBytes += UInt64(body.count)
        if var refusal = refusal(of: message) {
            refusal.headers.add(contentsOf: clusterHeaders)
            return refusal
        }
        if !isForged(message) { delegate?.receive([message]) }
        return PeerResponse(status: 204, headers: clusterHeaders)
    }

    func countUnknownReceiveFailure() {
        counters[0, default: PeerCounters()].receivedFailures += 1
    }

    func probed(_ request: HTTPHeaders) -> PeerResponse {
        // etcd sets no content type, so Go's server detects one: plain text.
        var headers: HTTPHeaders = ["Content-Type": "text/plain; charset=utf-8"]
        if let name = request.first(name: PeerHeader.snapshotTransfer), snapshotTransfers[name]?.waitsForDisk != true {
            headers.add(name: PeerHeader.snapshotReceived, value: snapshotTransfers[name].map { String($0.sizeBytes) } ?? "none")
        }
        return PeerResponse(status: 200, headers: headers, body: ProbeResponse(isHealthy: true, now: wallTime()).encoded)
    }

    /// Called before the body of a snapshot is read. Returns the response that refuses it; nil if it is accepted.
    func snapshotRequested(_ head: HTTPRequestHead, _ headers: HTTPHeaders) -> PeerResponse? {
        guard head.method == .POST else { return .methodNotAllowed("POST") }
        let identity = PeerIdentity(head.headers)
        if let mismatch = mismatch(head, identity) {
            counters[0, default: PeerCounters()].snapshotReceiveFailures += 1
            return .text(412, mismatch.rawValue, headers: headers)
        }
        addRemote(identity)
        return nil
    }

    // MARK: Snapshots that continue over another connection

    /// Called when a member begins to send a snapshot. Removes its interrupted snapshots, because it has given them up.
    func began(_ receiver: SnapshotRequestHandler, _ transfer: String) {
        for older in Array(snapshotTransfers.values) where older.isPaused && older.senderID == receiver.senderID { older.abandon() }
        snapshotTransfers[transfer] = receiver
    }

    /// Tells how much of an interrupted snapshot has arrived (GET), or removes the snapshot (DELETE). Go's members refuse both
    /// requests.
    func transferRequested(_ head: HTTPRequestHead) -> PeerResponse {
        if let mismatch = mismatch(head, PeerIdentity(head.headers)) { return .text(412, mismatch.rawValue, headers: clusterHeaders) }
        guard let transfer = transfer(head.headers) else { return .text(404, "unknown snapshot", headers: clusterHeaders) }
        switch head.method {
        case .GET:
            // This member may not have noticed yet that the connection is broken.
            transfer.interrupt()
            return PeerResponse(status: 200, headers: clusterHeaders, body: Bytes(String(transfer.sizeBytes)))
        case .DELETE:
            transfer.abandon()
            return PeerResponse(status: 204, headers: clusterHeaders)
        default: return .methodNotAllowed("POST")
        }
    }

    private func transfer(_ headers: HTTPHeaders) -> SnapshotRequestHandler? {
        let transfer = headers.first(name: PeerHeader.snapshotTransfer).flatMap { snapshotTransfers[$0] }
        return transfer?.bodyHasEnded == false ? transfer : nil
    }

    /// The interrupted snapshot that this request continues; nil if the sender's offset is not the number of bytes that have
    /// arrived.
    func pausedSnapshot(_ headers: HTTPHeaders) -> SnapshotRequestHandler? {
        guard let transfer = transfer(headers), transfer.isPaused,
            headers.first(name: PeerHeader.snapshotOffset) == String(transfer.sizeBytes)
        else { return nil }
        return transfer
    }

    /// Handles a peer's request for a stream. Returns the response, and also the peer and the kind of stream if the request is
    /// accepted.
    func streamRequested(_ head: HTTPRequestHead, _ path: String) -> (Peer?, StreamKind?, PeerResponse) {
        guard head.method == .GET else { return (nil, nil, .methodNotAllowed("GET")) }
        var headers = clusterHeaders
        headers.add(name: PeerHeader.version, value: settings.serverVersion.description)
        func refuse(_ status: Int, _ text: String) -> (Peer?, StreamKind?, PeerResponse) {
            (nil, nil, .text(status, text, headers: headers))
        }
        let identity = PeerIdentity(head.headers)
        if let mismatch = mismatch(head, identity) { return refuse(412, mismatch.rawValue) }
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 5, let kind = StreamKind.allCases.first(where: { parts[3] == $0.pathComponent }) else {
            return refuse(404, "invalid path")
        }
        guard let from = PeerHeader.identifier(parts[4]) else { return refuse(404, "invalid from") }
        if delegate?.isRemoved(from) ?? true {
            logRefusal("rejected stream from remote peer because it was removed", from)
            return refuse(410, "removed member")
        }
        guard let peer = peer(from) else {
            // This member may not know the sender yet: the sender may have joined the cluster after the last entry that this member
            // has applied.
            if !identity.peerURLs.isEmpty { addRemote(from, urls: identity.peerURLs) }
            logRefusal("failed to find remote peer in cluster", from)
            return refuse(404, "error sender not found")
        }
        guard identity.raftTo == hexadecimal(settings.localID) else {
            logRefusal("ignored streaming request; ID mismatch", from)
            return refuse(412, "to field mismatch")
        }
        noteRole(identity)
        headers.add(name: PeerHeader.leaseCheckpoints, value: "true")
        if !settings.role.isEmpty { headers.add(name: PeerHeader.role, value: settings.role) }
        return (peer, kind, PeerResponse(status: 200, headers: headers))
    }

    private func logRefusal(_ text: String, _ from: MemberID) {
        log(
            PeerLogLine(
                .warning, text,
                [
                    "local-member-id": .id(settings.localID), "remote-peer-id-from": .id(from),
                    "cluster-id": .id(settings.clusterID),
                ]))
    }
}
