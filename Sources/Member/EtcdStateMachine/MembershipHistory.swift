// The members of the cluster at the index that a database has applied, according to the Raft log.
//
// The rows of the database are not reliable, because releases of Go etcd have written wrong ones:
//   - 3.5.1 to 3.5.19 kept a learner's promotion in the log and in the v2 store only (etcd-io/etcd#19557);
//   - an update of a learner's peer URLs made it a voter in the row, and not in Raft (#21694);
//   - a restore by 3.4 and --force-new-cluster left rows of members that no longer existed (#20967).
// If Raft used such rows, it might count too few voters, and one member alone could commit writes. If it counted too many, no write
// could be committed.

package import EtcdBackend
package import EtcdBase
package import EtcdMembership
import EtcdMessages
package import EtcdRaftMessages
import EtcdWireFormat

/// The log's information about the members: a snapshot, and the entries after it up to the database's index.
package struct MembershipHistory {
    /// Raft's configuration in the snapshot.
    private let configuration: ConfState
    /// The members in the snapshot, with names and URLs; nil if the snapshot's file is missing.
    private let members: Membership?
    private let entries: ArraySlice<Entry>
    /// False if the log ends before the database's index, so that it lacks changes that the rows have.
    private let isComplete: Bool

    /// Reads the members from a leader's snapshot, which needs no entries.
    /// - Parameter tree: the data of the snapshot's file, a tree of the v2 store; empty if there is no file.
    package init(configuration: ConfState, tree: Bytes) {
        self.init(configuration, tree, [], isComplete: true)
    }

    /// Reads the members from a log, up to the index of a database.
    /// - Parameters:
    ///   - start: a snapshot that the database covers, with Raft's configuration there.
    ///   - tree: the data of the snapshot's file; empty if there is no file.
    ///   - entries: the entries after the snapshot, in order.
    ///   - commit: the commit index that the log has recorded.
    ///   - meta: the index and term that the database has applied.
    package init(start: WALSnapshot, tree: Bytes, entries: [Entry], commit: LogIndex, upTo meta: StoredMeta) {
        let applied = entries.prefix { $0.index <= meta.consistentIndex }
        let end = applied.last.map { ($0.index, $0.term) } ?? (start.index, start.term)
        // If the log's entry at the database's index has the same term, all entries before it are those that the database has
        // applied. Otherwise the log may have uncommitted entries that the cluster has replaced.
        let isComplete = end.0 >= meta.consistentIndex && (meta.term == 0 || end.1 == meta.term)
        let committed = isComplete ? applied : applied.prefix { $0.index <= commit && $0.term <= meta.term }
        self.init(start.confState ?? ConfState(), tree, committed, isComplete: isComplete)
    }

    private init(_ configuration: ConfState, _ tree: Bytes, _ entries: ArraySlice<Entry>, isComplete: Bool) {
        self.configuration = configuration
        // Before the first snapshot there are no members.
        members =
            configuration.voters.isEmpty
            ? Membership(clusterID: 0, localID: 0) : Membership(clusterID: 0, localID: 0, v2Snapshot: tree)
        self.entries = entries
        self.isComplete = isComplete
    }

    /// Returns the membership of the database's rows, with the members corrected to those of the log.
    /// - Parameter knowsAttributes: whether the rows have the names, the client URLs and the cluster's version, as those of
    ///   3.6 and later do. Early releases of 3.5 keep them in the v2 store only.
    package func corrected(_ stored: Membership, knowsAttributes: Bool) -> Membership {
        var corrected = isComplete ? correctedByCompleteLog(stored) : correctedByPartialLog(stored)
        if !knowsAttributes || corrected.members.contains(where: { !$0.isStarted }) {
            adoptAttributes(&corrected, onlyMissing: knowsAttributes)
        }
        return corrected
    }

    private func correctedByCompleteLog(_ stored: Membership) -> Membership {
        let logged = replayed(stored)
        let members = logged.members.map { member in
            guard var known = stored.member(member.id) else { return member }
            known.isLearner = member.isLearner
            return known
        }
        return Membership(
            clusterID: stored.clusterID,
            localID: stored.localID,
            members: members,
            removed: stored.removed.union(logged.removed).subtracting(members.map(\.id)),
            clusterVersion: stored.clusterVersion,
            downgrade: stored.downgrade
        )
    }

    /// Corrects only what the missing end of the log cannot have changed: a removed member never returns, and a voter never becomes
    /// a learner again.
    private func correctedByPartialLog(_ stored: Membership) -> Membership {
        let logged = replayed(stored)
        var corrected = stored
        for member in stored.members {
            if logged.removed.contains(member.id) {
                corrected.remove(member.id)
            } else if member.isLearner, logged.member(member.id)?.isLearner == false {
                _ = corrected.update(member.id) { $0.isLearner = false }
            }
        }
        return corrected
    }

    // MARK: Configuration

    /// The configuration of the snapshot with the changes after it, except those that were refused when they were applied.
    private func replayed(_ stored: Membership) -> Membership {
        var replayed = Membership(
            clusterID: stored.clusterID,
            localID: stored.localID,
            members: snapshotMembers,
            removed: (members?.removed ?? []).subtracting(configuration.voters + configuration.learners)
        )
        for entry in entries where entry.type != .normal {
            guard let change = try? ConfChange(decoding: entry.data) else { continue }
            let isStored = stored.member(change.nodeID) != nil || stored.removed.contains(change.nodeID)
            // Without the snapshot's file, the URLs in use are unknown, so `apply` cannot tell whether an addition was refused. But
            // an accepted addition has left a row in the database.
            if members == nil, !isStored, replayed.member(change.nodeID) == nil { continue }
            // The limit of learners is a flag and may have been different when the change was applied. If there is a row, the
            // change was accepted.
            _ = try? replayed.apply(change, learnersMax: isStored ? .max : 1)
        }
        return replayed
    }

    private var snapshotMembers: [ClusterMember] {
        func member(_ id: MemberID, isLearner: Bool) -> ClusterMember {
            // Without the snapshot's file, the member's URLs are unknown and left out. The URLs in the row may be newer than the
            // snapshot, and `apply` might refuse a later change because of them.
            var member = members?.member(id) ?? ClusterMember(id: id, peerURLs: [])
            member.isLearner = isLearner
            return member
        }
        return configuration.voters.map { member($0, isLearner: false) }
            + configuration.learners.map { member($0, isLearner: true) }
    }

    // MARK: Names, client URLs and the cluster's version

    private func adoptAttributes(_ membership: inout Membership, onlyMissing: Bool) {
        var attributes: [MemberID: (name: String, clientURLs: [String])] = [:]
        for member in members?.members ?? [] where member.isStarted {
            attributes[member.id] = (member.name, member.clientURLs)
        }
        var version = members?.clusterVersion
        for entry in entries where entry.type == .normal && !entry.data.isEmpty {
            switch Self.attributeChange(entry) {
            case .attributes(let id, let name, let clientURLs): attributes[id] = (name, clientURLs)
            case .clusterVersion(let set): version = set
            case .unrelated: break
            }
        }
        for (id, known) in attributes where !onlyMissing || membership.member(id)?.isStarted == false {
            _ = membership.update(id) { ($0.name, $0.clientURLs) = known }
        }
        if !onlyMissing, let version, membership.clusterVersion.map({ $0 < version }) ?? true {
            membership.clusterVersion = version
        }
    }

    /// Whether this history or `V2Keys` reads the data of the entry.
    package static func reads(_ entry: Entry) -> Bool {
        entry.type != .normal || legacyMembershipChange(entry) != nil || attributeChange(entry) != .unrelated
    }

    static func attributeChange(_ entry: Entry) -> V2MembershipChange {
        guard let request = try? InternalRaftRequest(decoding: entry.data) else {
            return legacyMembershipChange(entry) ?? .unrelated
        }
        switch request.body {
        case .clusterMemberAttributesSet(let set):
            return .attributes(
                set.memberID,
                name: set.attributes?.name ?? "",
                clientURLs: set.attributes?.clientURLs ?? []
            )
        case .clusterVersionSet(let set): return SemanticVersion(set.version).map { .clusterVersion($0) } ?? .unrelated
        default: return .unrelated
        }
    }
}

/// The membership change in an entry that contains a request to the v2 store, as members before 3.6 wrote it; nil for other
/// entries.
func legacyMembershipChange(_ entry: Entry) -> V2MembershipChange? {
    guard let request = LegacyRequest(entry: entry.data), !request.method.isEmpty else { return nil }
    return request.method == "PUT" ? V2MembershipChange(path: request.path, value: request.value) : .unrelated
}
