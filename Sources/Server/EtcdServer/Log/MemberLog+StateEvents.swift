// Log lines about the events of the state machine: members, versions, alarms and users.

import EtcdBase
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdServerLog
import EtcdStateMachine

extension MemberLog {
    func write(_ event: StateEvent) {
        let ids: [LogField] = [clusterID, localID]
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
        case .clusterVersionSet(let from, let to): writeClusterVersion(from, to, ids)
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
            let alarms = state.alarms.members.map { "\(hexadecimal($0.memberID)):\($0.alarm.name)" }
            logger.warn("alarms changed", [.strings("alarms", alarms)])
        case .authChanged(let newEvent): logger.write(newEvent)
        // Other notices of the member report these events in more detail.
        case .quotaExceeded, .compactionBegins, .compacted: break
        case .revisionRaised(let old, let new, let byClock):
            let fields: [LogField] = [.int("revision", old), .int("new-revision", new)]
            if byClock {
                logger.info("raised the revision, because the cluster was made from earlier data", fields)
            } else {
                logger.warn(
                    "raised the revision by a fixed number, because the clock is wrong or the data are ahead of it; clients that have "
                        + "seen a higher revision must be restarted", fields)
            }
        case .malformedEntry(let index, let reason):
            logger.error("an entry of the log could not be read", [.uint("index", index), .error(reason)])
        case .v2KeyIgnored(let key):
            logger.warn(
                "the cluster has keys of the v2 API, which this member does not keep: store them elsewhere and delete them before "
                    + "it restarts",
                [.string("key", key)])
        }
    }

    private func writeClusterVersion(_ from: SemanticVersion?, _ to: SemanticVersion, _ ids: [LogField]) {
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
}
