// How far a replica runs ahead of its own disk. Entries are applied when they are committed; whatever is stored waits for the log.

import EtcdBackend
package import EtcdBase
import EtcdRaftMessages
import EtcdStateMachine

extension Replica {
    /// The entries up to this index are committed, and survive a power failure of this member.
    package var durableIndex: LogIndex { max(consensus.durableIndex, committedIndex) }

    /// Whether changes wait for the log. More of them need not be sealed meanwhile.
    package var holdsCommits: Bool { !held.isEmpty }

    /// A change of the members takes effect in Raft, in notes and at other members, and a crash must not take it back.
    func awaitsLog(_ entry: Entry) -> Bool {
        let mustBeDurable =
            entry.type != .normal || apply.state.backend.uncommittedBytes >= min(unsavedBytesMax, apply.settings.uncommittedBytesMax)
        return mustBeDurable && entry.index > consensus.durableIndex && !apply.state.isUnfinished
    }

    /// Returns the requests that the backend writer may get now.
    /// - Parameter isLogDurable: whether the host holds them until the log has carried out all of its own.
    package mutating func takeCommits(isLogDurable: Bool = false) -> [CommitRequest] {
        if outbox.commit.isEmpty, held.isEmpty { return [] }
        held.pass(&outbox.commit, durable: isLogDurable ? .max : durableIndex)
        return exchange(&outbox.commit, with: [])
    }

    var wantsReceipts: Bool { stall.isLogOverdue && backlog.unsavedBytes < unsavedBytesMax && !hasStoppedApplying }
}
