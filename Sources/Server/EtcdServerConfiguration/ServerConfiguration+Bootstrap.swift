// The members of a new cluster according to the configuration, and etcd's checks of them. They are only used while the member
// has no data; a restart ignores them.
import EtcdGoCompatibility
import EtcdServerLog

/// A member of the initial cluster.
package struct InitialMember: Sendable, Equatable {
    package let name: String
    /// The member's peer URLs, sorted by their text.
    package let peerURLs: [EndpointURL]
}

extension ServerConfiguration {
    /// The members in `--initial-cluster`, sorted by name. A name may occur several times there, once per URL.
    package func initialMembers() throws(ConfigurationError) -> [InitialMember] {
        var urlTexts: [String: [String]] = [:]
        for entry in cluster.initialCluster.split(separator: ",") {
            let parts = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            urlTexts[String(parts[0]), default: []].append(parts.count == 2 ? String(parts[1]) : "")
        }
        var members: [InitialMember] = []
        for (name, texts) in urlTexts.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            do throws(EndpointURLError) {
                members.append(InitialMember(name: name, peerURLs: try EndpointURL.list(texts)))
            } catch {
                throw ConfigurationError("error setting up initial cluster: \(error.description)")
            }
        }
        return members
    }

    /// The value of `--initial-cluster` for a cluster with only this member.
    var initialClusterFromName: String {
        let name = name.isEmpty ? Self.defaultName : name
        return listen.advertisePeerURLs.map { "\(name)=\($0)" }.joined(separator: ",")
    }

    /// Whether `--initial-cluster` has this member at the default peer URL, so that `checkAdvertised` would refuse the machine's own
    /// address. A member that joins with `existing` is not checked.
    var isListedAtLocalPeer: Bool {
        guard cluster.initialClusterState != .existing, listen.peerURLs.first?.port == EndpointURL.localPeer.port else { return false }
        guard let urls = try? localMember(of: initialMembers()).peerURLs, urls.count == 1 else { return false }
        let spellings = ["localhost", "127.0.0.1", "[::1]"].map { "\($0):\(EndpointURL.localPeer.port)" }
        return spellings.contains(urls[0].normalized.host.lowercased())
    }

    /// The checks before a new cluster is bootstrapped.
    /// - Parameter resolve: replaces the host name of a URL by its address; returns nil if it cannot be resolved. May block.
    /// - Returns: the members.
    package func checkedBootstrapMembers(
        resolving resolve: (EndpointURL) -> EndpointURL? = { $0 }
    ) throws(ConfigurationError) -> [InitialMember] {
        try checkRemovedBootstrapSettings()
        let members = try initialMembers()
        let local = try localMember(of: members)
        try checkAdvertised(local, resolve)
        try checkDuplicates(members)
        return members
    }

    /// The checks before this member joins a running cluster.
    /// - Returns: the members.
    package func checkedJoinMembers() throws(ConfigurationError) -> [InitialMember] {
        try checkRemovedBootstrapSettings()
        let members = try initialMembers()
        _ = try localMember(of: members)
        try checkDuplicates(members)
        if !cluster.discovery.endpoints.isEmpty {
            throw ConfigurationError("discovery URL should not be set when joining existing initial cluster")
        }
        return members
    }

    /// Rejects settings of etcd 3.5 that would make a new member a proxy, or let it find its cluster through v2 discovery. A
    /// member with data ignores both settings, as in 3.5.
    private func checkRemovedBootstrapSettings() throws(ConfigurationError) {
        if removed.proxy != "off" { throw FlagTable.unsupported("proxy", in: self) }
        if cluster.initialCluster.isEmpty, !removed.discoveryURL.isEmpty {
            throw FlagTable.unsupported("discovery", in: self)
        }
    }

    private func localMember(of members: [InitialMember]) throws(ConfigurationError) -> InitialMember {
        guard let local = members.first(where: { $0.name == name }) else {
            throw ConfigurationError("couldn't find local name \(goQuoted(name)) in the initial cluster configuration")
        }
        return local
    }

    /// Checks that the member advertises the peer URLs that `--initial-cluster` has for it. Host names may differ if they
    /// resolve to the same addresses.
    private func checkAdvertised(
        _ local: InitialMember,
        _ resolve: (EndpointURL) -> EndpointURL?
    ) throws(ConfigurationError) {
        let configured = local.peerURLs.map(\.description)
        let advertised = listen.advertisePeerURLs.map(\.description).sorted()
        if configured == advertised { return }
        var reason = "len(\(Self.quotedList(advertised))) != len(\(Self.quotedList(configured)))"
        if configured.count == advertised.count {
            let ours = listen.advertisePeerURLs.compactMap { resolve($0)?.normalized.description }.sorted()
            let theirs = local.peerURLs.compactMap { resolve($0)?.normalized.description }.sorted()
            if ours.count < advertised.count || theirs.count < configured.count {
                reason = "context deadline exceeded"
            } else if let (one, other) = zip(ours, theirs).first(where: { $0 != $1 }) {
                reason = "resolved urls: \(goQuoted(one)) != \(goQuoted(other))"
            } else {
                return
            }
        }
        let notAdvertised = configured.filter { !advertised.contains($0) }
        if !notAdvertised.isEmpty {
            let missing = notAdvertised.map { "\(name)=\($0)" }.joined(separator: ",")
            throw ConfigurationError(
                "--initial-cluster has \(missing) but missing from "
                    + "--initial-advertise-peer-urls=\(advertised.joined(separator: ",")) (\(reason))"
            )
        }
        let notConfigured = advertised.filter { !configured.contains($0) }
        let cluster = advertised.map { "\(name)=\($0)" }.joined(separator: ",")
        throw ConfigurationError(
            "--initial-advertise-peer-urls has \(notConfigured.joined(separator: ",")) but missing from "
                + "--initial-cluster=\(cluster)"
        )
    }

    private func checkDuplicates(_ members: [InitialMember]) throws(ConfigurationError) {
        var seen: Set<String> = []
        for url in members.flatMap(\.peerURLs) where !seen.insert(url.normalized.description).inserted {
            let all = members.flatMap { member in member.peerURLs.map { "\(member.name)=\($0)" } }.sorted()
            throw ConfigurationError("initial cluster \(all.joined(separator: ",")) has duplicate url")
        }
    }

    private static func quotedList(_ texts: [String]) -> String {
        "[" + texts.map(goQuoted).joined(separator: " ") + "]"
    }
}
