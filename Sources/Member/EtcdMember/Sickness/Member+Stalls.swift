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
            state.replica.apply.state.lessor.resume(now: state.now)
        } else {
            state.replica.apply.state.lessor.pause(since: state.now)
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
