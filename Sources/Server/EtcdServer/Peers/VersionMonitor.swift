// The leader's periodic check of the members' versions: it sets the cluster version, and ends a downgrade that is complete.

import EtcdBase
import EtcdHTTPClient
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import NIOCore

/// Confined to the member's event loop.
final class VersionMonitor {
    private enum Check { case clusterVersion, downgrade }

    private unowned let member: MemberHost
    /// Both checks may always be due together, so one must not keep the other from running.
    private var running: Set<Check> = []
    /// The time between two checks. As in etcd, it is a second less than the write timeout of peer connections.
    static let interval: TimeAmount = .seconds(4)

    init(_ member: MemberHost) {
        self.member = member
    }

    private var ceiling: SemanticVersion? {
        member.configuration.cluster.versionCeiling.flatMap { SemanticVersion($0.rawValue, minorIsEnough: true) }
    }

    /// Raises the cluster version to the lowest version among the members, or lowers it for a downgrade.
    func updateClusterVersion() {
        guard member.raftStatus.lead == member.memberID, !member.state.replica.hasStoppedApplying else { return }
        fetchLowestVersion { [self] lowest in
            guard member.raftStatus.lead == member.memberID else { return }
            let current = member.membership.clusterVersion
            guard
                let next = VersionRules.nextClusterVersion(
                    current: current, lowestMember: lowest, downgrade: member.membership.downgrade, ceiling: ceiling)
            else { return }
            if let current {
                member.logger.info(
                    "updating cluster version using v3 API",
                    [.string("from", current.minorDescription), .string("to", next.minorDescription)])
            } else {
                member.logger.info(
                    "setting up initial cluster version using v3 API", [.string("cluster-version", next.minorDescription)])
            }
            member.post(.propose(.clusterVersionSet(ClusterVersionSetRequest(version: next.description))))
        }
    }

    /// Ends a downgrade when all members run its target version.
    func endDowngrade() {
        let downgrade = member.membership.downgrade
        guard member.raftStatus.lead == member.memberID, !member.state.replica.hasStoppedApplying, downgrade.isEnabled,
            let target = SemanticVersion(downgrade.targetVersion)
        else { return }
        fetchVersions(for: .downgrade) { [self] versions in
            guard member.membership.downgrade.isEnabled, versions.allSatisfy({ $0?.withoutPatch == target.withoutPatch }) else { return }
            member.logger.info("the cluster has been downgraded", [.string("cluster-version", target.description)])
            member.post(.propose(.downgradeInfoSet(DowngradeInfoSetRequest())))
        }
    }

    /// - Parameter body: gets the lowest version, or nil if the version of a member is unknown.
    private func fetchLowestVersion(_ body: @escaping (SemanticVersion?) -> Void) {
        fetchVersions(for: .clusterVersion) { versions in
            let known = versions.compactMap { $0 }
            body(known.count == versions.count ? known.min() : nil)
        }
    }

    private func fetchVersions(for check: Check, _ body: @escaping ([SemanticVersion?]) -> Void) {
        let others = member.membership.members.filter { $0.id != member.memberID }
        if others.isEmpty { return body([.server]) }
        guard let client = member.transport?.poller, running.insert(check).inserted else { return }
        PeerFanout(client: client, timeout: member.requestTimeout).send(others, "GET", "/version") { [weak self] responses in
            guard let self else { return }
            running.remove(check)
            let versions = responses.map { member, response -> SemanticVersion? in
                let version = response.flatMap { try? JSONValue(parsing: $0.body) }?["etcdserver"]?.string.flatMap { SemanticVersion($0) }
                if version == nil {
                    self.member.logger.warn("failed to get version", [.string("remote-member-id", hexadecimal(member.id))])
                } else if let version, version > .server {
                    self.member.logger.warn(
                        "leader found higher-versioned member",
                        [
                            .string("local-member-version", SemanticVersion.server.description),
                            .string("remote-member-id", hexadecimal(member.id)),
                            .string("remote-member-version", version.description),
                        ])
                }
                return version
            }
            body(versions + [.server])
        }
    }
}
