// Receives one stream of messages from a peer. This member requests the stream, and does so again after a short delay whenever the
// stream has ended.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore
import NIOHTTP1

final class StreamReader: StreamingRequestObserver {
    private enum State {
        case stopped
        case waiting(Scheduled<Void>)
        case requesting(StreamingRequest)
        case streaming(StreamingRequest)
        /// The peer has responded with an error instead of a stream. The body of the response contains the reason.
        case refused(StreamingRequest, HTTPResponseHead)
    }

    let kind: StreamKind
    private let peer: Peer
    private var state = State.stopped
    private var appendDecoder: AppendStreamDecoder
    private var messageDecoder: MessageStreamDecoder = MessageStreamDecoder()
    private var refusal: [UInt8] = []
    private var messages: [Message] = []
    private var requestedAt = NIODeadline.uptimeNanoseconds(0)
    private var url: PeerURL
    /// When data last arrived on the stream's connection.
    private var lastRead = NIODeadline.uptimeNanoseconds(0)
    private var watchdog: Scheduled<Void>?
    /// Nil unless the stream is held.
    private var holdEnd: Scheduled<Void>?
    /// Whether the last request had a stream as its response.
    private var hadStream: Bool = false

    var isStreaming: Bool { if case .streaming = state { true } else { false } }

    init(_ kind: StreamKind, _ peer: Peer) {
        self.kind = kind
        self.peer = peer
        url = peer.picker.picked
        appendDecoder = AppendStreamDecoder(local: peer.settings.localID, remote: peer.id)
    }

    func start() {
        peer.log(.info, "started stream reader with remote peer", readerField)
        send()
    }

    func stop() {
        switch state {
        case .stopped: return
        case .waiting(let timer): timer.cancel()
        case .requesting(let request), .streaming(let request), .refused(let request, _): request.cancel()
        }
        state = .stopped
        watchdog?.cancel()
        watchdog = nil
        peer.log(.info, "stopped stream reader with remote peer", readerField)
    }

    /// Stops reading, or goes on. A hold ends by itself well before either side would take the other for unreachable.
    func hold(_ isHeld: Bool) {
        holdEnd.take()?.cancel()
        guard case .streaming(let request) = state else { return }
        request.setReading(!isHeld)
        // The peer's silence shows nothing while it is not read.
        guard isHeld else { return lastRead = .now() }
        let durationMax: TimeAmount = .nanoseconds(min(peer.settings.readTimeout, peer.settings.writeTimeout).nanoseconds / 2)
        holdEnd = peer.loop.assumeIsolated().scheduleTask(in: durationMax) { [weak self] in self?.hold(false) }
    }

    private var readerField: KeyValuePairs<String, PeerLogLine.Value> { ["stream-reader-type": .text(kind.description)] }

    // MARK: The request

    private func send() {
        if peer.isRetired { return }
        url = peer.picker.picked
        requestedAt = .now()
        peer.log(.debug, "dial stream reader", ["address": .text("\(url)\(path)")])
        state = .requesting(
            StreamingRequest.start(url, on: peer.loop, peer.transport.dialOptions, observer: self))
    }

    private var path: String { "/raft/stream/\(kind.pathComponent)/\(hexadecimal(peer.settings.localID))" }

    private func scheduleRequest(isHurried: Bool = false) {
        watchdog?.cancel()
        watchdog = nil
        hadStream = isStreaming
        let interval: TimeAmount = isHurried ? .nanoseconds(peer.settings.retryInterval.nanoseconds / 20) : peer.settings.retryInterval
        let delay = max(.nanoseconds(0), requestedAt + interval - .now())
        let timer = peer.loop.assumeIsolated().scheduleTask(in: delay) { [weak self] in
            guard let self else { return }
            send()
        }
        state = .waiting(timer)
    }

    func requestConnected(_ request: StreamingRequest) {
        var headers: HTTPHeaders = peer.settings.requestHeaders(to: peer.id)
        headers.add(name: PeerHeader.boundProposals, value: "true")
        headers.add(name: PeerHeader.vitals, value: "true")
        request.writeHead("GET", path: path, headers)
        request.writeEnd()
        lastRead = .now()
        watch(request)
    }

    /// Gives up the connection when nothing has arrived for the duration of the read timeout.
    private func watch(_ request: StreamingRequest) {
        let timeout = peer.settings.readTimeout
        watchdog = peer.loop.assumeIsolated().scheduleTask(deadline: lastRead + timeout) { [weak self] in
            guard let self else { return }
            if NIODeadline.now() - lastRead >= timeout { request.fail(.timeout) } else { watch(request) }
        }
    }

    // MARK: The response

    func request(_ request: StreamingRequest, receivedHead head: HTTPResponseHead) {
        lastRead = .now()
        refusal.removeAll()
        let remote = PeerIdentity(head.headers).version.withoutPatch
        // etcd before version 2.1 does not have these kinds of streams.
        let isTooOld = remote < peer.settings.serverVersion.withoutPatch && remote < SemanticVersion(2, 1)
        guard head.status == .ok, !isTooOld else {
            state = .refused(request, head)
            return
        }
        state = .streaming(request)
        appendDecoder = AppendStreamDecoder(local: peer.settings.localID, remote: peer.id)
        messageDecoder = MessageStreamDecoder()
        peer.supportsCheckpoints = head.headers.contains(name: PeerHeader.leaseCheckpoints)
        peer.transport.newRoles[peer.id] = head.headers.first(name: PeerHeader.role) ?? ""
        peer.streamBegan()
        peer.activated()
        peer.log(.info, "established TCP streaming connection with remote peer", readerField)
    }

    func request(_ request: StreamingRequest, receivedBody body: ByteBuffer) {
        lastRead = .now()
        switch state {
        case .streaming: decode(body, request)
        case .refused:
            let capacity = PeerLimit.errorBody - refusal.count
            refusal.append(contentsOf: body.readableBytesView.prefix(capacity))
            // The beginning of the error text is enough, so the rest is not read.
            if body.readableBytes > capacity { request.fail(.unexpectedEnd) }
        default: break
        }
    }

    private func decode(_ body: ByteBuffer, _ request: StreamingRequest) {
        peer.counters.receivedBytes += UInt64(body.readableBytes)
        do throws(PeerStreamError) {
            switch kind {
            case .append:
                body.withUnsafeReadableBytes { appendDecoder.append($0) }
                while let message = try appendDecoder.next() { messages.append(message) }
            case .message:
                body.withUnsafeReadableBytes { messageDecoder.append($0) }
                while let message = try messageDecoder.next() { messages.append(message) }
            }
        } catch {
            request.fail(PeerRequestError(error.description))
        }
    }

    func requestReadEnded(_ request: StreamingRequest) {
        guard !messages.isEmpty else { return }
        let batch = exchange(&messages, with: [])
        if !peer.isPaused { peer.transport.receive(batch) }
    }

    func requestEnded(_ request: StreamingRequest) {
        switch state {
        case .streaming: connectionLost(.eof)
        case .refused(_, let head): refused(head)
        case .requesting: scheduleRequest()
        // One of the last messages may have stopped this reader.
        case .waiting, .stopped: break
        }
    }

    func requestFailed(_ request: StreamingRequest, _ error: PeerRequestError) {
        switch state {
        case .streaming: connectionLost(error)
        case .refused(_, let head): refused(head)
        case .requesting:
            peer.picker.failed(url)
            peer.dialError = error.description
            peer.deactivated("dial", on: kind.description, error, begun: requestedAt)
            // A process that is ending may still accept a connection after it has closed its streams. It refuses the next one.
            scheduleRequest(isHurried: hadStream && !error.isRefusal)
            if error.isRefusal { peer.refusedConnection() }
        case .waiting, .stopped: break
        }
    }

    private func connectionLost(_ error: PeerRequestError) {
        peer.log(
            .warning, "lost TCP streaming connection with remote peer",
            ["stream-reader-type": .text(kind.description), "error": .text(error.description)])
        // The regular end of a stream does not mean that the peer is unreachable. The next request for a stream will show whether
        // it is.
        if error != .eof { peer.deactivated("read", on: kind.description, error) }
        scheduleRequest()
    }

    private func refused(_ head: HTTPResponseHead) {
        peer.picker.failed(url)
        let response = PeerResponse(status: Int(head.status.code), headers: head.headers, body: Bytes(refusal))
        let reason: String
        switch response.status {
        case 200: return scheduleRequest()
        case 410:
            reason = "the member has been permanently removed from the cluster"
            peer.deactivated("dial", on: kind.description, PeerRequestError(reason), begun: requestedAt)
            scheduleRequest()
            return peer.transport.localMemberWasRemoved()
        case 404: reason = "peer \(hexadecimal(peer.id)) failed to find local node \(hexadecimal(peer.settings.localID))"
        case 412: reason = peer.recordMismatch(response)
        default: reason = "unhandled http status \(response.status)"
        }
        peer.dialError = reason
        peer.deactivated("dial", on: kind.description, PeerRequestError(reason), begun: requestedAt)
        scheduleRequest()
    }
}
