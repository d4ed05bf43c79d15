// Fetches one page of a member over HTTP/1, on a connection of its own. The proxy's `/metrics` returns a member's metrics.

import EtcdBase
import EtcdHTTPClient
import EtcdTransportSecurity
import NIOCore

struct MemberPage: Sendable {
    let group: any EventLoopGroup
    /// The TLS settings for `https` endpoints; nil for the default settings.
    let tls: ClientTLSSettings?

    private static let timeout = TimeAmount.seconds(5)

    struct Failure: Error {}

    func get(_ path: String, host: String, port: Int, isSecure: Bool) async throws -> [UInt8] {
        let request: SingleRequest = try SingleRequest("GET", host: host, port: port, isSecure: isSecure, path: path)
        let response = try await request.send(on: group.next(), timeout: Self.timeout) {
            [try ClientTLS(tls ?? ClientTLSSettings()).handler(host: $0)]
        }.get()
        guard response.status == 200 else { throw Failure() }
        return response.body.array
    }
}
