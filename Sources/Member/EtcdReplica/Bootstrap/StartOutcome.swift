// Carries out the `StartDecision` of a member with `--initial-cluster-state=auto` or `join`.

package import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO

/// How far a start gets without the other members.
package enum StartOutcome<Host> {
    case running(Host)
    /// - Parameter damage: why the files must be set aside before the member joins; nil if there are none.
    case searching(damage: String?)
    /// - Parameter claim: nil if the member has applied its removal.
    case stayingOut(claim: RemovalClaim?)
    /// The start has to be repeated with the policy that `LogDoubt` finds.
    case inDoubt(DoubtfulLog)
}

extension MemberDirectory {
    /// - Parameters:
    ///   - didSetAside: gets the path of the copy of a learner that was removed.
    ///   - bootstrap: runs `Bootstrap`.
    package func start<Host>(
        _ settings: BootstrapSettings, didSetAside: (String) -> Void, bootstrap: (BootstrapSettings) throws -> Host
    ) throws -> StartOutcome<Host> {
        var flags = settings.flags
        flags.mode = .automatic
        var state = try state()
        if case .blocked(let obstacle) = StartDecision(state, flags) { throw BootstrapError(obstacle, in: layout) }
        try removeStaging()
        try apply(.restart(isForced: flags.forcesNewCluster))
        state.note = try read(.standing)
        var failure: BootstrapError?
        if case .damaged(let reason) = state.note {
            failure = BootstrapError(reason, damage: .log)
        } else if let used = state.remnant {
            failure = BootstrapError("\(used) has data, but \(layout.wal) has no WAL. If it is elsewhere, set --wal-dir", damage: .log)
        } else if [.run, .forceNewCluster].contains(StartDecision(state, flags)) {
            var settings: BootstrapSettings = settings
            if settings.doubtPolicy == .ask, state.note == .learner { settings.doubtPolicy = .askAsVoter }
            do {
                return .running(try bootstrap(settings))
            } catch let error as BootstrapError {
                if let doubt = error.doubt { return .inDoubt(doubt) }
                if error.damage == nil { throw error }
                failure = error
            }
        }
        switch StartDecision(state, flags, damage: failure?.damage) {
        case .stayOut:
            guard case .saidToBeRemoved(let claim) = state.note else { return .stayingOut(claim: nil) }
            return .stayingOut(claim: claim)
        case .refuse where state.note == .removed: throw BootstrapError.forcedRemovedMember
        case .joinAnew: return .searching(damage: failure?.description)
        case .setAside: try apply(.setAside(as: .evicted)).map(didSetAside)
        case .discard: try apply(.discard)
        case .search: break
        // `Bootstrap` has tried what it can.
        case .refuse, .blocked, .repair, .run, .forceNewCluster, .foundCluster, .joinCluster: if let failure { throw failure }
        }
        return .searching(damage: nil)
    }
}
