// What must hold while several clusters live at once: members that exchange Raft messages have equal data, clusters that reach each other
// report it, no cluster opens too early, and nothing deletes the last copy of an acknowledged write.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

struct SeveralClusters {
    /// The directories that the operator has moved away.
    var shelf: [(slot: Int, disk: SimulatedDisk)] = []
    var snapshots: [Bytes] = []
    /// Each write has a key of its own.
    var acknowledged: Set<Bytes> = []
    /// The highest revision that a client has seen.
    var seenRevision: Int64 = 0
    var restoredIDs: Set<ClusterID> = []
    /// Whether any member has begun an automatic restore, and whether any has started with `--force-new-cluster`.
    var hasRestoredItself: Bool = false
    var wasForced: Bool = false
}

extension Judge {

    /// To be called after each step of a member.
    func noteData(of member: SimulatedMember) {
        guard let state = member.state, !state.replica.stateMachine.isUnfinished, member.process?.data[state.appliedIndex] == nil
        else { return }
        let view: StoreView = state.view
        member.process?.data[state.appliedIndex] =
            "revision \(view.latestRevision) rows \(view.rowChecksums.sum(through: view.latestRevision)) \(usersDigest(state))"
    }

    /// To be called when a Raft message arrives.
    func checkEqualData(_ one: SimulatedMember, _ other: SimulatedMember) throws(Violation) {
        // A founder can know its origin only after its first request, and works with every member until then.
        if settings.joining == .mistakesByHand, [one, other].contains(where: { $0.state?.replica.awaitsOrigin == true }) { return }
        for index in [one, other].compactMap(\.state?.appliedIndex) {
            guard let first = one.process?.data[index], let second = other.process?.data[index], first != second else { continue }
            throw Violation(checker: "equal data", text: "at index \(index), \(one.name) has \(first), but \(other.name) has \(second)")
        }
    }

    /// To be called when the member opens its gate, and when it starts without one.
    func checkOpening(of member: SimulatedMember) throws(Violation) {
        guard let state = member.state else { return }
        try checkRestoredState(of: member)
        if settings.setup.hasRootPassword, !state.isAuthEnabled {
            throw Violation(checker: "gate", text: "\(member.name) serves clients without authentication")
        }
        if exchange(&member.marks.isRestoredAlone, with: false), 2 * state.membership.voters.count <= members.count {
            throw Violation(checker: "gate", text: "\(member.name) was restored alone, and serves clients without a majority")
        }
    }

    func checkReports() throws(Violation) {
        func unaware() -> SimulatedMember? {
            members.first { member in
                guard let state = member.state, let listed = member.process?.listed, state.otherCluster == nil else { return false }
                return members.contains { other in
                    // Without `auto`, `--initial-cluster` counts only at the bootstrap, as in Go etcd.
                    let isAsked: Bool =
                        settings.setup.isAutomatic
                        ? listed.contains(other.listed) : state.membership.members.contains { $0.peerURLs.contains(other.peerURL) }
                    return isAsked && world.standing(of: other)?.cluster?.identity.fits(state.identity) == false
                }
            }
        }
        try run(until: now + .milliseconds(4000))
        try run(until: now + .milliseconds(15_000)) { now % .milliseconds(100) < .milliseconds(5) && unaware() == nil }
        if let member = unaware() {
            throw Violation(checker: "two clusters", text: "\(member.name) reports no other cluster: \(world.summary)")
        }
        if members.contains(where: { $0.state?.otherCluster != nil }) { world.counts.splitsReported += 1 }
    }

    /// All members must have been idle for long enough to commit their databases.
    func checkLastCopies() throws(Violation) {
        var missing: Set<Bytes> = world.joining.clusters.acknowledged
        let directory: DataDirectory = SimulatedMember.directory
        for disk in (members.map(\.disk) + world.joining.clusters.shelf.map(\.disk)).map({ $0.copy() }) {
            for name in (try? disk.list(directory.path)) ?? [] { missing.subtract(keys(in: "\(directory.path)/\(name)/snap/db", disk)) }
        }
        guard let key = missing.min() else { return }
        throw Violation(checker: "last copy", text: "no directory has the acknowledged \(key): \(world.summary)")
    }

    func keys(in path: String, _ disk: SimulatedDisk) -> [Bytes] {
        var options: DatabaseOptions = DatabaseOptions()
        options.readOnly = true
        guard let database = try? Database.open(path, fileSystem: disk, options: options) else { return [] }
        defer { database.close() }
        return ((try? database.beginRead().rows(of: .key)) ?? []).compactMap { try? KeyValue(decoding: $0.value).key.detached() }
    }

    func reviewBackup(of member: SimulatedMember) throws(Violation) {
        if let problem = member.process?.backup?.watch.verdict?.problem, !world.joining.haveClustersMet {
            throw Violation(checker: "two clusters", text: "there is one cluster, but \(member.name) reports that \(problem)")
        }
        guard let claim = member.process?.backup?.claim else { return }
        let count: Int = world.disasters.restores.recent.prefix { SimulatedBackup.epoch + Int64($0.time) < claim }.count
        world.disasters.restores.vouched.formUnion(world.disasters.restores.recent.prefix(count).map(\.key))
        world.disasters.restores.recent.removeFirst(count)
    }

    func checkFounding(by member: SimulatedMember) throws(Violation) {
        if world.disasters.restores.vouched.isEmpty { return }
        throw Violation(checker: "restored writes", text: "\(member.name) founds an empty cluster beside a backup")
    }

    /// To be called when the member opens its gate, and when it starts without one.
    func checkRestoredState(of member: SimulatedMember) throws(Violation) {
        guard let state = member.state, !world.disasters.restores.inherited.isEmpty else { return }
        if let key = world.disasters.restores.inherited.subtracting(keys(in: SimulatedMember.directory.database, member.disk.copy())).min()
        {
            throw Violation(checker: "restored writes", text: "\(member.name) serves clients without \(key), which was in the bucket")
        }
        guard state.view.latestRevision > world.disasters.restores.inheritedRevision else {
            throw Violation(checker: "restored writes", text: "\(member.name) serves the revision \(state.view.latestRevision) again")
        }
        let chains: [BackupChain] = (try? BackupDirectory(world.bucket.soundCopy(), key: nil).catalog().chains) ?? []
        if chains.contains(where: { $0.source.clusterID == state.membership.clusterID && !$0.snapshots.isEmpty }) { return }
        throw Violation(checker: "gate", text: "\(member.name) serves clients, but the bucket has no snapshot of its cluster")
    }
}
