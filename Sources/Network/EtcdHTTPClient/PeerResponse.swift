// A whole response of HTTP, as the client receives it and as the peer port sends it.

package import EtcdBase
package import NIOHTTP1

package struct PeerResponse: Sendable {
    package var status: Int
    package var headers: HTTPHeaders
    package var body: Bytes

    package init(status: Int, headers: HTTPHeaders = [:], body: Bytes = Bytes()) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// Some servers send a range with status 200.
    package var isRange: Bool { [200, 206].contains(status) && headers.contains(name: "Content-Range") }

    /// An error message as Go's `http.Error` sends it.
    package static func text(_ status: Int, _ text: String, headers: HTTPHeaders = [:]) -> PeerResponse {
        var headers = headers
        headers.replaceOrAdd(name: "Content-Type", value: "text/plain; charset=utf-8")
        headers.replaceOrAdd(name: "X-Content-Type-Options", value: "nosniff")
        return PeerResponse(status: status, headers: headers, body: Bytes(text + "\n"))
    }

    package static func json(_ status: Int, _ body: Bytes, headers: HTTPHeaders = [:]) -> PeerResponse {
        var headers = headers
        headers.replaceOrAdd(name: "Content-Type", value: "application/json")
        return PeerResponse(status: status, headers: headers, body: body)
    }

    package static let notFound = text(404, "404 page not found")

    package static func methodNotAllowed(_ allowed: String) -> PeerResponse {
        text(405, "Method Not Allowed", headers: ["Allow": allowed])
    }
}
