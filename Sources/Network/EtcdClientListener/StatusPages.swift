// Serves the status page to the connections of one event loop. The page needs data of the member and of the other members, so it is
// made by the server.

package import EtcdBase
package import EtcdMember
package import NIOCore

/// Serves one page for each kind of readers, which all of them share. Confined to the event loop of the requests.
package final class StatusPages {
    package static let path = "/status"
    /// The page shows the time in seconds, so a newer one would rarely differ.
    private static let lifetime = Duration.seconds(1)

    /// The readers of the page, which determine what it may contain.
    package enum Audience: Sendable, CaseIterable {
        /// Clients that may read every key: administrators, or everybody while authentication is off.
        case administrator
        case user
        /// Readers on a port that serves no keys, such as one of `--listen-metrics-urls`.
        case monitoring
    }

    /// Decides what a caller may see, and passes this to `finish` on the event loop; nil if the member is stopping.
    package typealias FindAudience = (_ caller: CallMetadata, _ finish: @escaping (Audience?) -> Void) -> Void
    package typealias Make = (Audience, _ finish: @escaping (SharedPage.Content?) -> Void) -> Void

    private let findAudience: FindAudience
    private let pages: [Audience: SharedPage]

    /// - Parameter make: makes the page, as `SharedPage.make` does.
    package init(
        _ eventLoop: any EventLoop, clock: @escaping () -> Instant, findAudience: @escaping FindAudience, make: @escaping Make
    ) {
        self.findAudience = findAudience
        var pages: [Audience: SharedPage] = [:]
        for audience in Audience.allCases {
            let page = SharedPage(eventLoop, lifetime: Self.lifetime, clock: clock)
            page.make = { make(audience, $0) }
            pages[audience] = page
        }
        self.pages = pages
    }

    /// - Parameter showsNames: false if the reader gets the page for monitoring, whoever it is.
    func respond(_ request: HTTPRequest, _ origin: HTTPOrigin, _ responder: any HTTPResponder, showsNames: Bool) {
        guard request.method == "GET" else { return responder.text(405, "Method Not Allowed\n", [("Allow", "GET")]) }
        if !showsNames { return respond(.monitoring, responder) }
        // The caller's token or the name in its certificate, as for gRPC calls.
        let caller = CallMetadata(
            token: request["authorization"].map(CallMetadata.token(inField:)), certificateName: origin.certificateName)
        findAudience(caller) { [self] audience in respond(audience, responder) }
    }

    private func respond(_ audience: Audience?, _ responder: any HTTPResponder) {
        guard let page = audience.flatMap({ pages[$0] }) else { return responder.text(503, "the member is stopping\n") }
        page.respond(responder)
    }
}
