// Draws the consequences of disks that hang. A member serves on for as long as it can apply entries, and then steps aside.

import EtcdBase
import EtcdLease
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

extension Member {
    /// Called with every tick.
    mutating func recordStall() {
        // Load balancers drop members whose probes fail, and clients that wait for a write may renew nothing meanwhile.
        if state.stallError == nil {
            state.replica.resumeLeases(now: state.now)
        } else {
            state.replica.pauseLeases(since: state.now)
        }
        if state.isStalled != (state.stalledSince != nil) {
            state.stalledSince = state.isStalled ? state.now : nil
            state.record(.stallChanged)
        }
        guard state.isAside != mustStepAside else { return }
        state.isAside.toggle()
        services.health.isAside = state.isAside
        guard state.isAside else { return }
        // Renewals of leases go on, because the leader decides them.
        services.watches.endResumableStreams()
        services.shared.reads.failAll(.unhealthy, state.now)
    }

    /// A candidate whose disk hangs follows no leader of an earlier term. The clients of a single member have nowhere to go.
    private var mustStepAside: Bool {
        state.isStalled && (state.replica.stall.isStuck || services.hasLostLeader) && state.membership.members.count > 1
    }
}

extension MemberState {
    /// A sync of a large commit can take seconds on a sound disk.
    var databaseWaitMax: Duration { max(.seconds(5), settings.services.electionTimeout) }

    /// Whether a write of the database hangs, and the clients would be better off at the other members.
    /// - Parameter isBacklogFull: whether clients already wait for that write.
    func isStalledByDatabase(isBacklogFull: Bool) -> Bool {
        guard databaseWait >= (isBacklogFull ? settings.services.electionTimeout : databaseWaitMax) else { return false }
        let voters: [ClusterMember] = membership.voters
        return voters.count { $0.id != settings.services.memberID && hasSoundDisks($0.id) } > voters.count / 2
    }

    /// A member of Go etcd does not tell.
    private func hasSoundDisks(_ id: MemberID) -> Bool {
        guard connections[id] != nil, !vitals.cluster.lost.contains(id) else { return false }
        return vitals.cluster.reached[id].map { !$0.isStalled && !$0.hasSlowDatabase } ?? true
    }
}
