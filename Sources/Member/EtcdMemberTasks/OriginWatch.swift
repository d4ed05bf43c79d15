// Finds the origin of a cluster that was bootstrapped with `new`. It follows from the cluster's first request, whose identifier is unique.
// So members that have lost their volumes and bootstrap again with the same flags form another cluster, which the survivor does not follow.

import EtcdBackup
import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica

final class OriginWatch {
    /// The first request is among the first few entries, and small.
    private static let searchedBytes: UInt64 = 1 << 20

    private weak var host: (any TaskHost)?
    private let files: MemberDirectory
    private var ofFirstRequest: ClusterOrigin?
    private var isAsking: Bool = false
    private var repeats: RepeatFilter = RepeatFilter()

    init(_ host: any TaskHost, _ files: MemberDirectory) { (self.host, self.files) = (host, files) }

    func tick() {
        guard let host, host.state.replica.awaitsOrigin, !isAsking else { return }
        let member: MemberState = host.state
        let hasWholeLog: Bool = member.replica.consensus.storage.firstLoadedIndex <= 1
        if ofFirstRequest == nil, hasWholeLog {
            let applied = member.replica.consensus.entries(from: 1, through: member.appliedIndex, sizeMax: Self.searchedBytes)
            ofFirstRequest = HistoryNote(entries: applied).id.map { ClusterOrigin($0) }
            if ofFirstRequest == nil { return }
        }
        guard let leader = member.membership.member(member.raftStatus.lead) else { return }
        if leader.id == host.localID { return finish(with: ofFirstRequest, host) }
        // The leader's origin comes first, because its cluster may be older than this rule, or may have been forced since.
        isAsking = true
        host.standings(of: [ListedMember(leader)]) { [self] round in
            isAsking = false
            guard let host = self.host, !host.isStopping, let view = round.answers[ListedMember(leader)]?.cluster,
                view.id == host.state.identity.id
            else { return }
            finish(with: view.origin ?? ofFirstRequest, host)
        }
    }

    /// - Parameter origin: nil leaves it to a later comparison of the members' data.
    private func finish(with origin: ClusterOrigin?, _ host: any TaskHost) {
        do throws(FileError) {
            if let origin { try take(origin, host) }
            host.state.replica.awaitsOrigin = false
        } catch {
            if repeats.admits("origin", now: host.now) { host.report(.originNotWritten(error)) }
        }
    }

    /// Only `--force-new-cluster` replaces an origin that is noted.
    func take(_ origin: ClusterOrigin, _ host: any TaskHost) throws(FileError) {
        guard host.state.identity.origin == nil else { return }
        try files.write(.origin(cluster: host.state.identity.id, member: host.localID), origin)
        host.state.replica.origin = origin
        host.report(.tookOrigin(origin))
    }
}
