// The two requests on the peer port with which members found and join a cluster, and their JSON. Go etcd has neither.
//
//     GET  /members/standing    the response is a `Standing`
//     POST /members/join        a `JoinRequest`; the response is a `JoinAnswer`

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import NIOCore
import NIOHTTP1

extension MemberTraits {
    init(_ cluster: ClusterConfiguration) {
        self.init(learnersMax: Int(cluster.maxLearners), wantsVote: cluster.looksAfterMembers && !cluster.isReadReplica)
    }
}

/// Nil unless each element is a member.
private func members(in json: JSONValue?) -> [ClusterMember]? {
    guard let elements = json?.array else { return nil }
    let members = elements.compactMap { ClusterMember(json: $0) }
    return members.count == elements.count ? members : nil
}

extension LogStanding {
    fileprivate var json: JSONValue {
        .object([
            "position": position.json, "inDoubt": .bool(isInDoubt), "voters": .array(voters.map(\.json)),
            "removed": .array(removed.sorted().map { .unsigned($0) }),
        ])
    }

    fileprivate init?(json: JSONValue?) {
        guard let position = VoteFloor(json: json?["position"]), let isInDoubt = json?["inDoubt"]?.bool,
            let voters = members(in: json?["voters"]), let removed = json?["removed"]?.array?.compactMap(\.unsigned)
        else { return nil }
        self.init(position: position, isInDoubt: isInDoubt, voters: voters, removed: Set(removed))
    }
}

extension Standing {
    static let path = "/members/standing"

    var encoded: Bytes {
        let holds =
            switch holding {
            case .nothing: "nothing"
            case .damagedLog: "damaged"
            case .removedMember: "removed"
            case .cluster: "cluster"
            }
        let view = cluster.map { view in
            JSONValue.object([
                "id": .unsigned(view.id), "members": .array(view.members.map(\.json)), "leader": .unsigned(view.leader),
                "admits": .bool(view.admits), "origin": .string(view.origin?.description ?? "unknown"),
            ])
        }
        return Bytes(
            JSONValue.object([
                "name": .string(name), "number": .unsigned(number), "holds": .string(holds), "cluster": view ?? .null,
                "traits": traits?.json ?? .null, "wouldFound": .bool(wouldFound), "obstacle": obstacle.map { .string($0) } ?? .null,
                "backupRevision": backupRevision.map { .signed($0) } ?? .null, "gate": gate?.json ?? .null,
                "heard": MemberTraits.json(of: heard), "databaseBytes": databaseBytes.map { .unsigned($0) } ?? .null,
                "log": log?.json ?? .null, "willRestore": .bool(willRestore), "writesBackups": .bool(writesBackups),
                "backupEnd": backupEnd.map { .object(["history": .unsigned($0.history), "index": .unsigned($0.index)]) } ?? .null,
            ]).encoded)
    }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body), let name = json["name"]?.string, let number = json["number"]?.unsigned,
            let traits = MemberTraits(json: json["traits"]), let wouldFound = json["wouldFound"]?.bool
        else { return nil }
        let holding: Holding
        switch json["holds"]?.string {
        case "nothing": holding = .nothing
        case "damaged": holding = .damagedLog
        case "removed": holding = .removedMember
        case "cluster":
            guard let view = json["cluster"], let id = view["id"]?.unsigned, let members = members(in: view["members"]) else { return nil }
            var told = ClusterView(id: id, members: members, leader: view["leader"]?.unsigned ?? 0, admits: view["admits"]?.bool ?? false)
            (told.origin, told.notesOrigins) = (ClusterOrigin(text: view["origin"]?.string), view["origin"] != nil)
            holding = .cluster(told)
        default: return nil
        }
        self.init(name: name, number: number, holding: holding, traits: traits)
        self.wouldFound = wouldFound
        obstacle = json["obstacle"]?.string
        databaseBytes = json["databaseBytes"]?.unsigned
        log = LogStanding(json: json["log"])
        (backupRevision, gate) = (json["backupRevision"]?.unsigned.map { Int64(clamping: $0) }, Gate(json: json["gate"]))
        heard = MemberTraits.byMember(json: json["heard"])
        writesBackups = json["writesBackups"]?.bool == true
        willRestore = json["willRestore"]?.bool == true
        guard let history = json["backupEnd"]?["history"]?.unsigned, let index = json["backupEnd"]?["index"]?.unsigned else { return }
        backupEnd = BackupEnd(history: history, index: index)
    }

    /// The standing of a member of Go etcd, from its response to `/members`.
    fileprivate init?(memberList response: PeerResponse) {
        guard let cluster = ClusterIdentity(headers: response.headers), let members = members(in: try? JSONValue(parsing: response.body))
        else { return nil }
        var view = ClusterView(id: cluster.id, members: members)
        (view.origin, view.notesOrigins) = (cluster.origin, false)
        self.init(name: "", number: 0, holding: .cluster(view), traits: nil)
    }
}

extension JoinRequest {
    static let path = "/members/join"
    /// The voter calls each URL of the asker. A member has one for each of its networks.
    private static let urlsMax = 16

    var encoded: Bytes {
        let (kind, ids): (String, [MemberID]) =
            switch wish {
            case .admission(let former): ("admission", former.map { [$0] } ?? [])
            case .promotion(let members): ("promotion", members)
            case .assurance: ("assurance", [])
            case .move: ("move", [])
            }
        return Bytes(
            JSONValue.object([
                "wish": .string(kind), "members": .array(ids.map { .unsigned($0) }), "name": .string(asker.name),
                "peerURLs": .array(asker.peerURLs.map { .string($0) }), "number": .unsigned(number), "token": .string(token),
                "traits": traits.json, "version": .string(version.description),
            ]).encoded)
    }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body), let name = json["name"]?.string, let token = json["token"]?.string,
            let urls = json["peerURLs"]?.array?.compactMap(\.string), urls.count <= Self.urlsMax, let number = json["number"]?.unsigned,
            let ids = json["members"]?.array?.compactMap(\.unsigned), let traits = MemberTraits(json: json["traits"]),
            let version = json["version"]?.string.flatMap({ SemanticVersion($0) })
        else { return nil }
        let wish: Wish
        switch json["wish"]?.string {
        case "admission": wish = .admission(replacing: ids.first)
        case "promotion": wish = .promotion(members: ids)
        case "assurance": wish = .assurance
        case "move": wish = .move
        default: return nil
        }
        self.init(wish, asker: ListedMember(name: name, peerURLs: urls), number: number, token: token, traits: traits, version: version)
    }
}

extension JoinAnswer {
    var encoded: Bytes {
        switch self {
        case .granted(let members, let removed):
            Bytes(
                JSONValue.object([
                    "granted": .array(members.map(\.json)),
                    "removedIDs": removed.map { .array($0.sorted().map { .unsigned($0) }) } ?? .null,
                ]).encoded)
        case .removed: Bytes(JSONValue.object(["removed": .bool(true)]).encoded)
        case .refused(let reason, let isRemoved):
            Bytes(JSONValue.object(["refused": .string(reason), "removed": .bool(isRemoved)]).encoded)
        }
    }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body) else { return nil }
        if let members = members(in: json["granted"]) {
            self = .granted(members, removed: json["removedIDs"]?.array.map { Set($0.compactMap(\.unsigned)) })
        } else if let reason = json["refused"]?.string {
            self = .refused(reason, isRemoved: json["removed"]?.bool == true)
        } else if json["removed"]?.bool == true {
            self = .removed
        } else {
            return nil
        }
    }
}

/// Sends these requests. Confined to the client's event loop.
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
