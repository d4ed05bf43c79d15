// The first leader of a restored cluster raises the revision: see `RevisionRaise`.

package import EtcdBase
import EtcdDataDirectory
import EtcdMVCC
package import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdStateMachine

extension Entry {
    var raisesRevision: Bool { type == .normal && RevisionRaise(decoding: data) != nil }
}

extension Consensus {
    /// Far more than the empty entries of any number of elections. The log may be long, and need not be read whole.
    private static let searchedBytesMax: UInt64 = 64 << 10

    /// Whether the log is as a restore has written it, also one of Go etcd, apart from the empty entries of leaders.
    fileprivate var hasOnlyFirstSnapshot: Bool {
        let start: SnapshotMetadata = storage.snapshot.metadata
        guard start.term == NewCluster.term else { return false }
        let later: [Entry] = entries(from: start.index + 1, through: logEnd.index, sizeMax: Self.searchedBytesMax)
        return start.index + LogIndex(later.count) == logEnd.index && later.allSatisfy(\.data.isEmpty)
    }

    /// To be called with all entries that enter the log. They replace those from their first index on.
    mutating func findRaise(in entries: [Entry]) {
        guard let first = entries.first else { return }
        if first.index <= opening.index { opening.index = 0 }
        for entry in entries where entry.raisesRevision { opening.index = entry.index }
    }
}

extension Replica {
    /// Whether the cluster was restored, and no leader has raised its revision or taken a request. Any other cluster has the revision 1
    /// until its first request.
    package var awaitsRaise: Bool { !keepsRevision && consensus.hasOnlyFirstSnapshot && apply.state.latestRevision > 1 }

    /// Whether the log has an entry that raises the revision.
    package var hasRaise: Bool { consensus.opening.index > 0 }

    /// To be called whenever this member has become a candidate. It appends the entry if it wins.
    package mutating func prepare(_ raise: RevisionRaise?) { consensus.opening.data = raise?.encoded }

    /// - Parameter members: the other members that know the entry.
    package mutating func setReadersOfRaise(_ members: Set<MemberID>) { consensus.opening.readers = members }

    /// Go etcd may be started on this directory, and must find the entry behind a snapshot. Followers that run Go wait for one, too.
    func isRaiseApplied(after index: LogIndex) -> Bool { index < consensus.opening.index && consensus.opening.index <= apply.appliedIndex }
}
