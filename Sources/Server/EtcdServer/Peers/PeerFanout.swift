// Sends a request to several members, and collects their responses until all have responded or failed.

import EtcdBase
import EtcdHTTPClient
import EtcdMembership
import EtcdPeerTransport
import NIOCore
import NIOHTTP1

/// Confined to one event loop.
struct PeerFanout {
    let client: PeerHTTPClient
    let timeout: TimeAmount
    var urls: (ClusterMember) -> [String] = \.peerURLs

    /// - Parameter done: gets the response of each member, or nil if there was none, in the order of `members`.
    func send(
        _ members: [ClusterMember], _ method: String, _ path: String, headers: HTTPHeaders = [:], body: Bytes = Bytes(),
        _ done: @escaping ([(member: ClusterMember, response: PeerResponse?)]) -> Void
    ) {
        let collection = Collection(members, done)
        for (position, member) in members.enumerated() {
            client.request(method, oneOf: urls(member), path: path, headers: headers, body: body, timeout: timeout) {
                collection.take(position, $0)
            }
        }
        if members.isEmpty { done([]) }
    }

    private final class Collection {
        private var responses: [(member: ClusterMember, response: PeerResponse?)]
        private var missing: Int
        private let done: ([(member: ClusterMember, response: PeerResponse?)]) -> Void

        init(_ members: [ClusterMember], _ done: @escaping ([(member: ClusterMember, response: PeerResponse?)]) -> Void) {
            responses = members.map { ($0, nil) }
            missing = members.count
            self.done = done
        }

        func take(_ position: Int, _ response: PeerResponse?) {
            responses[position].response = response
            missing -= 1
            if missing == 0 { done(responses) }
        }
    }
}

extension PeerHTTPClient {
    /// Tries one URL after the other until one responds, with any status.
    /// - Parameter done: gets the response, or nil if no URL responded; called on the event loop.
    func request(
        _ method: String, oneOf urls: [String], path: String, headers: HTTPHeaders = [:], body: Bytes = Bytes(),
        timeout: TimeAmount, _ done: @escaping (PeerResponse?) -> Void
    ) {
        guard let first = urls.first else { return done(nil) }
        let next: () -> Void = { [self] in
            request(
                method, oneOf: Array(urls.dropFirst()), path: path, headers: headers, body: body, timeout: timeout, done)
        }
        guard let url = PeerURL(first) else { return next() }
        request(method, url, path: path, headers: headers, body: body, timeout: timeout).assumeIsolated()
            .whenComplete { result in
                if case .success(let response) = result { done(response) } else { next() }
            }
    }
}
