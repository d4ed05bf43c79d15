// Serves a page such as `/metrics` to the connections of one event loop. Making the page takes milliseconds, and one client may request
// thousands at once. So only one is made at a time, and all requests that wait when it is begun get it.

package import EtcdBase
import EtcdProfiling
import NIOCore

/// Makes one page at a time, for all requests that wait for one. Confined to the event loop of these requests.
package final class SharedPage {
    package struct Content: Sendable {
        let fields: [(String, String)]
        let body: Bytes

        package init(fields: [(String, String)], body: Bytes) {
            self.fields = fields
            self.body = body
        }
    }

    private typealias Request = (responder: any HTTPResponder, compresses: Bool)

    /// How many responses are written before other connections are served.
    private static let responsesPerIteration = 4

    /// Makes the page and passes it to `finish` on the event loop; nil if the member is stopping.
    package var make: (_ finish: @escaping (Content?) -> Void) -> Void = { $0(nil) }
    private let eventLoop: any EventLoop
    private let lifetime: Duration
    private let clock: () -> Instant
    /// The last page, which further requests get until `end`.
    private var last: (content: Content, end: Instant)?
    private var waiting: [Request] = []
    private var isBusy = false

    /// - Parameter lifetime: how long further requests get the same page. If it is zero, each page is newer than its requests.
    init(_ eventLoop: any EventLoop, lifetime: Duration, clock: @escaping () -> Instant) {
        self.eventLoop = eventLoop
        self.lifetime = lifetime
        self.clock = clock
    }

    /// - Parameter compresses: whether the client gets the page in gzip's format.
    func respond(_ responder: any HTTPResponder, compresses: Bool = false) {
        responder.whenResponsesAreRead { [self] in
            waiting.append((responder, compresses))
            if !isBusy { begin() }
        }
    }

    private func begin() {
        isBusy = true
        var requests: [Request] = []
        swap(&requests, &waiting)
        if let last, clock() < last.end { return send(last.content, to: requests) }
        last = nil
        make { [self] content in
            if let content, lifetime > .zero { last = (content, clock() + lifetime) }
            send(content, to: requests)
        }
    }

    private func send(_ content: Content?, to requests: [Request]) {
        send(content, compressed: requests.contains { $0.compresses } ? content?.compressed() : nil, to: requests[...])
    }

    private func send(_ content: Content?, compressed: Content?, to requests: ArraySlice<Request>) {
        for request in requests.prefix(Self.responsesPerIteration) {
            send(request.compresses ? compressed ?? content : content, to: request)
        }
        let rest = requests.dropFirst(Self.responsesPerIteration)
        if !rest.isEmpty { return eventLoop.assumeIsolated().execute { self.send(content, compressed: compressed, to: rest) } }
        isBusy = false
        if !waiting.isEmpty { begin() }
    }

    private func send(_ content: Content?, to request: Request) {
        guard let content else { return request.responder.text(503, "the member is stopping\n") }
        // A client that does not read its responses gets a later page. Otherwise this one would stay in memory until it reads.
        if request.responder.isBacklogFull { return respond(request.responder, compresses: request.compresses) }
        request.responder.respond(200, content.fields, content.body)
    }
}

extension SharedPage.Content {
    /// - Parameter metrics: in Prometheus' text format.
    package init(metrics: String) {
        self.init(fields: [("Content-Type", "text/plain; version=0.0.4; charset=utf-8; escaping=underscores")], body: Bytes(metrics))
    }

    fileprivate func compressed() -> Self? {
        gzip(body.array).map { Self(fields: fields + [("Content-Encoding", "gzip")], body: Bytes($0)) }
    }
}
