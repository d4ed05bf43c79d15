// Transfers leadership and finishes the work of a member before it stops.
//
// A stop has this order: another member takes over leadership, clients are asked to begin no more calls, the calls in progress
// are finished, and those that are left after the request timeout are refused. Calls are finished first because the cluster
// commits their proposals in any case, so that an error would be wrong.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdServerConfiguration
import NIOCore

extension MemberHost {
    // MARK: Leadership

    /// Transfers leadership to another voter, if there is one. They are tried by priority, and then in the order of connecting.
    /// - Parameter done: called when another member leads, or when the transfer was given up.
    func handOver(_ done: @escaping @Sendable () -> Void) {
        guard raftStatus.lead == memberID else {
            log.writeTransferSkipped(leads: false)
            return done()
        }
        let voters = membership.voters.map(\.id)
        guard voters.count > 1 else {
            log.writeTransferSkipped(leads: true)
            return done()
        }
        let connected = voters.compactMap { id in transport?.activeSince(id).map { (id, $0) } }
        let ranked = connected.sorted { (state.priority(of: $1.0), $0.1) < (state.priority(of: $0.0), $1.1) }
        let targets = ranked.map { $0.0 }
        transferLeadership(to: targets[...], deadline: NIODeadline.now() + requestTimeout, done)
    }

    /// - Parameter targets: the members to try, one after the other, until one of them leads.
    private func transferLeadership(
        to targets: ArraySlice<MemberID>, deadline: NIODeadline, _ done: @escaping @Sendable () -> Void
    ) {
        guard let target = targets.first, NIODeadline.now() < deadline else {
            log.writeTransferFailed()
            return done()
        }
        log.writeTransferBegins(to: target)
        iterate(.transferLeadership(to: target))
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.scheduleRepeatedTask(initialDelay: .milliseconds(10), delay: .milliseconds(10)) { task in
            let member = bound.value
            let status = member.raftStatus
            // Raft gives a transfer up after an election timeout.
            let isGivenUp = status.lead == member.memberID && status.leadTransferee == 0
            let hasLeader = status.lead != 0 && status.lead != member.memberID
            guard hasLeader || isGivenUp || NIODeadline.now() >= deadline else { return }
            task.cancel()
            guard hasLeader else { return member.transferLeadership(to: targets.dropFirst(), deadline: deadline, done) }
            member.lifecycle.handOver()
            member.log.writeTransferEnds(to: target)
            done()
        }
    }

    // MARK: The stop

    /// Called when the removal of this member has been applied. Without `auto`, also when a peer reports it.
    func localMemberWasRemoved() {
        guard lifecycle.remove() else { return }
        log.writeRemoved()
        keeper?.removed()
        callbacks.removed()
    }

    /// Finishes the calls in progress, and asks clients to begin no new ones.
    /// - Parameter done: called when no call is in progress any more, at the latest after the request timeout.
    func drain(_ done: @escaping @Sendable () -> Void) {
        clientLoops.announceShutDown()
        iterate(.beginDraining)
        let begun = NIODeadline.now()
        let heartbeat = TimeAmount.milliseconds(Int64(configuration.raft.heartbeatMilliseconds))
        finishCalls(earliest: begun + lifecycle.drainTimeMin(heartbeat: heartbeat), latest: begun + requestTimeout, done)
    }

    private func finishCalls(earliest: NIODeadline, latest: NIODeadline, _ done: @escaping @Sendable () -> Void) {
        let areClientsBusy = clientLoops.isBusy(on: eventLoop)
        areClientsBusy.assumeIsolated().whenSuccess { [self] isBusy in
            let now = NIODeadline.now()
            if lifecycle.ignoresEvents || now >= latest || (now >= earliest && !services.hasPendingProposals && !isBusy) { return done() }
            eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(10)) { [self] in
                finishCalls(earliest: earliest, latest: latest, done)
            }
        }
    }
}
