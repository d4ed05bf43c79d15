// The log lines that a member writes between its bootstrap and its first client.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine

extension MemberLog {
    /// - Parameter peerAddresses: the addresses on which this member listens for the others.
    func announce(peerAddresses: [String]) {
        announceQuota()
        announceMemoryLimit()
        announceDefaults()
        logger.info(
            "starting etcd server",
            [
                localID, .string("local-server-version", SemanticVersion.server.description),
                .string("cluster-version", state.membership.clusterVersion?.minorDescription ?? "to_be_decided"),
            ])
        func texts(_ urls: [EndpointURL]) -> [String] { urls.map(\.description) }
        let listen = configuration.listen
        logger.info(
            "now serving peer/client/metrics",
            [
                localID, .strings("initial-advertise-peer-urls", texts(listen.advertisePeerURLs)),
                .strings("listen-peer-urls", texts(listen.peerURLs)),
                .strings("advertise-client-urls", texts(listen.advertiseClientURLs)),
                .strings("listen-client-urls", texts(listen.clientURLs)),
                .strings("listen-metrics-urls", texts(listen.metricsURLs)),
            ])
        for address in peerAddresses {
            logger.info("serving peer traffic", [.string("address", address)])
            logger.info("cmux::serve", [.string("address", address)])
        }
        for (directory, suffix, keep) in [
            (configuration.snapshotDirectory, "snap", configuration.raft.maxSnapshots),
            (configuration.effectiveWALDirectory, "wal", configuration.raft.maxWALs),
        ] where keep > 0 {
            logger.info(
                "started to purge file",
                [
                    .string("dir", directory), .string("suffix", suffix), .uint("max", keep),
                    .duration("interval", Duration.seconds(30)),
                ])
        }
    }

    private func announceDefaults() {
        let raft = configuration.raft
        if raft.snapshotCount == 0 {
            logger.info(
                "updating snapshot-count to default",
                [.uint("given-snapshot-count", 0), .uint("updated-snapshot-count", raft.effectiveSnapshotCount)])
        }
        if raft.snapshotCatchUpEntries == 0 {
            logger.info(
                "updating snapshot catch-up entries to default",
                [.uint("given-snapshot-catchup-entries", 0), .uint("updated-snapshot-catchup-entries", raft.effectiveCatchUpEntries)])
        }
    }

    private func announceQuota() {
        let storage = configuration.storage
        let quota = storage.effectiveQuotaBytes ?? 0
        func size(_ key: String, _ bytes: Int64) -> [LogField] {
            [.int("\(key)-bytes", bytes), .string(key, humanizedBytes(UInt64(max(0, bytes))))]
        }
        let fields: [LogField] = [.string("quota-name", "v3-applier")]
        if quota <= 0 {
            logger.info("disabled backend quota", fields + [.int("quota-size-bytes", quota)])
        } else if storage.quotaBackendBytes == 0 {
            logger.info("enabled backend quota with default value", fields + size("quota-size", quota))
        } else {
            if quota > StorageConfiguration.suggestedQuotaBytesMaximum {
                logger.warn(
                    "quota exceeds the maximum value",
                    fields + size("quota-size", quota)
                        + size("quota-maximum-size", StorageConfiguration.suggestedQuotaBytesMaximum))
            }
            logger.info("enabled backend quota", fields + size("quota-size", quota))
        }
    }

    // MARK: Serving clients

    func writePublished(_ member: ClusterMember) {
        logger.info(
            "published local member to cluster through raft",
            publishedFields(name: member.name, clientURLs: member.clientURLs) + [
                clusterID, .duration("publish-timeout", configuration.raft.requestTimeout),
            ])
        logger.info("ready to serve client requests")
        logger.info("grpc service status changed", [.string("service", ""), .string("status", "SERVING")])
    }

    /// The first fields of log lines about the publication of this member.
    private func publishedFields(name: String, clientURLs: [String]) -> [LogField] {
        [
            localID,
            .string("local-member-attributes", "{Name:\(name) ClientURLs:[\(clientURLs.joined(separator: " "))]}"),
        ]
    }

    func writePublishingTimedOut() {
        logger.warn(
            "failed to publish local member to cluster through raft",
            publishedFields(name: state.settings.name, clientURLs: state.settings.clientURLs) + [
                .duration("publish-timeout", configuration.raft.requestTimeout), .error(EtcdError.timeout.message),
            ])
    }

    func writeServesUnready(hasLostLeader: Bool) {
        logger.warn(
            hasLostLeader
                ? "serving clients without a leader: only serializable reads, status requests and snapshots succeed"
                : "serving clients with a damaged database: only serializable reads and status requests succeed",
            [localID])
    }
}
