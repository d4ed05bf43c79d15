// Finds the cluster of a member without data that starts with `new` or `existing`. Blocks, so it must not be used on an event loop.

import EtcdBase
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdHTTPClient
import EtcdMembership
import EtcdPeerTransport
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdTransportSecurity
import NIOCore

extension EtcdServer {
    func lookUpCluster(_ client: NIOLoopBound<PeerHTTPClient>) throws -> FirstCluster {
        let loop = loop
        var configuration = configuration
        try findMembers(&configuration)
        let lookup = ClusterLookup(client, loop, logger)
        let cluster = configuration.cluster
        let election = TimeAmount.milliseconds(Int64(configuration.raft.electionMilliseconds))
        switch cluster.initialClusterState {
        case .auto, .join: preconditionFailure("AutomaticSearch finds the cluster")
        case .existing:
            let existing: ExistingCluster = try lookup.existingCluster(
                try configuration.checkedJoinMembers(), name: configuration.name, learnersMax: Int(cluster.maxLearners),
                requestTimeout: TimeAmount(configuration.raft.requestTimeout))
            try configuration.checkReadReplica(joining: existing)
            return .existing(existing)
        case .new:
            let hosts = HostResolution(logger)
            var members = try configuration.checkedBootstrapMembers(resolving: hosts.resolved)
            let urls = members.first { $0.name == configuration.name }?.peerURLs.map(\.description) ?? []
            let id = ClusterMember.identifier(peerURLs: urls, token: cluster.initialClusterToken)
            if members.count > 1,
                lookup.isBootstrapped(members, name: configuration.name, id: id, timeout: max(.seconds(1), election))
            {
                // The error has etcd's text, which does not say what is missing.
                let remedy: String =
                    "Check the member's volume. If its data are lost for good, start it with --initial-cluster-state=existing"
                logger.warn(
                    "the cluster knows this member, but it has no WAL",
                    [.string("wal-dir", configuration.effectiveWALDirectory), .string("remedy", remedy)])
                throw ServerStartError(description: "member \(hexadecimal(id)) has already been bootstrapped")
            }
            if !cluster.discovery.endpoints.isEmpty {
                logger.info("Bootstrapping cluster using v3 discovery.")
                let discoveryTLS = try discoveryClient(loop)
                defer { _ = try? loop.submit { discoveryTLS.value.stop() }.wait() }
                configuration.cluster.initialCluster = try ClusterDiscovery(
                    discoveryTLS,
                    loop,
                    cluster.discovery,
                    logger
                )
                .join(id, configuration.cluster.initialCluster)
                members = try configuration.checkedBootstrapMembers(resolving: hosts.resolved)
            }
            try configuration.checkReadReplica(joining: nil)
            return .new(members: members.map { ($0.name, $0.peerURLs.map(\.description)) }, token: cluster.initialClusterToken)
        }
    }

    /// Sets the initial cluster if a flag for discovery is set. With `--discovery-srv`, it has the members in the SRV records.
    /// With `--discovery-endpoints`, it has only this member until the others have registered.
    private func findMembers(_ configuration: inout ServerConfiguration) throws {
        let discovery = configuration.cluster.discovery
        if !discovery.endpoints.isEmpty {
            configuration.cluster.initialCluster = configuration.listen.advertisePeerURLs
                .map { "\(configuration.name)=\($0)" }.joined(separator: ",")
            configuration.cluster.initialClusterToken = discovery.token
        } else if !discovery.srvDomain.isEmpty {
            let nodes = try ServiceRecords.initialCluster(configuration)
            for node in nodes { logger.info("got bootstrap from DNS for etcd-server", [.string("node", node)]) }
            configuration.cluster.initialCluster = nodes.joined(separator: ",")
            if try !configuration.initialMembers().contains(where: { $0.name == configuration.name }) {
                throw ServerStartError(description: "cannot find local etcd member \"\(configuration.name)\" in SRV records")
            }
        }
    }

    private func discoveryClient(_ loop: any EventLoop) throws -> NIOLoopBound<PeerHTTPClient> {
        let discovery = configuration.cluster.discovery
        let settings = ClientTLSSettings(
            certificateFile: discovery.certFile, keyFile: discovery.keyFile, trustedCAFile: discovery.caCertFile,
            skipsVerification: discovery.insecureSkipTLSVerify)
        let dialTimeout = TimeAmount(discovery.dialTimeout)
        let keepAlive = KeepAlive(
            time: TimeAmount(discovery.keepAliveTime),
            timeout: TimeAmount(discovery.keepAliveTimeout)
        )
        return try loop.submit {
            let connecting = try ClientTLS(settings)
            let tls = PeerTLS(client: { host in [try connecting.handler(host: host)] }, server: { _ in })
            let dialOptions = DialOptions(timeout: dialTimeout, tls: tls, keepAlive: keepAlive)
            return NIOLoopBound(PeerHTTPClient(eventLoop: loop, dialOptions: dialOptions), eventLoop: loop)
        }.wait()
    }
}
