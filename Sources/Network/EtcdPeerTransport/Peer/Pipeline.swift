// Sends each message in a POST request of its own, with a few requests at a time. Used while a peer has no stream, and always for
// remotes.

import EtcdBase
import EtcdHTTPClient
import EtcdRaftMessages
import NIOCore

final class Pipeline {
    /// The path for proposals that are bound to a term. A member that would not keep to that does not serve it.
    static let boundPath: String = "/raft/bound"

    private let peer: Peer
    private var queue: MessageQueue
    private var posting = 0
    private var isStopped = false

    init(_ peer: Peer) {
        self.peer = peer
        queue = MessageQueue(countMax: PeerLimit.pipelineMessages, bytesMax: peer.settings.queueBytesMax)
    }

    func start() {
        isStopped = false
        peer.log(.info, "started HTTP pipelining with remote peer")
    }

    func stop() {
        guard !isStopped else { return }
        isStopped = true
        queue.removeAll()
        peer.log(.info, "stopped HTTP pipelining with remote peer")
    }

    /// Adds a message to the queue. Returns false if the queue is full.
    func enqueue(_ message: Message) -> Bool {
        guard !isStopped, queue.append(message) else { return false }
        work()
        return true
    }

    private func work() {
        while !isStopped, posting < PeerLimit.pipelineWorkers, let message = queue.popFirst() {
            posting += 1
            post(message)
        }
    }

    static func path(for message: Message) -> String { message.hasBoundProposals ? boundPath : "/raft" }

    private func post(_ message: Message) {
        let url = peer.picker.picked
        let body = message.encoded()
        let begun = NIODeadline.now()
        peer.transport.client.request(
            "POST", url, path: Self.path(for: message), headers: peer.settings.requestHeaders(contentType: "application/protobuf"),
            body: body,
            timeout: peer.settings.postTimeout
        ) { [weak self] result in
            self?.posted(message, body.count, url, result, begun: begun)
        }
    }

    private func posted(_ message: Message, _ size: Int, _ url: PeerURL, _ result: Result<PeerResponse, any Error>, begun: NIODeadline) {
        posting -= 1
        defer { work() }
        guard !isStopped else { return }
        let isSnapshot = message.type == .snapshot
        do {
            try peer.check(result.get(), of: url, path: Self.path(for: message))
            peer.activated()
            peer.counters.sentBytes += UInt64(size)
            if isSnapshot { peer.transport.delegate?.reportSnapshot(message.to, succeeded: true) }
        } catch {
            // The response may say that this member was removed, which stops the pipeline.
            guard !isStopped else { return }
            peer.picker.failed(url)
            peer.deactivated("write", on: "pipeline", PeerRequestError(error), begun: begun)
            peer.counters.sentFailures += 1
            peer.reportUnreachable()
            if isSnapshot { peer.transport.delegate?.reportSnapshot(message.to, succeeded: false) }
        }
    }
}
