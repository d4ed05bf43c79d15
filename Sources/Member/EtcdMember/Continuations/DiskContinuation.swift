// The requests that wait in `DiskWaits`.

import EtcdBase
import EtcdMessages
import EtcdStateMachine

indirect enum DiskContinuation {
    /// The list is sent when its entry is durable in this member's log, and no write of the database hangs.
    case alarmList(Reply, any ResponseWriter)
    /// The write fits into the quota only if the changes that wait for the database need less than their size. The file will tell.
    case write(ClientProposal)

    /// Whether the database must have everything that was applied. Otherwise the log must.
    var awaitsDatabase: Bool { if case .write = self { true } else { false } }

    var caller: CallerName {
        switch self {
        case .alarmList(_, let writer): writer.caller
        case .write(let proposal): proposal.recipient.caller
        }
    }

    var memoryBytes: Int {
        switch self {
        case .alarmList(let reply, _): reply.body.count
        case .write(let proposal): proposal.demand.request.count
        }
    }
}

extension MemberServices {
    /// - Parameter error: why the request cannot wait any longer; nil if the disk has done its part.
    func resume(_ continuation: DiskContinuation, _ error: EtcdError?) {
        switch (continuation, error) {
        case (.alarmList(let reply, let writer), nil): writer.succeed(member.message(reply))
        case (.alarmList(_, let writer), let error?): writer.finish(error)
        case (.write(let proposal), nil): shared.proposer.propose(proposal, as: .afterBacklog)
        case (.write(let proposal), let error?): shared.proposer.refuse(proposal.recipient, error)
        }
    }
}
