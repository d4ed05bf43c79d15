// Members and versions.

import EtcdBackend
import EtcdBase
package import EtcdMembership
package import EtcdMessages
package import EtcdRaftMessages

extension StateMachine {
    // MARK: Members

    mutating func applyConfigurationChange(_ entry: Entry, _ applied: inout Applied) {
        let change: ConfChange
        do {
            change = try ConfChange(decoding: entry.data)
        } catch {
            skip("no configuration change")
            applied.configurationChange = ConfChangeV2(changes: [])
            return
        }
        do throws(MembershipError) {
            try carryOut(change, &applied)
            applied.configurationChange = change.asV2
            applied.reply = AppliedReply(requestID: change.id, outcome: .success(Reply(revision: nil)))
        } catch {
            // Raft must apply every change before the next entry, so a refused one is replaced by a change of node 0, which has
            // no effect.
            var nothing = change
            nothing.nodeID = 0
            applied.configurationChange = nothing.asV2
            events.append(.configurationRefused("\(error)"))
            applied.reply = AppliedReply(requestID: change.id, outcome: .failure(EtcdError(error)))
        }
    }

    private mutating func carryOut(_ change: ConfChange, _ applied: inout Applied) throws(MembershipError) {
        switch try membership.apply(change, learnersMax: limits.learnersMax, known: limits.knownMembers) {
        case .added(let member):
            save(member)
            events.append(.memberAdded(member))
        case .promoted(let member):
            save(member)
            events.append(.memberPromoted(member.id))
        case .updated(let member):
            save(member)
            events.append(.memberUpdated(member))
        case .removed(let id, let member):
            if !progress.isStored {
                backend.delete(.members, key: ClusterMember.rowKey(id))
                backend.put(.membersRemoved, key: ClusterMember.rowKey(id), value: Membership.removedValue)
            }
            events.append(.memberRemoved(id, member))
            applied.removesLocalMember = id == membership.localID
        }
    }

    mutating func save(_ member: ClusterMember) {
        if progress.isStored { return }
        backend.put(.members, key: member.rowKey, value: member.rowValue)
    }

    /// Stores Raft's configuration after a change in the database, unless that already has the change.
    package mutating func setConfState(_ state: ConfState) {
        if progress.isStored { return }
        func list(_ ids: [MemberID]) -> JSONValue { .array(ids.map { .unsigned($0) }) }
        var members: [JSONValue.Member] = []
        func add(_ key: String, _ ids: [MemberID]) {
            if !ids.isEmpty { members.append(.init(key: key, value: list(ids))) }
        }
        add("voters", state.voters)
        add("learners", state.learners)
        add("voters_outgoing", state.votersOutgoing)
        add("learners_next", state.learnersNext)
        members.append(.init(key: "auto_leave", value: .bool(state.autoLeave)))
        backend.put(.meta, key: MetaKey.confState, value: Bytes(JSONValue.object(members).encoded))
    }

    mutating func publish(_ id: MemberID, name: String, clientURLs: [String]) {
        let member = membership.update(id) { member in
            member.name = name
            member.clientURLs = clientURLs
        }
        guard let member else { return }
        save(member)
        events.append(.memberPublished(member))
    }

    // MARK: Versions

    mutating func setClusterVersion(_ version: SemanticVersion) {
        let isNewCluster = membership.clusterVersion ?? VersionRules.floor == VersionRules.floor
        events.append(.clusterVersionSet(from: membership.clusterVersion, to: version))
        membership.clusterVersion = version
        backend.put(.cluster, key: Membership.clusterVersionKey, value: Bytes(version.description))
        if isNewCluster { events += followClusterVersion() }
    }

    /// The storage version that belongs to the cluster version; nil for the database format of 3.5.
    private var clusterStorageVersion: SemanticVersion? {
        // A new cluster has the lowest version until the versions of its members are known.
        guard let version = membership.clusterVersion, version > VersionRules.floor else { return storageVersion }
        return version < SemanticVersion(3, 6) ? nil : min(version.withoutPatch, SemanticVersion.server.withoutPatch)
    }

    /// Whether the storage version still has to follow the cluster version.
    package var isStorageVersionOutdated: Bool { storageVersion != clusterStorageVersion }

    /// Updates the storage version to the cluster version.
    package mutating func followClusterVersion() -> [StateEvent] {
        let target = clusterStorageVersion
        guard let clusterVersion = membership.clusterVersion, target != storageVersion else { return [] }
        var events = [StateEvent.storageVersionDiffers(cluster: clusterVersion, storage: storageVersion)]
        if let target {
            let first = SemanticVersion(3, 6)
            if storageVersion == nil, target > first { events.append(.storageVersionSet(first)) }
            backend.put(.meta, key: MetaKey.storageVersion, value: Bytes(target.description))
        } else {
            backend.delete(.meta, key: MetaKey.storageVersion)
        }
        storageVersion = target
        return events + [.storageVersionSet(target)]
    }

    mutating func setDowngrade(_ state: DowngradeState) {
        membership.downgrade = state
        backend.put(.cluster, key: Membership.downgradeKey, value: state.rowValue)
        events.append(.downgradeSet(state))
    }
}

extension EtcdError {
    package init(_ error: MembershipError) {
        self =
            switch error {
            case .idRemoved, .idNotFound: .memberNotFound
            case .idExists: .memberExist
            case .peerURLExists: .peerURLExist
            case .notLearner: .memberNotLearner
            case .tooManyLearners: .tooManyLearners
            case .malformedContext: .unknownMethod
            }
    }
}
