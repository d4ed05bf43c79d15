// The servers of HTTP/1.1 that a hook asks: Kubernetes, the members' ports for metrics, and rclone.

import EtcdBase
import EtcdCertificates
import EtcdHTTPClient
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

struct HTTPEndpoint: Sendable {
    let host: String
    let port: Int
    var tls: ClientTLSContext?

    func send(_ method: String, _ path: String, headers: HTTPHeaders = [:], body: JSONValue? = nil, timeout: Duration) async throws
        -> PeerResponse
    {
        var request: SingleRequest = try SingleRequest(method, host: host, port: port, isSecure: tls != nil, path: path)
        (request.headers, request.body) = (headers, Bytes(body?.encoded ?? []))
        return try await request.send(on: MultiThreadedEventLoopGroup.singleton.next(), timeout: TimeAmount(timeout)) { name in
            try tls.map { [try $0.handler(host: name)] } ?? []
        }.get()
    }
}
