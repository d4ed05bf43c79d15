// What a starting member does with its data directory. Damage shows only when the files are read, so the caller decides again with
// what the attempt has found.

/// What an attempt to open a member's files has proved about their contents. An error of the system proves nothing.
package enum StartDamage: Sendable, Equatable, CaseIterable {
    /// The log is damaged or missing, so the member may have forgotten entries and votes.
    case log
    /// Another database would let the member start.
    case database
    /// The same, but no file says where the other members are, so nobody can be asked for one.
    case databaseAndMembers
    /// The same, but the log names no other member.
    case onlyDatabase
    /// The same, and the log no longer has all entries, from which the database could be built again.
    case onlyData
    /// The same as `database`, but the log has committed this member's removal.
    case databaseOfRemovedMember

    /// The finding of a member that this keeps from starting.
    /// - Parameter given: its `others` are ignored if the damage shows that there are none.
    package func finding(cause: String, _ given: Circumstances) -> Finding? {
        var circumstances: Circumstances = given
        circumstances.process = .cannotStart
        switch self {
        case .log: return Finding(.logDamaged, cause: cause, circumstances)
        case .database: if given.others != .absent { circumstances.process = .needsRepair }
        case .databaseAndMembers: break
        case .onlyDatabase: circumstances.others = .absent
        case .onlyData: (circumstances.others, circumstances.mayHaveAllEntries) = (.absent, false)
        case .databaseOfRemovedMember: return nil
        }
        return Finding(.databaseUnusable, cause: cause, circumstances)
    }
}

package struct StartSituation: Sendable, Equatable {
    /// The value of `--initial-cluster-state`.
    package enum Mode: Sendable, CaseIterable {
        case new, existing
        /// `auto` or `join`.
        case automatic
    }

    package var mode: Mode
    package var forcesNewCluster: Bool
    package var repairsDatabase: Bool
    package var hasLog: Bool
    /// Counts only in the automatic mode.
    package var note: StandingNote?
    package var damage: StartDamage?

    package init(mode: Mode, forcesNewCluster: Bool, repairsDatabase: Bool, hasLog: Bool) {
        self.mode = mode
        self.forcesNewCluster = forcesNewCluster
        self.repairsDatabase = repairsDatabase
        self.hasLog = hasLog
    }
}

package enum StartDecision: Sendable, Equatable {
    /// Begin a log for the cluster that the flags describe.
    case foundCluster, joinCluster
    case run
    case forceNewCluster
    /// Run with the log alone, until another member's copy has replaced the database.
    case repair
    /// Ask the listed members whether to found a cluster or to join one.
    case search
    /// Keep the files until the others have a quorum without this member. Then set them aside, and join with a new ID.
    case joinAnew
    /// Set the files aside, and search. The cluster has removed the member's ID.
    case setAside
    /// Delete the files, and search. They hold no client's write.
    case discard
    /// Wait until the operator has deleted the files, or the voters no longer say that the member was removed.
    case stayOut
    case refuse

    package init(_ situation: StartSituation) {
        let isAutomatic: Bool = situation.mode == .automatic
        self =
            switch (isAutomatic ? situation.note : nil, situation.damage) {
            // Half of the files may be deleted already, so not even force can use them.
            case (.superseded, _): .discard
            // Its own removal in the log would end the new cluster's only member.
            case (.removed, _) where situation.forcesNewCluster && situation.hasLog: .refuse
            // The operator wants these data, and no others in their place.
            case (_, let damage) where situation.forcesNewCluster && situation.hasLog: damage == nil ? .forceNewCluster : .refuse
            case (.removed, _), (.saidToBeRemoved(_?), _): .stayOut
            case (.evicted, _): .setAside
            case (.damaged, _): .joinAnew
            case (_, .log): isAutomatic ? .joinAnew : .refuse
            case (_, .database): situation.repairsDatabase ? .repair : .refuse
            case (_, .databaseAndMembers): isAutomatic && situation.repairsDatabase ? .joinAnew : .refuse
            case (_, .onlyDatabase), (_, .onlyData): .refuse
            case (_, .databaseOfRemovedMember): isAutomatic ? .stayOut : .refuse
            case (_, nil) where situation.hasLog: .run
            case (_, nil): isAutomatic ? .search : situation.mode == .new ? .foundCluster : .joinCluster
            }
    }
}
