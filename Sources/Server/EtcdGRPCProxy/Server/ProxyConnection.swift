// One HTTP/2 connection of a client. gRPC calls with one response to each request are served on the event loop. Each other gRPC
// call has a task of its own. Requests that are not gRPC get pages.

import EtcdBase
import EtcdHTTP2
import EtcdMessages
import NIOCore

/// Confined to the connection's event loop.
final class ProxyConnection: HTTP2ServerApplication {
    private let services: ProxyServices
    private let pages: ProxyPages
    private let loop: any EventLoop
    /// False for the port of `--metrics-addr`, which serves only pages.
    private let servesCalls: Bool
    /// The head of the last call, and the RPC and the caller that were decoded from it. Most calls of a client have the same
    /// head, which is then decoded only once.
    private var last: (head: RequestHead, rpc: RPC, caller: Caller)?
    /// The size with which each page in progress counts as an unread response. It is about the size of a large page.
    private static let pageBytes = 64 << 10

    init(_ services: ProxyServices, _ pages: ProxyPages, _ loop: any EventLoop, servesCalls: Bool) {
        self.services = services
        self.pages = pages
        self.loop = loop
        self.servesCalls = servesCalls
    }

    func started(_ stream: ServerStream) {
        guard servesCalls else {
            let page = ProxyPage.text(404, "404 page not found\n")
            return stream.respond(status: page.status, headers: page.fields, body: Bytes(page.body))
        }
        guard let (rpc, known) = meaning(of: stream.head) else { return refuse(stream) }
        var caller = known
        caller.deadline = stream.deadline
        if rpc.isUnary || rpc == .leaseKeepAlive {
            stream.context = LoopCall(services, rpc, caller, stream, loop)
        } else {
            let call = ProxyCall(rpc, caller, stream, loop)
            stream.context = call
            let services = services
            call.begin { await services.serve($0) }
        }
    }

    private func meaning(of head: RequestHead) -> (RPC, Caller)? {
        if let last, last.head === head { return (last.rpc, last.caller) }
        guard let rpc = RPC(path: head.path), rpc != .reflectionV1, rpc != .reflectionV1Alpha else { return nil }
        let caller = Caller(head)
        last = (head, rpc, caller)
        return (rpc, caller)
    }

    private func refuse(_ stream: ServerStream) {
        let path = stream.head.path.dropFirst()
        guard let slash = path.lastIndex(of: "/") else {
            return stream.finish(status: 12, message: "malformed method name: \"\(stream.head.path)\"")
        }
        let (service, method) = (path[..<slash], path[path.index(after: slash)...])
        let isKnown = RPC.allCases.contains {
            $0.definition.service == service && !service.hasPrefix("grpc.reflection")
        }
        stream.finish(
            status: 12,
            message: isKnown ? "unknown method \(method) for service \(service)" : "unknown service \(service)"
        )
    }

    func received(_ stream: ServerStream, message: UnsafeRawBufferPointer) {
        switch stream.context {
        case let call as LoopCall: call.received(message)
        case let call as ProxyCall: call.received(Bytes(copying: message))
        default: break
        }
    }

    func clientFinished(_ stream: ServerStream) {
        switch stream.context {
        case let call as LoopCall: call.clientFinished()
        case let call as ProxyCall: call.clientFinished()
        default: break
        }
    }

    func ended(_ stream: ServerStream, _ end: StreamEnd) {
        let context = stream.context
        stream.context = nil
        switch context {
        case let call as LoopCall: call.ended()
        case let call as ProxyCall: call.ended()
        case let request as PageRequest: request.task.cancel()
        default: break
        }
    }

    func httpRequest(_ stream: ServerStream, body: Bytes) {
        let (method, path, fields) = (stream.head.method, stream.head.path, stream.head.fields)
        // Pages are made on other threads. Each page in progress counts as an unread response, which limits how many pages a client
        // can request at once.
        let bound = NIOLoopBound((stream: stream, done: stream.expectResponse(Self.pageBytes)), eventLoop: loop)
        let (pages, loop) = (pages, loop)
        let task = Task {
            let page = await pages.response(method: method, path: path, fields: fields, body: body)
            loop.execute {
                if let page { bound.value.stream.respond(status: page.status, headers: page.fields, body: Bytes(page.body)) }
                bound.value.done()
            }
        }
        stream.context = PageRequest(task)
    }

    /// The task that makes a page, kept so that it can be cancelled when the stream ends.
    private final class PageRequest {
        let task: Task<Void, Never>

        init(_ task: Task<Void, Never>) { self.task = task }
    }

    func batchBegins() {}
    func batchEnded() {}
    func connectionClosed() {}
}
