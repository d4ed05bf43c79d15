// Decides which web pages may use the client port. A browser connects for any page, also to localhost and with its user's certificate, and
// names the page in the field `Origin`. Leaving out the fields of CORS would only hide the response: a form or a WebSocket would still work.

import EtcdBase

package struct OriginPolicy: Sendable {
    let allowsAll: Bool
    private let listed: Set<WebOrigin>
    /// The names that only the operator can point at this member.
    private let ownNames: Set<String>

    /// - Parameters:
    ///   - allowed: the origins of `--cors`.
    ///   - ownNames: the advertised hosts, and those of `--host-whitelist`, whose `*` matches nothing here.
    package init(allowed: [String] = [], ownNames: [String] = []) {
        allowsAll = allowed.contains("*")
        listed = Set(allowed.compactMap(WebOrigin.init))
        self.ownNames = Set(ownNames.map { $0.lowercased() } + ["localhost"])
    }

    func lists(_ origin: String) -> Bool { allowsAll || WebOrigin(origin).map(listed.contains) == true }

    /// - Parameter host: the request's field `Host`.
    func allows(_ origin: String, host: String, isSecure: Bool) -> Bool {
        if lists(origin) { return true }
        // WebSocket libraries name the server itself, with any scheme or with none.
        let scheme: String = isSecure ? "https" : "http"
        guard let page = WebOrigin(origin == host ? "\(scheme)://\(origin)" : origin), page == WebOrigin("\(page.scheme)://\(host)")
        else { return false }
        // A page of port 80 is not the server at port 443.
        if isSecure { return page.port != nil || page.scheme != "http" }
        // After DNS rebinding, a page names the server, too. Without TLS, no certificate vouches for that name.
        return IPAddress(page.host) != nil || ownNames.contains(page.host)
    }

    static func refusal(of origin: String) -> String {
        let refusal: String = "etcd refuses requests from web pages that --cors does not list"
        if WebOrigin(origin) == nil { return refusal }
        return "\(refusal). If you trust this page, start the member with --cors=\(origin.shellWord) (or cors in its --config-file)"
    }
}
