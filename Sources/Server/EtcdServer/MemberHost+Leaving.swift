// Transfers leadership if the disk hangs, and finishes the work of a member before it stops.
//
// A stop has this order: another member takes over leadership, clients are asked to begin no more calls, the calls in progress
// are finished, and those that are left after the request timeout are refused. Calls are finished first because the cluster
// commits their proposals in any case, so that an error would be wrong.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdPeerTransport
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore

extension MemberHost {
    // MARK: A disk that hangs

    var isStalled: Bool { state.isStalled }
    var walDirectory: String { configuration.effectiveWALDirectory }

    /// How long the disk has been hanging; zero if it works.
    var stalledFor: Duration {
        guard isStalled else { return .zero }
        let ticks: Int64 = Int64(state.replica.stall.stalledTicks)
        return max(.milliseconds(Int64(configuration.raft.heartbeatMilliseconds) * ticks), state.databaseWait)
    }

    func recordStall() {
        let fields: [LogField] = [
            .string("local-member-id", hexadecimal(memberID)), .string("wal-dir", walDirectory),
        ]
        guard isStalled else { return logger.info("the disk answers again", fields) }
        if state.isDatabaseStalled || !state.isLogStalled {
            return logger.warn(
                state.isDatabaseStalled
                    ? "the disk does not answer; entries wait for a read of the database"
                    : "the disk does not answer; changes wait for a write of the database",
                [fields[0], .string("data-dir", configuration.dataDirectory), .duration("waiting", stalledFor)])
        }
        logger.warn("the disk does not answer; entries wait to become durable", fields + [.duration("waiting", stalledFor)])
    }

    // MARK: Leadership

    /// Transfers leadership to another voter, if there is one. They are tried by priority, and then in the order of connecting.
    /// - Parameter done: called when another member leads, or when the transfer was given up.
    func handOver(_ done: @escaping @Sendable () -> Void) {
        let ids: [LogField] = [
            .string("local-member-id", hexadecimal(memberID)), .string("current-leader-member-id", hexadecimal(raftStatus.lead)),
        ]
        guard raftStatus.lead == memberID else {
            logger.info("skipped leadership transfer; local server is not leader", ids)
            return done()
        }
        let voters = membership.voters.map(\.id)
        guard voters.count > 1 else {
            logger.info("skipped leadership transfer for single voting member cluster", ids)
            return done()
        }
        let connected = voters.compactMap { id in transport?.activeSince(id).map { (id, $0) } }
        let ranked = connected.sorted { (priority(of: $1.0), $0.1) < (priority(of: $0.0), $1.1) }
        let targets = ranked.map { $0.0 }
        transferLeadership(to: targets[...], deadline: NIODeadline.now() + requestTimeout, done)
    }

    /// - Parameter targets: the members to try, one after the other, until one of them leads.
    private func transferLeadership(
        to targets: ArraySlice<MemberID>, deadline: NIODeadline, _ done: @escaping @Sendable () -> Void
    ) {
        guard let target = targets.first, NIODeadline.now() < deadline else {
            logger.warn(
                "leadership transfer failed",
                [.string("local-member-id", hexadecimal(memberID)), .error(EtcdError.unhealthy.message)])
            return done()
        }
        logTransfer("leadership transfer starting", target)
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
            member.logTransfer("leadership transfer finished", target)
            done()
        }
    }

    func logTransfer(_ text: String, _ target: MemberID) {
        logger.info(
            text,
            [
                .string("local-member-id", hexadecimal(memberID)),
                .string("current-leader-member-id", hexadecimal(raftStatus.lead)),
                .string("transferee-member-id", hexadecimal(target)),
            ])
    }

    // MARK: The stop

    /// Called when the removal of this member has been applied. Without `auto`, also when a peer reports it.
    func localMemberWasRemoved() {
        guard lifecycle.remove() else { return }
        logger.warn("server error", [.error("the member has been permanently removed from the cluster")])
        logger.warn("data-dir used by this member must be removed")
        peerComponents?.keeper?.removed()
        callbacks.removed()
    }

    /// Finishes the calls in progress, and asks clients to begin no new ones.
    /// - Parameter done: called when no call is in progress any more, at the latest after the request timeout.
    func drain(_ done: @escaping @Sendable () -> Void) {
        clientLoops?.announceShutDown()
        iterate(.beginDraining)
        let begun = NIODeadline.now()
        let heartbeat = TimeAmount.milliseconds(Int64(configuration.raft.heartbeatMilliseconds))
        finishCalls(earliest: begun + lifecycle.drainTimeMin(heartbeat: heartbeat), latest: begun + requestTimeout, done)
    }

    private func finishCalls(earliest: NIODeadline, latest: NIODeadline, _ done: @escaping @Sendable () -> Void) {
        let areClientsBusy = clientLoops?.isBusy(on: eventLoop) ?? eventLoop.makeSucceededFuture(false)
        areClientsBusy.assumeIsolated().whenSuccess { [self] isBusy in
            let now = NIODeadline.now()
            if lifecycle.ignoresEvents || now >= latest || (now >= earliest && !services.hasPendingProposals && !isBusy) { return done() }
            eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(10)) { [self] in
                finishCalls(earliest: earliest, latest: latest, done)
            }
        }
    }
}
