// What a member observes of failures that are only partial, and of its cluster.

import EtcdBBolt
import EtcdBase
package import EtcdCondition
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    /// A disk is slow from here on even if all are. It is the default interval of heartbeats.
    private static let syncMax: Duration = .milliseconds(100)

    var sicknesses: [Finding] {
        let room = StoreRoom(sizeBytes: statistics.sizeBytes, quotaBytes: quota.policy.bytes)
        let refusesWrites = quota.refusesWrites || quota.policy.admission(of: SpaceDemand(bytes: 1), statistics) == .reserved
        let behind = replica.hasStoppedApplying ? nil : vitals.entriesBehind(applied: appliedIndex)
        let found: [Finding?] = [
            stalledDisk ?? slowDisk, starvation, room.finding(refusesWrites: refusesWrites, revision: revisionToCompact), memoryFinding,
            volumeFinding,
            isAside ? Finding(.callsFail, cause: "it refuses calls until its disk answers, because it can apply no more entries") : nil,
            replica.stall.isQuorumStalled
                ? Finding(.writesStalled, cause: "no write is committed, because too few voters store entries") : nil,
            behind.map(Finding.init(entriesBehind:)),
        ]
        return found.compactMap(\.self)
    }

    var stalledDisk: Finding? {
        if isDatabaseStalled { return Finding(.diskStalled, cause: "a read of its database does not end") }
        if isLogStalled { return Finding(.diskStalled, cause: "a write of its log does not end") }
        return isStalled || databaseWait >= databaseWaitMax ? Finding(.diskStalled, cause: "a write of its database does not end") : nil
    }

    private var slowDisk: Finding? {
        let (own, others) = (vitals.cluster.own, vitals.cluster.reached.values)
        guard let sync = own.sync, sync > Self.syncMax || others.contains(where: { Vitals.isSlow(sync, beside: $0.sync) }) else {
            return nil
        }
        // The thread that syncs is starved with the rest.
        guard starvation == nil || Vitals.isSlow(sync, beside: own.lateness) else { return nil }
        return Finding(.diskSlow, cause: "its disk is slow to sync the log", detail: Self.text(median: sync))
    }

    private var starvation: Finding? {
        guard vitals.cluster.own.isStarved, let lateness = vitals.cluster.own.lateness else { return nil }
        return Finding(.processStarved, cause: "it gets too little CPU time", detail: Self.text(median: lateness))
    }

    private static func text(median: Duration) -> String { "a median of \(median.wholeNanoseconds / 1_000_000) ms" }

    package var links: MemberLinks {
        var links = MemberLinks(heard: Set(membership.members.map(\.id).filter { vitals.hears($0, now: now) }))
        for id in vitals.brokenLinks(now: now) { links.lost[id] = linkErrors[id] ?? "" }
        return links
    }

    /// The cluster as far as this member knows it without asking.
    package var observedCluster: ObservedCluster {
        var cluster = ObservedCluster(membership.members.map(observation))
        // A member without a database knows no members.
        if membership.local == nil {
            cluster.members.append(observation(ClusterMember(id: settings.services.memberID, name: settings.name, peerURLs: [])))
        }
        cluster.noSpaceAlarms = Set(alarms.list(.noSpace).map(\.memberID))
        cluster.corruptAlarms = Set(alarms.list(.corrupt).map(\.memberID))
        (cluster.revision, cluster.learnersMax) = (revisionToCompact, learnersMax)
        return cluster
    }

    private func observation(_ member: ClusterMember) -> ObservedMember {
        var observed = ObservedMember(id: member.id, name: member.name, peerURLs: member.peerURLs, isLearner: member.isLearner)
        observed.isReadReplica = isReadReplica(member.id)
        if member.id == settings.services.memberID {
            (observed.hasLeader, observed.links, observed.isDamaged) = (raftStatus.lead != 0, links, finding != nil)
            observed.findings = findings.map(FindingReport.init)
        } else if !seemsToRun(member.id) {
            observed.contact = .silent(error: "\(settings.name) has no connection there")
        }
        return observed
    }

    private func seemsToRun(_ id: MemberID) -> Bool {
        vitals.hasWitness(for: id, now: now) || connections[id] != nil && !vitals.cluster.lost.contains(id)
    }

    /// This member's part of the diagnosis, for its log.
    package var linkFindings: [Finding] {
        let broken = vitals.brokenLinks(now: now)
        return membership.members.filter { broken.contains($0.id) && seemsToRun($0.id) }.map {
            Finding(linkBetween: settings.name, $0.isStarted ? $0.name : hexadecimal($0.id), error: linkErrors[$0.id] ?? "")
        }
    }
}
