// The peer port checks no password, and a browser connects to it for any web page.

package import EtcdHTTPClient
package import NIOHTTP1

extension PeerResponse {
    /// Nil unless a browser has sent these fields. After DNS rebinding, a page's GET has no `Origin`, and could open a stream of Raft's
    /// messages. But no page can remove `Accept-Language`, which no member sends.
    package static func refusal(ofBrowser headers: HTTPHeaders) -> PeerResponse? {
        guard headers.contains(name: "origin") || headers.contains(name: "accept-language") else { return nil }
        return .text(403, "the peer port takes no requests from browsers")
    }
}
