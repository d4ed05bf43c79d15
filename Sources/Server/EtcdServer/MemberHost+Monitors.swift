// Log lines about changes of the member's state, and work that is done periodically, such as automatic compaction.

import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import EtcdWAL
import FoundationEssentials
import NIOCore

extension MemberHost {
    // MARK: Events of the state machine

    func handle(_ event: StateEvent) {
        membershipChanged(event)
        let ids: [LogField] = [
            .string("cluster-id", hexadecimal(clusterID)), .string("local-member-id", hexadecimal(memberID)),
        ]
        switch event {
        case .memberAdded(let member):
            logger.info(
                "added member",
                ids + [
                    .string("added-peer-id", hexadecimal(member.id)), .strings("added-peer-peer-urls", member.peerURLs),
                    .bool("added-peer-is-learner", member.isLearner),
                ])
        case .memberPromoted(let id):
            logger.info("promote member", ids + [.string("promoted-member-id", hexadecimal(id))])
        case .memberRemoved(let id, let member):
            logger.info(
                "removed member",
                ids + [
                    .string("removed-remote-peer-id", hexadecimal(id)),
                    .strings("removed-remote-peer-urls", member?.peerURLs ?? []),
                ])
        case .memberUpdated(let member):
            logger.info(
                "updated member",
                ids + [
                    .string("updated-remote-peer-id", hexadecimal(member.id)),
                    .strings("updated-remote-peer-urls", member.peerURLs),
                ])
        case .memberPublished: break
        case .configurationRefused(let reason):
            logger.error("Validation on configuration change failed", [.error(reason)])
        case .membershipCorrected(let correction): logger.write(correction)
        case .clusterVersionSet(let from, let to): clusterVersionSet(from, to, ids)
        case .storageVersionDiffers(let cluster, let storage):
            logger.info(
                "cluster version differs from storage version.",
                [
                    .string("cluster-version", cluster.description),
                    .string("storage-version", storage?.description ?? "3.5.0"),
                ])
        case .storageVersionSet(let version):
            logger.info("updated storage version", [.string("new-storage-version", version?.description ?? "3.5.0")])
        case .downgradeSet(let state):
            logger.info(
                "downgrade info set", [.bool("enabled", state.isEnabled), .string("target-version", state.targetVersion)])
        case .alarmsChanged:
            logger.warn("alarms changed", [.strings("alarms", alarms.members.map { "\(hexadecimal($0.memberID)):\($0.alarm.name)" })])
        case .authChanged(let newEvent): logger.write(newEvent)
        // Other notices of the member report these events in more detail.
        case .quotaExceeded, .compactionBegins, .compacted: break
        case .malformedEntry(let index, let reason):
            metrics.skippedEntries += 1
            logger.error("an entry of the log could not be read", [.uint("index", index), .error(reason)])
        case .v2KeyIgnored(let key):
            logger.warn(
                "the cluster has keys of the v2 API, which this member does not keep: store them elsewhere and delete them before "
                    + "it restarts",
                [.string("key", key)])
        }
    }

    func published(_ member: ClusterMember) {
        logger.info(
            "published local member to cluster through raft",
            publishedFields(name: member.name, clientURLs: member.clientURLs) + [
                .string("cluster-id", hexadecimal(clusterID)), .duration("publish-timeout", configuration.raft.requestTimeout),
            ])
        logger.info("ready to serve client requests")
        logger.info("grpc service status changed", [.string("service", ""), .string("status", "SERVING")])
        peerComponents?.history.settle()
        whenReady?()
        whenReady = nil
    }

    /// The first fields of log lines about the publication of this member.
    func publishedFields(name: String, clientURLs: [String]) -> [LogField] {
        [
            .string("local-member-id", hexadecimal(memberID)),
            .string("local-member-attributes", "{Name:\(name) ClientURLs:[\(clientURLs.joined(separator: " "))]}"),
        ]
    }

    /// Begins to serve clients if a restarted member has found no leader. Clients can then read, take a snapshot and see the
    /// member's state, even if the majority of the cluster is lost for good.
    /// A member that applies nothing would never see itself published either.
    /// One that has never been published serves nobody, because its state may be from before authentication was enabled.
    func serveWithoutLeader() {
        // During a repair, clients only wait a little. After that, tools must not take the member for lost.
        if whenReady != nil, !condition.allows(.showState), let finding = state.finding,
            services.hasLostLeader || ![.wait, .startMembers].contains(finding.remedy.action)
        {
            whileStuck?("\(finding.code.rawValue): \(finding.cause). \(finding.remedy.text)")
        }
        guard let whenReady, services.hasLostLeader || !condition.allows(.apply) && !condition.awaitsCopy,
            membership.clusterVersion != nil, membership.local?.isStarted == true, condition.allows(.showState)
        else { return }
        logger.warn(
            services.hasLostLeader
                ? "serving clients without a leader: only serializable reads, status requests and snapshots succeed"
                : "serving clients with a damaged database: only serializable reads and status requests succeed",
            [.string("local-member-id", hexadecimal(memberID))])
        self.whenReady = nil
        whenReady()
    }

    private func clusterVersionSet(_ from: SemanticVersion?, _ to: SemanticVersion, _ ids: [LogField]) {
        let text = to.minorDescription
        if let from {
            logger.info(
                "updated cluster version", ids + [.string("from", from.minorDescription), .string("to", text)])
        } else {
            logger.info("set initial cluster version", ids + [.string("cluster-version", text)])
        }
        logger.info("enabled capabilities for version", [.string("cluster-version", text)])
        logger.info("cluster version is updated", [.string("cluster-version", text)])
        if let from, to < from {
            logger.info(
                "Cluster version downgrade detected, forcing snapshot",
                [.string("prev-cluster-version", from.description), .string("new-cluster-version", to.description)])
        }
    }

    func quotaExceeded() {
        let quota = UInt64(max(0, configuration.storage.effectiveQuotaBytes ?? 0))
        logger.warn(
            "message exceeded backend quota; raising alarm",
            [
                .uint("quota-size-bytes", quota), .string("quota-size", humanizedBytes(quota)),
                .error(EtcdError.noSpace.logText),
            ])
    }

    func handle(_ event: QuotaEvent) {
        let quota = state.quota.policy
        let fields: [LogField] = [
            .uint("quota-size-bytes", quota.bytes), .string("quota-size", humanizedBytes(quota.bytes)),
            .uint("current-db-size-bytes", statistics.sizeBytes), .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
            .int("uncommitted-bytes", state.replica.apply.state.backend.uncommittedBytes),
        ]
        switch event {
        case .nearlyReached:
            logger.warn("the database has reached \(Int(QuotaPolicy.warningPercent)) % of its quota", fields)
        case .writesRefused:
            logger.warn(QuotaMonitor.refusalText, fields + [.uint("reserve-size-bytes", quota.reserveBytes)])
        case .writesAccepted: logger.info("the database has room for ordinary writes again", fields)
        case .alarmEnds: logger.info("the database has room again; disarming the NOSPACE alarm of this member", fields)
        }
    }

    // MARK: Periodic work

    func runPeriodicTasks() {
        compactOnSchedule(Self.now())
        serveWithoutLeader()
        iterate(
            .runPeriodicTasks(unixOffset: Self.unixOffset, supportingCheckpoints: transport?.peersSupportingCheckpoints ?? []))
    }

    private func compactOnSchedule(_ now: Instant) {
        let leads = state.lessor.isPrimary
        guard let name = compactor?.name,
            let revision = compactor?.revisionToCompact(now: now, current: view.latestRevision, leads: leads)
        else { return }
        let kind = "auto \(name) compaction"
        logger.info("starting \(kind)", [.int("revision", revision)])
        propose(.compaction(CompactionRequest(revision: revision))) { [weak self] outcome in
            guard let self else { return }
            let took = LogField.duration("took", Self.now() - now)
            switch outcome {
            // `compacted` means that another request has already compacted this revision.
            case .success, .failure(.compacted):
                compactor?.compacted(revision, now: Self.now())
                logger.info("completed \(kind)", [.int("revision", revision), took])
            case .failure(let error):
                logger.warn("failed \(kind)", [.int("revision", revision), .error(error.message)])
            }
        }
    }
}
