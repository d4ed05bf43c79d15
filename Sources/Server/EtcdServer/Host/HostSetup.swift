// Everything that a `MemberHost` needs beside its data. It exists before they are opened, so that the host is complete from its birth.

import EtcdHTTPClient
import EtcdMemberTasks
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore

struct HostSetup: Sendable {
    let configuration: ServerConfiguration
    let logger: ServerLogger
    let authenticator: Authenticator
    let flags: JoinSettings
    let callbacks: ServerCallbacks
    let link: HostLink
    let clientLoops: ClientLoops
    let clients: ClientService
    let peerTLS: NIOLoopBound<PeerTLS>
    /// The local address of connections to other members; nil lets the system choose one.
    let peerAddress: SocketAddress?
    let certificates: [WatchedCertificate]
}

/// How other threads reach a host, which is made after some of them. It does not keep the host in memory.
struct HostLink: Sendable {
    let eventLoop: any EventLoop
    let inbox: Mailbox<LoopMessage>
    private let reference: NIOLoopBoundBox<Reference?>

    private struct Reference {
        weak var host: MemberHost?
    }

    init(_ eventLoop: any EventLoop) {
        let reference: NIOLoopBoundBox<Reference?> = .makeEmptyBox(eventLoop: eventLoop)
        (self.eventLoop, self.reference) = (eventLoop, reference)
        inbox = Mailbox(wake: { eventLoop.execute { reference.value?.host?.messagesArrived() } })
    }

    /// Only for the host's event loop.
    var host: MemberHost? { reference.value?.host }

    func lead(to host: MemberHost) { reference.value = Reference(host: host) }

    /// Makes the page of `/metrics`. The member and the clients' event loops only copy their counters; `writer` writes the text.
    func metricsPage(on writer: any EventLoop) -> EventLoopFuture<String> {
        eventLoop.submit { host.map { (MetricsPageData($0), $0.clientLoops) } }.hop(to: writer).flatMap { copied in
            guard let (data, clients) = copied else { return writer.makeSucceededFuture("") }
            return clients.counts(on: writer).map { data.page($0) }
        }
    }
}
