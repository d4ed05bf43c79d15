// One request to any server, for callers that keep no client: the tools and the proxy. A `ConnectionPool` takes it, too.

package import EtcdBase
package import NIOCore
package import NIOHTTP1

package struct SingleRequest: Sendable {
    let method: String
    let server: PeerURL
    var path: String
    package var headers: HTTPHeaders = [:]
    package var body: Bytes = Bytes()

    /// - Parameter path: the path with its query.
    package init(_ method: String, _ server: PeerURL, path: String) { (self.method, self.server, self.path) = (method, server, path) }

    package init(_ method: String, host: String, port: Int, isSecure: Bool, path: String) throws(PeerRequestError) {
        let address: HostPort = HostPort(host: HostPort.withoutBrackets(host), port: port)
        guard let server = PeerURL("\(isSecure ? "https" : "http")://\(address)") else {
            throw PeerRequestError("\(address) is not an HTTP address")
        }
        self.init(method, server, path: path)
    }

    /// May be called on any thread.
    /// - Parameter tls: makes the handlers of a secure connection to this host.
    /// - Returns: the response, whatever its status. Fails with a `PeerRequestError`.
    package func send(on loop: any EventLoop, timeout: TimeAmount, tls: @escaping @Sendable (String) throws -> [any ChannelHandler])
        -> EventLoopFuture<PeerResponse>
    {
        loop.flatSubmit { () -> EventLoopFuture<PeerResponse> in
            let options: DialOptions = DialOptions(tls: PeerTLS(client: tls, server: { _ in }))
            let client: PeerHTTPClient = PeerHTTPClient(eventLoop: loop, dialOptions: options)
            var headers: HTTPHeaders = headers
            headers.add(name: "Connection", value: "close")
            let response: EventLoopFuture<PeerResponse> = client.request(
                method, server, path: path, headers: headers, body: body, timeout: timeout)
            response.assumeIsolated().whenComplete { _ in client.stop() }
            return response
        }
    }
}
