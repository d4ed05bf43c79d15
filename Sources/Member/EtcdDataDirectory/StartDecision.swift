// What a starting member does with its data directory. Damage shows only when the files are read, so the caller decides again with
// what the attempt has found.

package import EtcdCondition

package struct StartFlags: Sendable, Equatable {
    /// Whether `--initial-cluster-state` is `auto` or `join`.
    package var isAutomatic: Bool
    package var forcesNewCluster: Bool
    package var repairsDatabase: Bool

    package init(isAutomatic: Bool, forcesNewCluster: Bool, repairsDatabase: Bool) {
        self.isAutomatic = isAutomatic
        self.forcesNewCluster = forcesNewCluster
        self.repairsDatabase = repairsDatabase
    }
}

package enum StartDecision: Sendable, Equatable {
    case run
    case forceNewCluster
    /// Run with the log alone, until another member's copy has replaced the database.
    case repair
    /// There are no data. Find the cluster to bootstrap or to join.
    case search
    /// Keep the files until the others have a quorum without this member. Then set them aside, and join with a new ID.
    case joinAnew
    /// Set the files aside, and search. The cluster has removed the member's ID.
    case setAside
    /// Delete the files, and search. They hold no client's write.
    case discard
    /// Wait until the operator has deleted the files, or the voters no longer say that the member was removed.
    case stayOut
    /// End with the damage as the error.
    case refuse

    package init(_ state: DirectoryState, _ flags: StartFlags, damage: StartDamage? = nil) {
        let isAutomatic: Bool = flags.isAutomatic
        self =
            switch (isAutomatic ? state.note : nil, damage) {
            // Half of the files may be deleted already, so not even force can use them.
            case (.superseded, _): .discard
            // Its own removal in the log would end the new cluster's only member.
            case (.removed, _) where flags.forcesNewCluster && state.hasLog: .refuse
            // The operator wants these data, and no others in their place.
            case (_, let damage) where flags.forcesNewCluster && state.hasLog: damage == nil ? .forceNewCluster : .refuse
            case (.removed, _), (.saidToBeRemoved(_?), _): .stayOut
            case (.evicted, _): .setAside
            case (.damaged, _): .joinAnew
            case (_, .log): isAutomatic ? .joinAnew : .refuse
            case (_, .database): flags.repairsDatabase ? .repair : .refuse
            case (_, .databaseAndMembers): isAutomatic && flags.repairsDatabase ? .joinAnew : .refuse
            case (_, .onlyDatabase), (_, .onlyData): .refuse
            case (_, .databaseOfRemovedMember): isAutomatic ? .stayOut : .refuse
            case (_, nil) where state.hasLog: .run
            case (_, nil): .search
            }
    }
}
