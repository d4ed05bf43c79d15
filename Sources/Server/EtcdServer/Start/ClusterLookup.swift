// Asks running members about the cluster before a member without data starts. Blocks, so it must not be used on an event loop.

import EtcdBase
import EtcdHTTPClient
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore
import NIOHTTP1

struct ClusterLookup {
    /// Marks a list of members that may lack the last changes.
    static let staleHeader: String = "X-Member-Stale"

    private let client: NIOLoopBound<PeerHTTPClient>
    private let loop: any EventLoop
    private let logger: ServerLogger
    /// The timeout of each request, as in etcd.
    private static let timeout: TimeAmount = .seconds(10)

    /// - Parameter client: bound to the loop on which it makes its requests.
    init(_ client: NIOLoopBound<PeerHTTPClient>, _ loop: any EventLoop, _ logger: ServerLogger) {
        self.client = client
        self.loop = loop
        self.logger = logger
    }

    private func get(_ url: PeerURL, _ path: String, _ timeout: TimeAmount) -> Result<PeerResponse, any Error> {
        let client = client
        return Result { try loop.flatSubmit { client.value.request("GET", url, path: path, timeout: timeout) }.wait() }
    }

    // MARK: Queries

    /// Asks the members in `members`, except for the one called `name`, to which cluster they belong.
    func existingCluster(
        _ members: [InitialMember], name: String, learnersMax: Int, requestTimeout: TimeAmount
    ) throws(ServerStartError) -> ExistingCluster {
        let urls = members.filter { $0.name != name }.flatMap { $0.peerURLs.map(\.description) }.sorted()
        guard let (cluster, known) = fetch(urls, Self.timeout, isJoining: true) else {
            throw ServerStartError(
                description: "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs")
        }
        let hosts = HostResolution(logger)
        try match(members, known, cluster.id, hosts)
        guard let id = known.first(where: { configured($0, members, hosts)?.name == name })?.id else {
            throw ServerStartError(
                description: "couldn't find local name \"\(name)\" in the initial cluster configuration"
            )
        }
        if !isCompatible(known.filter { $0.id != id }, requestTimeout) {
            throw ServerStartError(description: "incompatible with current running cluster")
        }
        let learners = known.count(where: \.isLearner)
        if learners > learnersMax {
            throw ServerStartError(
                description: "max learner members limit (\(learnersMax)) exceeded, current learners: \(learners)")
        }
        return ExistingCluster(id: cluster.id, members: known, localID: id, origin: cluster.origin)
    }

    /// Whether the cluster knows the client URLs of this member. The member has then run before, and its data must have been
    /// lost.
    func isBootstrapped(_ members: [InitialMember], name: String, id: MemberID, timeout: TimeAmount) -> Bool {
        let urls = members.filter { $0.name != name }.flatMap { $0.peerURLs.map(\.description) }.sorted()
        guard let (_, known) = fetch(urls, timeout, isJoining: false) else { return false }
        return known.contains { $0.id == id && !$0.clientURLs.isEmpty }
    }

    // MARK: Requests and checks

    /// - Parameter isJoining: whether failures are logged, and a stale list counts only if no member has another.
    private func fetch(
        _ urls: [String], _ timeout: TimeAmount, isJoining: Bool
    ) -> (cluster: ClusterIdentity, members: [ClusterMember])? {
        var stale: (cluster: ClusterIdentity, members: [ClusterMember])?
        for text in urls {
            guard let url = PeerURL(text) else { continue }
            let address = LogField.string("address", text + "/members")
            let response: PeerResponse
            switch get(url, "/members", timeout) {
            case .success(let reply): response = reply
            case .failure(let error):
                if isJoining { logger.warn("failed to get cluster response", [address, .error(error)]) }
                continue
            }
            guard let list = (try? JSONValue(parsing: response.body))?.array else {
                if isJoining { logger.warn("failed to unmarshal cluster response", [address]) }
                continue
            }
            guard let cluster = ClusterIdentity(headers: response.headers) else {
                if isJoining { logger.warn("failed to parse cluster ID", [address]) }
                continue
            }
            let members = list.compactMap { ClusterMember(json: $0) }
            let answer = members.isEmpty ? nil : (cluster: cluster, members: members)
            guard isJoining, response.headers.contains(name: Self.staleHeader) else { return answer }
            stale = stale ?? answer
        }
        return stale
    }

    /// The configured member with the peer URLs of `member`; nil if there is none.
    private func configured(_ member: ClusterMember, _ members: [InitialMember], _ hosts: HostResolution) -> InitialMember? {
        let urls = member.peerURLs.compactMap { try? EndpointURL.list($0).first }
        guard urls.count == member.peerURLs.count else { return nil }
        // The host names of stopped members may be unknown, so names are looked up only if no URLs are written equally.
        return members.first { HostResolution.areWrittenEqually($0.peerURLs, urls) }
            ?? members.first { hosts.areEqual($0.peerURLs, urls) }
    }

    private func match(
        _ members: [InitialMember], _ known: [ClusterMember], _ clusterID: ClusterID, _ hosts: HostResolution
    ) throws(ServerStartError) {
        func fail(_ reason: String) -> ServerStartError {
            let names = known.map { "\(hexadecimal($0.id))=\($0.peerURLs.joined(separator: ","))" }
            return ServerStartError(
                description:
                    "error validating peerURLs {ClusterID:\(hexadecimal(clusterID)) Members:[\(names.joined(separator: " "))] RemovedMemberIDs:[]}: \(reason)"
            )
        }
        if known.count != members.count { throw fail("member count is unequal") }
        for member in known where configured(member, members, hosts) == nil {
            throw fail(
                "PeerURLs: no match found for existing member (\(hexadecimal(member.id)), [\(member.peerURLs.joined(separator: " "))]), last resolver error (<nil>)"
            )
        }
    }

    /// Whether this version of etcd can join the cluster: all cluster versions that the members report must be supported, and
    /// at least one member must report one.
    private func isCompatible(_ others: [ClusterMember], _ timeout: TimeAmount) -> Bool {
        let own = SemanticVersion.server.withoutPatch
        var isDowngrading = false
        for member in others {
            guard let response = first(member, "/downgrade/enabled", timeout) else { continue }
            isDowngrading = response.body.description == "true"
            break
        }
        let lowest = isDowngrading ? SemanticVersion(own.major, own.minor + 1) : VersionRules.floor
        let highest = isDowngrading ? lowest : own
        var isKnown = false
        for member in others {
            guard let response = first(member, "/version", timeout), let json = try? JSONValue(parsing: response.body),
                let version = json["etcdcluster"]?.string.flatMap({ SemanticVersion($0) })
            else { continue }
            if version < lowest || version > highest {
                logger.warn(
                    "cluster version of remote member is not compatible; too \(version < lowest ? "low" : "high")",
                    [
                        .string("remote-member-id", hexadecimal(member.id)),
                        .string("remote-member-cluster-version", version.description),
                    ])
                return false
            }
            isKnown = true
        }
        return isKnown
    }

    private func first(_ member: ClusterMember, _ path: String, _ timeout: TimeAmount) -> PeerResponse? {
        for url in member.peerURLs.compactMap({ PeerURL($0) }) {
            switch get(url, path, timeout) {
            case .success(let response) where response.status == 200: return response
            case .success: continue
            case .failure(let error):
                logger.warn(
                    "failed to reach the peer URL",
                    [
                        .string("address", url.description + path), .string("remote-member-id", hexadecimal(member.id)),
                        .error(error),
                    ])
            }
        }
        return nil
    }
}
