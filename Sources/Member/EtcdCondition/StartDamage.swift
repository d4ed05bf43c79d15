// Damage that keeps a member from starting.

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
