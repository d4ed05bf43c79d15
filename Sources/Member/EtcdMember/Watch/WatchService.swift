// The watch service: passes the requests of watch streams to `WatchHub` when their token is known.

import EtcdBase
import EtcdMessages
import EtcdRaft

final class WatchService {
    private let member: MemberState
    private let authorizer: CallAuthorizer
    private let hub: WatchHub
    /// The streams that end with the next tick, with their order of arrival.
    private var rejected: [ObjectIdentifier: (number: Int, writer: any ResponseWriter)] = [:]

    init(_ shared: SharedComponents, _ hub: WatchHub) {
        member = shared.member
        authorizer = shared.authorizer
        self.hub = hub
    }

    /// Ends a stream because of this member's condition, but only with the next tick: clientv3 before 3.5.6 opens the next one at once.
    func reject(_ writer: any ResponseWriter) {
        if rejected[writer.identity] == nil { rejected[writer.identity] = (rejected.count, writer) }
    }

    func endRejectedStreams() {
        let streams = exchange(&rejected, with: [:]).values.sorted { $0.number < $1.number }
        for (_, writer) in streams where writer.isOpen { writer.finish(.declined) }
    }

    /// Handles one request of a watch stream. The stream begins with its first request.
    func watch(_ request: CheckedRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        // The client would take the response for that to the request which was rejected.
        if !rejected.isEmpty, rejected[writer.identity] != nil { return }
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
