// Sends the requests of `JoinMessages.swift`.

import EtcdBase
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdServerConfiguration
import NIOCore
import NIOHTTP1

extension MemberTraits {
    init(_ cluster: ClusterConfiguration) {
        self.init(learnersMax: Int(cluster.maxLearners), wantsVote: cluster.looksAfterMembers && !cluster.isReadReplica)
    }
}

extension Standing {
    /// The standing of a member of Go etcd, from its response to `/members`.
    fileprivate init?(memberList response: PeerResponse) {
        guard let cluster = ClusterIdentity(headers: response.headers), let listed = (try? JSONValue(parsing: response.body))?.array
        else { return nil }
        var view = ClusterView(id: cluster.id, members: listed.compactMap { ClusterMember(json: $0) })
        guard view.members.count == listed.count else { return nil }
        (view.origin, view.notesOrigins) = (cluster.origin, false)
        self.init(name: "", number: 0, holding: .cluster(view), traits: nil)
    }
}

/// Confined to the client's event loop.
struct JoinClient {
    private let client: PeerHTTPClient
    private let standingTimeout: TimeAmount
    private let joinTimeout: TimeAmount

    init(_ client: PeerHTTPClient, _ raft: RaftConfiguration) {
        self.client = client
        // The time to connect, as for Raft's messages.
        standingTimeout = .seconds(1) + .milliseconds(Int64(raft.electionMilliseconds))
        // The voter calls back, waits for a read index, and makes up to two changes.
        joinTimeout = standingTimeout + TimeAmount(raft.requestTimeout) * 3
    }

    /// Asks all members at once.
    func standings(of members: [ListedMember], _ done: @escaping (StandingRound) -> Void) {
        var (round, missing) = (StandingRound(), members.count)
        if members.isEmpty { return done(round) }
        for member in members {
            standing(at: member.peerURLs[...]) { standing, failure in
                round.answers[member] = standing
                round.failures[member] = failure
                missing -= 1
                if missing == 0 { done(round) }
            }
        }
    }

    /// Tries one URL after the other.
    private func standing(at urls: ArraySlice<String>, failure: String = "no valid URL", _ done: @escaping (Standing?, String?) -> Void) {
        guard let text = urls.first else { return done(nil, failure) }
        let next = { (failure: String) in standing(at: urls.dropFirst(), failure: failure, done) }
        guard let url = PeerURL(text) else { return next(failure) }
        func get(_ path: String, _ use: @escaping (PeerResponse) -> Void) {
            client.request("GET", url, path: path, timeout: standingTimeout).assumeIsolated().whenComplete { result in
                switch result {
                case .success(let response): use(response)
                case .failure(let error): next("\(error)")
                }
            }
        }
        func finish(_ standing: Standing?, _ status: Int) {
            if status == 200, let standing {
                done(standing, nil)
            } else {
                next("it does not tell its standing (HTTP status \(status))")
            }
        }
        get(Standing.path) { response in
            guard response.status == 404 else { return finish(Standing(decoding: response.body), response.status) }
            get("/members") { finish(Standing(memberList: $0), $0.status) }
        }
    }

    /// - Parameter done: gets nil if there is no answer.
    func send(_ request: JoinRequest, to voter: ListedMember, of cluster: ClusterIdentity, _ done: @escaping (JoinAnswer?) -> Void) {
        client.request(
            "POST", oneOf: voter.peerURLs, path: JoinRequest.path, headers: cluster.headers,
            body: request.encoded, timeout: joinTimeout
        ) { response in done(response.flatMap { $0.status == 200 ? JoinAnswer(decoding: $0.body) : nil }) }
    }
}
