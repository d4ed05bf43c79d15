// Log lines about elections, transfers of leadership, and the slow disks that lead to them.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMessages
import EtcdRaft
import EtcdServerConfiguration
import EtcdServerLog

extension MemberLog {
    private var leaderID: LogField { .string("current-leader-member-id", hexadecimal(state.raftStatus.lead)) }
    private var heartbeat: Duration { .milliseconds(Int64(configuration.raft.heartbeatMilliseconds)) }

    // MARK: Elections

    func writeTickAdvanceBegins() {
        let ticks = LogField.int("election-ticks", configuration.raft.electionTicks)
        if configuration.raft.initialElectionTickAdvance {
            logger.info("starting initial election tick advance", [ticks])
        } else {
            logger.info("skipping initial election tick advance", [localID, ticks])
        }
    }

    /// - Parameter activeMembers: the other members that are connected; nil in a cluster of one.
    func writeTicksAdvanced(activeMembers: Int?) {
        let ticks = configuration.raft.electionTicks
        let fields: [LogField] = [
            localID, .int("forward-ticks", ticks - 1), .duration("forward-duration", heartbeat * (ticks - 1)),
            .int("election-ticks", ticks), .duration("election-timeout", heartbeat * ticks),
        ]
        guard let activeMembers else { return logger.info("started as single-node; fast-forwarding election ticks", fields) }
        logger.info("initialized peer connections; fast-forwarding election ticks", fields + [.int("active-remote-members", activeMembers)])
    }

    func writeEarlyElection(without leader: MemberID) {
        logger.warn(
            "the leader refuses connections; starting an election without waiting for the election timeout",
            [localID, .string("leader-id", hexadecimal(leader))])
    }

    /// The member goes on, because the quorum may need it.
    func writeReadReplicaVotes() {
        logger.warn(
            "--read-replica has no effect, because this member is a voter; to make it a replica, remove it and add it as a learner",
            [localID])
    }

    // MARK: Transfers

    func writeTransferBegins(to target: MemberID) { writeTransfer("leadership transfer starting", target) }

    func writeTransferEnds(to target: MemberID) { writeTransfer("leadership transfer finished", target) }

    func writeTransferFailed() { logger.warn("leadership transfer failed", [localID, .error(EtcdError.unhealthy.message)]) }

    /// - Parameter leads: true if this member is the only voter.
    func writeTransferSkipped(leads: Bool) {
        logger.info(
            leads
                ? "skipped leadership transfer for single voting member cluster"
                : "skipped leadership transfer; local server is not leader",
            [localID, leaderID])
    }

    func writeHandover(to target: MemberID, _ reason: HandoverReason) {
        switch reason {
        case .reach: writeTransfer("moving leadership to a member that reaches more members", target)
        case .slowness: writeTransfer("moving leadership to a member that is much quicker", target)
        case .priority:
            logger.info(
                "moving leadership to a member with a higher priority",
                [
                    localID, leaderID, .int("leader-priority", state.priority(of: state.raftStatus.lead)),
                    .string("transferee-member-id", hexadecimal(target)), .int("transferee-priority", state.priority(of: target)),
                ])
        }
    }

    private func writeTransfer(_ text: String, _ target: MemberID) {
        logger.info(text, [localID, leaderID, .string("transferee-member-id", hexadecimal(target))])
    }

    // MARK: Slow disks

    func writeStall() {
        let fields: [LogField] = [localID, .string("wal-dir", configuration.effectiveWALDirectory)]
        guard state.isStalled else { return logger.info("the disk answers again", fields) }
        let waiting = LogField.duration("waiting", state.stalledFor(heartbeat: heartbeat))
        if state.isDatabaseStalled || !state.isLogStalled {
            return logger.warn(
                state.isDatabaseStalled
                    ? "the disk does not answer; entries wait for a read of the database"
                    : "the disk does not answer; changes wait for a write of the database",
                [localID, .string("data-dir", configuration.dataDirectory), waiting])
        }
        logger.warn("the disk does not answer; entries wait to become durable", fields + [waiting])
    }

    func writeSlowSync(took: Duration, expected: Duration) {
        logger.warn("slow fdatasync", [.duration("took", took), .duration("expected-duration", expected)])
    }

    func writeLateHeartbeat(to member: MemberID, by excess: Duration) {
        logger.warn(
            "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk",
            [
                .string("to", hexadecimal(member)), .duration("heartbeat-interval", heartbeat),
                .duration("expected-duration", heartbeat * 2), .duration("exceeded-duration", excess),
            ])
    }
}
