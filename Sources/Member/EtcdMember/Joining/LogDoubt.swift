// What a member whose log is in doubt does with the answers of the voters. `Tests/Model/doubt.pml` checks these rules.
//
// Whoever has got a vote or an acknowledgement of this member has at least that term or that entry. So the answers of all voters cover
// everything that it has promised. A majority does not: a silent leader or candidate may still count on this member. It suffices only
// with the leader of its newest term, and when the campaigns from before this start have timed out.
//
// Members of Go etcd do not tell their logs. Beside them, the member starts after that time, and Raft's `ElectionFloor` waits for the rest.

package import EtcdBase
package import EtcdCondition
import EtcdDataDirectory
package import EtcdMembership
import EtcdRaft
package import EtcdReplica

package struct LogDoubt: Sendable {
    package enum Step: Sendable, Equatable {
        case start(DoubtPolicy)
        /// The text says for whom.
        case wait(String)
    }

    package static let problem: String = "the log may lack entries that this member has acknowledged"

    /// This member's answer to the others.
    package let standing: Standing
    private let cluster: ClusterIdentity
    private let own: LogStanding
    /// See `DoubtfulLog.logPosition`.
    private let logPosition: VoteFloor?
    /// Those that any answer has named. The lost entries may have changed them.
    private var voters: [MemberID: ListedMember] = [:]
    private var removed: Set<MemberID> = []
    /// The voters that the operator has given up.
    private let lost: Set<MemberID>
    /// Whom to ask while no other voter is known, because the log is still empty.
    private let listed: [ListedMember]
    /// The members in the last answer.
    package private(set) var members: [ClusterMember] = []
    private let campaignsEnd: Instant
    private var roundBegun: Instant

    package init(
        _ log: DoubtfulLog, name: String, traits: MemberTraits, listed: [ListedMember] = [], lost: Set<MemberID> = [],
        electionTimeout: Duration, now: Instant
    ) {
        var view: ClusterView = ClusterView(id: log.membership.clusterID, members: log.membership.members)
        (view.origin, cluster) = (log.origin, ClusterIdentity(id: view.id, origin: log.origin))
        (self.listed, self.lost) = (listed.filter { $0.name != name }, lost)
        var standing: Standing = Standing(name: name, number: log.membership.localID, holding: .cluster(view), traits: traits)
        standing.log = log.standing
        self.standing = standing
        (own, logPosition) = (log.standing, log.logPosition)
        // Raft draws each timeout below twice the setting.
        (roundBegun, campaignsEnd) = (now, now + electionTimeout * 2)
        learn(from: own)
    }

    package static func finding(_ cause: String) -> Finding { Finding(.logInDoubt, cause: cause, Circumstances(name: "", others: .tooFew)) }

    private var others: [(key: MemberID, value: ListedMember)] {
        voters.filter { $0.key != standing.number && !removed.contains($0.key) }.sorted { $0.key < $1.key }
    }

    /// The members to ask in the next round.
    package var targets: [ListedMember] { others.isEmpty ? listed : others.map(\.value) }

    private mutating func learn(from log: LogStanding) {
        removed.formUnion(log.removed)
        learn(of: log.voters)
    }

    private mutating func learn(of named: [ClusterMember]) {
        for voter in named {
            let known: [String] = voters[voter.id]?.peerURLs ?? []
            let name: String = voter.name.isEmpty ? voters[voter.id]?.name ?? "" : voter.name
            voters[voter.id] = ListedMember(name: name, peerURLs: known + voter.peerURLs.filter { !known.contains($0) })
        }
    }

    /// - Parameter answers: those of one round of questions to `targets`, which began after the last round had ended.
    package mutating func decide(_ answers: [ListedMember: Standing], now: Instant) -> Step {
        let haveCampaignsEnded: Bool = exchange(&roundBegun, with: now) >= campaignsEnd
        let peers: [Standing] = targets.compactMap { answers[$0] }.filter { $0.cluster?.identity.fits(cluster) == true }
        for peer in peers {
            if let told = peer.cluster?.members, !told.isEmpty { members = told }
            if let log = peer.log { learn(from: log) } else { learn(of: peer.cluster?.members.filter { !$0.isLearner } ?? []) }
        }
        let heard: [Standing] = others.compactMap { voter in peers.first { $0.number == voter.key && $0.log != nil } }
        let silent: [(key: MemberID, value: ListedMember)] = others.filter { voter in !heard.contains { $0.number == voter.key } }
        let missing: [(key: MemberID, value: ListedMember)] = silent.filter { !lost.contains($0.key) }
        let sound: [Standing] = heard.filter { $0.log?.isInDoubt == false }
        let isSoundMajority: Bool = 2 * sound.count > others.count + 1
        let withoutDatabase: VoteFloor? = isSoundMajority ? logPosition : nil
        let floor: VoteFloor = heard.compactMap(\.log?.position).reduce(withoutDatabase ?? own.position) {
            VoteFloor(term: max($0.term, $1.term), logEnd: max($0.logEnd, $1.logEnd))
        }
        let hasLeader: Bool = sound.contains { $0.cluster?.leader == $0.number && $0.log?.position.term == floor.term }
        let hasMajority: Bool = isSoundMajority && hasLeader && haveCampaignsEnded
        // A removed member has to run to learn of that, and its vote no longer counts.
        if missing.isEmpty && !others.isEmpty || hasMajority || removed.contains(standing.number) {
            return .start(withoutDatabase == nil ? .settled(floor) : .distrustsDatabase(floor))
        }
        if others.isEmpty { return .wait("waiting for a voter in --initial-cluster, because the log names none yet") }
        guard peers.contains(where: { $0.log == nil }) else {
            let labels: [String] = missing.map { $0.value.label + (answers[$0.value].map(describe) ?? "") }
            let wrong: [String] = lost.subtracting(silent.map(\.key)).sorted().map { hexadecimal($0) }
            return .wait(
                "waiting for " + labels.joined(separator: " and ") + ". "
                    + (wrong.isEmpty ? "" : "--recover-without names \(wrong.joined(separator: ",")), which is no missing voter. ")
                    + Self.wayOut(without: Set(silent.map(\.key)), voters: others.count + 1))
        }
        // The floor must cover the database, because no majority has told that it has those entries.
        let known: VoteFloor = VoteFloor(term: max(floor.term, own.position.term), logEnd: max(floor.logEnd, own.position.logEnd))
        return haveCampaignsEnded
            ? .start(.provisional(known, unheard: Set(missing.map(\.key))))
            : .wait("waiting for two election timeouts, because members of Go etcd do not tell their logs")
    }

    /// How to end a wait for voters that never return.
    /// - Parameter voters: how many the cluster has, with this member.
    package static func wayOut(without gone: Set<MemberID>, voters: Int) -> String {
        guard voters == 2 || 2 * gone.count < voters else { return "If a majority is lost for good, use etcdutl recover" }
        let ids: String = gone.sorted().map { hexadecimal($0) }.joined(separator: ",")
        return "Only if \(gone.count == 1 ? "that voter is" : "those voters are") lost for good, start this member once with "
            + "--recover-without=\(ids)"
    }

    /// An answer never proves that a voter's log is lost, and the operator must not give it up on that.
    private func describe(_ answer: Standing) -> String {
        switch answer.holding {
        case .nothing: ", which answers without data: check its volume, --data-dir and --wal-dir"
        case .damagedLog: ", which cannot use its WAL: its log messages say why"
        case .removedMember, .cluster: ", where another member answers: check the address and its data directory"
        }
    }
}
