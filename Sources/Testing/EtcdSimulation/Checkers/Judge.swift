// The checks after every step of a member, and those at the end of a run.

import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat

final class Judge: WorldPart {
    var checkers = Checkers()
    var observed: [MemberID: LogIndex] = [:]
    /// The hashes that undamaged members have computed for compactions.
    var compactionHashes: [HashKVResult] = []
    var iterations = 0

    /// Logs are compared only once in this many iterations, because this is the most expensive check.
    private static let iterationsPerComparison = 40
    /// States are compared only at indexes that are multiples of this number, so that all members are compared at the same indexes.
    private static let indexesPerDigest: LogIndex = 5

    /// The entries in the member's memory that the checkers have not seen it apply.
    func unobservedEntries(_ member: SimulatedMember) -> [Entry] {
        guard let state = member.state else { return [] }
        let (first, window) = ((observed[member.id] ?? 0) + 1, state.replica.consensus.window)
        let loaded = state.replica.consensus.entries(from: first, through: window.last)
        let end = state.replica.consensus.storage.firstLoadedIndex
        guard max(first, window.first) < end else { return loaded }
        // Only the next ones can be applied in one step.
        let unloaded = (max(first, window.first)..<end).prefix(500).compactMap { member.unloaded[$0] }
        return unloaded.filter { state.replica.consensus.term(at: $0.index) == $0.term } + loaded
    }

    /// - Parameters:
    ///   - unapplied: the result of `unobservedEntries` before the step.
    ///   - isElected: whether the member became leader in this step.
    func observe(_ member: SimulatedMember, unapplied: [Entry], isElected: Bool) throws(Violation) {
        if settings.joining?.hasSeveralClusters == true { return noteData(of: member) }
        // A learner may outlive its cluster for a while.
        if let cluster = member.state?.membership.clusterID, world.joining.earlierClusters.contains(cluster) { return }
        guard let status = member.state?.raftStatus, let applied = member.state?.appliedIndex,
            let window = member.state?.replica.consensus.window
        else { return }
        try checkers.monotonicity.check(
            member.id,
            incarnation: settings.bug == .returnUnnoticed ? 0 : member.incarnation,
            term: status.term,
            commit: status.commit,
            applied: applied
        )
        try checkers.stability.check(member.id, term: status.term)
        if status.role == .leader {
            try checkers.elections.leads(member.id, term: status.term)
            if isElected {
                try checkers.completeness.elected(
                    member.id, in: status.term, window: window, committed: checkers.committed,
                    term: { member.state?.replica.consensus.term(at: $0) })
            }
        }
        try observeApplied(member, applied, in: status.term, unapplied: unapplied)
        if iterations % Self.iterationsPerComparison == 0 { try compareLogs(member) }
    }

    private func observeApplied(
        _ member: SimulatedMember, _ applied: LogIndex, in term: Term, unapplied: [Entry]
    ) throws(Violation) {
        let before = observed[member.id] ?? 0
        guard applied > before else { return }
        observed[member.id] = applied
        let inMemory = member.state?.replica.consensus.entries(from: before + 1, through: applied) ?? []
        let firstInMemory = inMemory.first?.index ?? applied + 1
        for entry in unapplied.prefix(while: { $0.index < firstInMemory }) + inMemory {
            try checkers.committed.applied(entry, by: member.id, in: term)
        }
        while let entry = checkers.committed.takeNext() {
            checkers.membership.applied(entry)
            checkers.histories.applied(entry)
            let request = try checkers.reference.apply(entry)
            let number = checkers.access.isSimulated ? ClientNumber.find(in: entry.data) : nil
            try checkers.access.applied(entry.index, number, checkers.reference)
            guard let request else { continue }
            if case .leaseCheckpoint(let times) = request.body, times.checkpoints.contains(where: { $0.remainingTTL > 0 }) {
                world.counts.leaseCheckpoints += 1
            }
            // Entries of client requests contain a number. A revocation without a number comes from a leader that found the lease
            // expired.
            if case .leaseRevoke(let revoke) = request.body, ClientNumber.find(in: entry.data) == nil {
                world.counts.leasesExpired += 1
                try checkers.leases.expired(revoke.id, now: now)
            }
        }
        try checkers.responses.check(checkers.reference, isFinal: false)
        try checkers.watches.check(checkers.reference, isFinal: false)
        try compareState(of: member)
        // Reading a harmed file would find its damage for the member, so that one's values are read at the end.
        // A copy from an unproven member is no harmed file, but may have its wrong leases. `judgeClaims` finds and counts that.
        if applied % Self.indexesPerDigest == 0, !member.hasDamage, !member.harm.isUnproven, let digest = try digest(member) {
            try checkers.equality.check(digest, at: applied, member.id)
        }
    }

    private func digest(_ member: SimulatedMember) throws(Violation) -> String? {
        guard let state = member.state else { return nil }
        do throws(MVCCError) {
            let hash = try state.view.hashKV(0)
            return "hash \(hash.hash) revision \(hash.revision) compacted \(hash.compactRevision) "
                + "\(leasesAndMembersDigest(state)) \(usersDigest(state))"
        } catch {
            throw Violation(checker: "state equality", text: "\(member.name) cannot hash its store: \(error)")
        }
    }

    func leasesAndMembersDigest(_ state: MemberState) -> String {
        let (lessor, membership) = (state.lessor, state.membership)
        var leases = WireWriter()
        for lease in lessor.leases.map(\.value).sorted(by: { $0.id < $1.id }) {
            let keys = lessor.keys(of: lease.id).count
            for number in [lease.id, lease.grantedTTL, Int64(keys)] { leases.explicit(1, UInt64(bitPattern: number)) }
        }
        var members = WireWriter()
        for one in membership.members { members.explicit(one.isLearner ? 2 : 1, one.id) }
        return "leases \(lessor.leases.count) \(digest(leases.bytes)) members \(membership.members.count) \(digest(members.bytes))"
    }

    func usersDigest(_ state: MemberState, withPasswords: Bool = true) -> String {
        let auth = state.replica.stateMachine.auth
        return "auth \(auth.isEnabled) \(auth.revision) \(digest(auth, withPasswords: withPasswords))"
    }

    private func digest(_ auth: AuthStore, withPasswords: Bool) -> UInt64 {
        var writer = WireWriter()
        for user in auth.userNames.compactMap(auth.user) {
            let password = withPasswords ? user.password : Bytes()
            // A missing option means the same as one that is off.
            for field in [user.name, password, [user.hasNoPassword == true ? 1 : 0]] + user.roles { writer.explicit(1, field) }
        }
        for name in auth.roleNames { writer.explicit(2, auth.role(name)?.encoded ?? Bytes()) }
        return digest(writer.bytes)
    }

    private func digest(_ bytes: Bytes) -> UInt64 { bytes.withUnsafeBytes { fnv1a64($0) } }

    private func compareLogs(_ member: SimulatedMember) throws(Violation) {
        let others = members.filter { $0.state?.membership.clusterID == member.state?.membership.clusterID && $0.slot != member.slot }
        guard let other = others.randomElement(using: &rng) else { return }
        try checkers.matching.compare(entries(member), entries(other), "\(member.name) and \(other.name)")
    }

    private func entries(_ member: SimulatedMember) -> [Entry] {
        guard let window = member.state?.replica.consensus.window else { return [] }
        return member.state?.replica.consensus.entries(from: window.first, through: window.last) ?? []
    }

    func checkEnd() throws(Violation) {
        let alive = members.filter { !$0.isRemoved && $0.incarnation > 0 }
        let leaders = Set(alive.map { $0.state?.raftStatus.lead ?? 0 })
        guard leaders.count == 1, leaders.first != 0 else {
            throw Violation(checker: "liveness", text: "no leader all agree on: \(world.summary)")
        }
        guard Set(alive.map { $0.state?.appliedIndex ?? 0 }).count == 1 else {
            throw Violation(checker: "liveness", text: "not all have applied the same: \(world.summary)")
        }
        var last: String?
        for member in alive {
            let digest = try digest(member)
            if let last, let digest, last != digest {
                throw Violation(checker: "state equality", text: "at the end \(member.name) holds \(digest), others \(last)")
            }
            last = digest
            try checkRepaired(member)
        }
        // Checks first whether the checkers missed a committed entry. If so, the next checks would report all later writes as never
        // committed.
        if let missed = checkers.committed.firstMissed {
            throw Violation(checker: "simulation", text: "no checker has seen the committed entry \(missed)")
        }
        try checkers.responses.check(checkers.reference, isFinal: true)
        try checkers.watches.check(checkers.reference, isFinal: true, refused: refusedWatchers)
        try checkers.membership.check()
        try clients.checkQueues()
        for member in alive {
            guard let auth = member.state?.replica.stateMachine.auth else { continue }
            try checkers.access.compare(auth, of: member.name)
        }
    }

    /// Watchers without a watch, because their user may not read the keys or has to log in first.
    private var refusedWatchers: Set<Int> {
        guard checkers.access.isSimulated else { return [] }
        return Set(
            world.watchers.watchClients.flatMap { client in client.watchers.filter { client.call == nil || !$0.isCreated }.map(\.number) })
    }

    func checkRestart(_ member: SimulatedMember) throws(Violation) {
        guard let status = member.state?.raftStatus, let window = member.state?.replica.consensus.window,
            let problems = member.hasDamage ? [] : member.state?.replica.stateMachine.backend.fileReader.check()
        else { return }
        try checkers.durability.restarted(
            member.id, term: status.term, vote: status.vote, lastIndex: window.last, problems: problems)
    }

    /// Compares the keys and leases of a member that has read its key index from a file with those in its database.
    func checkKeyIndex(_ member: SimulatedMember, isComplete: Bool) throws(Violation) {
        guard let state = member.state else { return }
        if isComplete { world.counts.startsWithKeyIndex += 1 } else { world.counts.startsWithOlderKeyIndex += 1 }
        var store = Store()
        let attachments: [LeaseAttachment]
        do throws(MVCCError) {
            attachments = try store.restore(state.replica.stateMachine.backend.fileReader)
        } catch {
            throw Violation(checker: "durability", text: "\(member.name) cannot read its database: \(error)")
        }
        let lessor = state.lessor
        let attached = attachments.filter { lessor.contains($0.lease) }
        guard state.replica.stateMachine.store.hasSameKeys(as: store), attached.allSatisfy({ lessor.lease(of: $0.key) == $0.lease }),
            attached.count == lessor.leases.reduce(0, { $0 + $1.value.keys.count })
        else { throw Violation(checker: "durability", text: "\(member.name) has started with a wrong key index") }
    }
}

extension Judge {
    /// Members that are compacted alike must keep the same hashes, also if one has hashed a damaged database that is now replaced.
    func compareCompactionHashes(of member: SimulatedMember) throws(Violation) {
        for hash in member.running?.services.compactionHashes.hashes ?? [] {
            let other: HashKVResult? = compactionHashes.first { $0.revision == hash.revision && $0.compactRevision == hash.compactRevision }
            if other == nil { compactionHashes.append(hash) }
            if let other, other != hash { throw Violation(checker: "compaction", text: "\(member.name) has \(hash), another \(other)") }
        }
    }
}
