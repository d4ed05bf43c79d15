// The watch service: passes the requests of watch streams to `WatchHub` when their token is known.

import EtcdBase
import EtcdMessages
import EtcdRaft

final class WatchService {
    private let member: MemberState
    private let authorizer: CallAuthorizer
    private let hub: WatchHub

    init(_ shared: SharedComponents, _ hub: WatchHub) {
        member = shared.member
        authorizer = shared.authorizer
        self.hub = hub
    }

    /// Handles one request of a watch stream. The stream begins with its first request.
    func watch(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        if metadata.token == nil { return take(request, metadata, writer) }
        // Without a leader, this member does not learn of a new token.
        if metadata.requiresLeader, member.lacksLeader, !hub.hasStream(of: writer) { return writer.finish(.noLeader) }
        if authorizer.isTokenKnown(metadata, otherwise: .request(request, metadata, writer)) { take(request, metadata, writer) }
    }

    /// Handles a request whose token is known.
    func take(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        do throws(EtcdError) {
            hub.received(try request.watch(), metadata, writer)
        } catch {
            writer.finish(error)
        }
    }
}
