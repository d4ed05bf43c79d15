// Compares the hash of this member's newest keys with those of the voters: after a start, after its database was replaced, and at
// intervals. It needs no compaction. Agreement with a majority confirms the rows whose checksums were made from the file.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdRaft
import EtcdReplica
import EtcdStateMachine

final class KeyComparison {
    /// The longest pause after a comparison without a result. Each one makes every voter read its whole database.
    private static let pauseMax = Duration.seconds(300)
    /// A member without doubts leaves the first seconds after its start to its clients.
    private static let startDelay = Duration.seconds(10)
    /// Longer than hosts wait for a hash, so it matters only if an answer is lost.
    private static let roundTime = Duration.seconds(360)

    private struct Round {
        /// What the members are asked for. It is 0 instead of the revision of a compaction: for that one, members return a hash from
        /// before the compaction, unless they have restarted since.
        let revision: Int64
        /// Whether another round has to follow for the newest keys.
        let isForOldRows: Bool
        let deadline: Instant
        var own: HashKVResult?
        /// The voters that have not answered; nil before they are asked.
        var missing: Set<MemberID>?
        var others: [MemberID: HashKVResult] = [:]
    }

    private let member: MemberState
    private let hasher: KeyHasher
    private var round: Round?
    private var number: UInt64 = 0
    private var next: Instant?
    private var pause = RetryPause(Duration.seconds(1)...KeyComparison.pauseMax)
    /// Whether the last result was a difference. One alone proves nothing: a voter that has just compacted a store without keys has
    /// another kind of hash for that revision.
    private var hasDiffered = false
    /// The compaction after which the oldest rows have agreed.
    private var agreedCompaction: Int64?
    /// The majority whose keys are equal, and differ from this member's. Empty if none is known.
    private(set) var differingMajority: [MemberID] = []

    init(_ member: MemberState, _ hasher: KeyHasher) {
        self.member = member
        self.hasher = hasher
    }

    /// Called with every tick.
    func tick() {
        let isDamaged = !member.condition.allows(.copyFile)
        // Only a dispute during this leadership counts. The rival may have resigned since, because it knows of its own damage.
        if !member.isLeader { member.observe(.undecided(differing: nil)) }
        guard let interval = member.settings.comparisonInterval else { return }
        let voters = member.membership.voters.map(\.id), others = voters.filter { $0 != member.settings.services.memberID }
        guard let round else {
            let next = next ?? member.now + (isInDoubt ? .zero : Self.startDelay)
            self.next = next
            if member.now >= next, !isDamaged, canCompare(with: others, of: voters.count) { begin() }
            return
        }
        // The checksums have found the damage, and a hash could only repeat that.
        if isDamaged {
            endRound()
            return
        }
        guard let missing = round.missing else {
            // The voters are asked a tick later, so that they have reached the revision.
            self.round?.missing = Set(others)
            for id in others { member.ask(id, .hash(revision: round.revision), number: number) }
            return
        }
        guard let own = round.own else { return }
        let verdict = CorruptionVerdict(
            own: own, isVoter: others.count < voters.count, others: others.compactMap { round.others[$0] }, voters: voters.count)
        if verdict == .unknown, !missing.isEmpty, member.now < round.deadline { return }
        endRound()
        switch verdict {
        case .unknown:
            let differing = others.first { id in
                guard let hash = round.others[id] else { return false }
                return (hash.revision, hash.compactRevision) == (own.revision, own.compactRevision) && hash != own
            }
            member.observe(.undecided(differing: member.isLeader ? differing : nil))
        case .sound where round.isForOldRows:
            agreedCompaction = own.compactRevision
            hurry()
        case .sound:
            if member.replica.apply.state.store.confirmRows(through: own.revision) { member.record(.rowsConfirmed) }
            member.observe(.agreed(revision: own.revision))
            member.record(.keysAgreed(own))
            (hasDiffered, differingMajority, next) = (false, [], member.now + interval)
            pause.succeeded()
        case .corrupt:
            guard hasDiffered else {
                hasDiffered = true
                next = member.now + .seconds(1)
                return
            }
            differingMajority = others.filter { id in
                round.others[id].map { hash in others.count { round.others[$0] == hash } > voters.count / 2 } ?? false
            }
            member.observe(.outvoted(MemberCorruption(revision: own.revision)))
        }
    }

    private var isInDoubt: Bool { !member.condition.hasConfirmedRows || member.condition.corruption != nil }

    private func canCompare(with others: [MemberID], of voters: Int) -> Bool {
        guard let version = member.membership.clusterVersion, version >= CompactionComparison.clusterVersionMin else { return false }
        let absent = others.count { member.activeSince($0) == nil }
        return !others.isEmpty && voters - absent > voters / 2 && member.raftStatus.lead != 0 && !member.replica.isInstalling
    }

    private func begin() {
        let view = member.view
        // A hash leaves out the rows that the last compaction has kept and that were overwritten since. Clients can still read them,
        // so they are compared first, at the oldest revision that all members hash alike.
        let oldest = view.compactRevision + 1
        let isForOldRows = isInDoubt && (1..<max(1, view.latestRevision)).contains(oldest) && agreedCompaction != oldest - 1
        let revision = isForOldRows ? oldest : view.latestRevision == view.compactRevision ? 0 : view.latestRevision
        number += 1
        round = Round(revision: revision, isForOldRows: isForOldRows, deadline: member.now + Self.roundTime)
        hasher.hash(view, at: revision, then: .comparison(number: number))
    }

    private func endRound() {
        round = nil
        next = member.now + pause.failed()
    }

    func hashed(_ outcome: Result<HashKVResult, MVCCError>, number: UInt64) {
        guard number == self.number, round != nil else { return }
        if case .success(let hash) = outcome { round?.own = hash } else { endRound() }
    }

    func answered(_ query: AddressedQuery, _ answer: PeerAnswer) {
        guard query.number == number else { return }
        round?.missing?.remove(query.target)
        if case .hash(let hash) = answer { round?.others[query.target] = hash }
    }

    /// Compares as soon as possible, because something else has put this member's keys in doubt.
    func hurry() {
        pause.succeeded()
        next = member.now
    }

    func storeReplaced() {
        (round, hasDiffered, agreedCompaction, differingMajority) = (nil, false, nil, [])
        hurry()
    }
}
