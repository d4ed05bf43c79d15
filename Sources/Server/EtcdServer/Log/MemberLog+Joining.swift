// Log lines about the notices of `MembershipKeeper`, and about its flags.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdServerConfiguration
import EtcdServerLog

extension MemberLog {
    func write(_ notice: KeeperNotice) {
        switch notice {
        case .superseded:
            logger.warn("another cluster has been founded; this learner holds no client's write, and starts afresh")
        case .saidToBeRemoved(let voters):
            logger.warn("voters list this member as removed, and leave it no quorum", [.strings("voters", voters)])
        case .doubtsRemoval(let voters):
            logger.warn(
                "a peer or a proxy refuses this member as removed; it goes on, because too few voters confirm that",
                [.strings("confirmed-by", voters)])
        case .ready: break
        case .tookOrigin(let origin):
            logger.info("noted the origin of the cluster", [.string("origin", origin.description)])
        case .originNotWritten(let error): logger.warn("failed to note the origin of the cluster", [.error(error)])
        case .noteNotWritten(let error): logger.error("failed to note why this member stops", [.error(error)])
        case .noteNotRemoved(let error): logger.warn("failed to remove the note of this member's standing", [.error(error)])
        case .flagsNotNoted(let error): logger.warn("failed to note the peer URLs and the limits of learners", [.error(error)])
        case .gateStaysClosed(let reason, let isWarning):
            logger.log(isWarning ? .warn : .info, "waiting for more voters", [.string("reason", reason)])
        case .waitsToMove(let reason): logger.warn("waiting to move to the new peer URLs", [.string("reason", reason)])
        case .moved(let urls): logger.info("moved to the new peer URLs", [.strings("peer-urls", urls)])
        case .waitsForPromotion(let reason, let isWarning):
            logger.log(isWarning ? .warn : .info, "waiting to be promoted", [.string("reason", reason)])
        case .promoted: logger.info("promoted to a voter")
        case .nobodyElected(let finding): logger.warn(finding.cause, finding.fields)
        case .otherVoterMissing(let voter, let id, let isLost):
            logger.warn(
                isLost ? "the other voter is lost" : "the other voter does not answer; if it is lost for good, recover",
                [.string("voter", voter.label), .string("recovery", "start this member again with \(JoinService.recovery(without: id))")])
        case .otherCluster(let members):
            logger.warn(
                "listed members are in another cluster; stop the members of the wrong one, and move their data directories away",
                [clusterID, .strings("members", members)])
        case .admitsNobody:
            logger.warn(
                "this member admits no others, so none heals: authentication is enabled, and the peer port verifies no certificates; use "
                    + "--peer-client-cert-auth with https peer URLs, or --allow-unverified-join")
        case .unlistedVoters(let voters):
            logger.warn(
                "--initial-cluster lacks voters of the cluster; if the listed members lose their data, they may found a second one",
                [.strings("voters", voters)])
        case .refused(let asker, let reason):
            logger.info("refused a request to join", [.string("asker", asker.label.excerpt()), .string("reason", "this member " + reason)])
        case .proposes(let change, let asker):
            let (text, id): (String, MemberID) =
                switch change {
                case .addLearner(let added): ("admitting a member as a learner", added.id)
                case .promote(let id): ("promoting a learner that has caught up", id)
                case .move(let moved): ("moving a member to its new peer URLs", moved.id)
                case .removeFormerSelf(let id): ("removing the former self of a member that has lost its data", id)
                case .removeSilentLearner(let id): ("removing a silent learner, because another member asks for its place", id)
                }
            logger.info(text, [.string("asker", asker.label.excerpt()), .string("member-id", hexadecimal(id))])
        case .startsOver, .olderCopiesAreObsolete, .gateOpens, .asksForPromotion, .applied: break
        }
    }

    func writePeerPortOpenToClients() {
        logger.warn(
            "clients' certificates open the peer port, where they could join the cluster; use another --peer-trusted-ca-file, or set "
                + "--peer-cert-allowed-cn")
    }

    /// To be called when the member begins to serve clients.
    func warnOfUnusedPassword() {
        if configuration.cluster.rootPasswordFile.isEmpty || state.isAuthEnabled { return }
        logger.warn("--initial-root-password-file has no effect on a cluster that has opened, and authentication is not enabled")
    }
}

extension ServerLogger {
    func write(olderCopies deleted: Result<[String], FileError>) {
        switch deleted {
        case .success(let paths): for path in paths { info("deleted an older copy of damaged data", [.string("path", path)]) }
        case .failure(let error): warn("failed to delete an older copy of damaged data", [.error(error)])
        }
    }
}
