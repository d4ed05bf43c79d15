// The settings of members that found, join and heal their cluster by themselves: `--initial-cluster-state=auto` and `join`.

import EtcdGoCompatibility

extension ClusterConfiguration {
    package var looksAfterMembers: Bool { initialClusterState == .auto || initialClusterState == .join }

    /// The IDs in `--recover-without`; nil if it has something else.
    package var lostVoters: Set<UInt64>? {
        let texts = lostVoterText.listItems
        let ids = texts.compactMap { $0.allSatisfy(\.isHexDigit) ? UInt64($0, radix: 16) : nil }
        return ids.count == texts.count && !ids.contains(0) ? Set(ids) : nil
    }

    func checkJoining() throws(ConfigurationError) {
        if !lostVoterText.isEmpty {
            if lostVoters?.isEmpty ?? true {
                throw ConfigurationError("--recover-without must be the hexadecimal ID of a member (set to \(goQuoted(lostVoterText)))")
            }
            if forceNewCluster { throw ConfigurationError("--recover-without and --force-new-cluster cannot be set together") }
        }
        guard looksAfterMembers else {
            if allowsUnverifiedJoin { throw ConfigurationError("--allow-unverified-join needs --initial-cluster-state=auto or join") }
            if !noBootstrapReason.isEmpty { throw ConfigurationError("--no-bootstrap-reason needs --initial-cluster-state=auto or join") }
            if !rootPasswordFile.isEmpty {
                throw ConfigurationError("--initial-root-password-file needs --initial-cluster-state=auto or join")
            }
            return
        }
        let state = "--initial-cluster-state=\(initialClusterStateText)"
        if !discovery.endpoints.isEmpty {
            throw ConfigurationError("\(state) needs --initial-cluster or --discovery-srv, and cannot use --discovery-endpoints")
        }
        if maxLearners < 1 { throw ConfigurationError("\(state) needs --max-learners of at least 1, because members join as learners") }
    }
}

extension ServerConfiguration {
    /// The members of `--initial-cluster` in their given order.
    package func listedMembers() throws(ConfigurationError) -> [InitialMember] {
        let names = cluster.initialCluster.split(separator: ",").map { String($0.prefix { $0 != "=" }) }
        return try initialMembers().sorted { names.firstIndex(of: $0.name) ?? 0 < names.firstIndex(of: $1.name) ?? 0 }
    }

    /// The checks before a member without data asks the others. One that never founds need not be in the list.
    /// - Parameter resolve: see `checkedBootstrapMembers`.
    package func checkedListedMembers(resolving resolve: (EndpointURL) -> EndpointURL? = { $0 }) throws(ConfigurationError)
        -> [InitialMember]
    {
        let members = try listedMembers()
        guard isSet("initial-cluster"), !members.isEmpty else {
            throw ConfigurationError(
                "--initial-cluster-state=\(cluster.initialClusterStateText) needs --initial-cluster or --discovery-srv, to know whom to ask"
            )
        }
        let isListed = members.contains { $0.name == name || $0.peerURLs.contains(where: listen.advertisePeerURLs.contains) }
        if isListed || cluster.initialClusterState == .auto && !cluster.isReadReplica {
            _ = try checkedBootstrapMembers(resolving: resolve)
        }
        return members
    }

    /// Whether each connection to the peer port has shown a certificate that an authority has issued.
    package var verifiesPeers: Bool {
        let tls = security.peer
        return listen.peerURLs.allSatisfy(\.isTLS) && !tls.certFile.isEmpty && !tls.trustedCAFile.isEmpty
    }

    /// Whether members may join although authentication is enabled.
    package var trustsPeers: Bool { verifiesPeers || cluster.allowsUnverifiedJoin }

    /// Whether `--initial-cluster` names other members, or SRV records may.
    package var listsOthers: Bool {
        !cluster.discovery.srvDomain.isEmpty || ((try? listedMembers()) ?? []).contains { $0.name != name }
    }

    func checkRootPassword() throws(ConfigurationError) {
        // The default list does not have the member's name yet.
        guard !cluster.rootPasswordFile.isEmpty, cluster.initialCluster != ClusterConfiguration().initialCluster, listsOthers, !trustsPeers
        else { return }
        throw ConfigurationError(
            "with several members, --initial-root-password-file needs https peer URLs with --peer-trusted-ca-file, or "
                + "--allow-unverified-join: otherwise no member could join once authentication is enabled")
    }

    /// Whether the authority of the clients' certificates is also that of the members, without a limit to certain names.
    package var clientsMayUsePeerPort: Bool {
        let tls = security.peer
        return verifiesPeers && tls.trustedCAFile == security.client.trustedCAFile && tls.allowedCommonNames.isEmpty
            && tls.allowedHostnames.isEmpty
    }
}
