// Requests on the peer port that are not Raft traffic, and the responses to all requests there.

package import EtcdBase
package import EtcdHTTPClient
package import NIOHTTP1

package struct PeerRequest: Sendable {
    package var method: String
    /// The path of the URL, without the query.
    package var path: String
    /// The query of the URL, without the question mark. Percent escapes are unchanged.
    package var query: String
    package var headers: HTTPHeaders
    package var body: Bytes
}

/// Responds to one request, on the transport's event loop. Only the first response is sent, and none on a closed connection.
package final class PeerReply {
    private var respond: ((PeerResponse) -> Void)?

    init(_ respond: @escaping (PeerResponse) -> Void) {
        self.respond = respond
    }

    package func callAsFunction(_ response: PeerResponse) {
        let respond = respond
        self.respond = nil
        respond?(response)
    }
}
