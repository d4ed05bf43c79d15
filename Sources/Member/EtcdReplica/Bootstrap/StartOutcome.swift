// How far a start gets without the other members.

package import EtcdCondition

package enum StartOutcome<Value: ~Copyable>: ~Copyable {
    case ready(Value)
    case held(StartHold)

    /// For callers that cannot ask other members.
    package consuming func withoutWaiting() throws(BootstrapError) -> Value {
        switch consume self {
        case .ready(let value): return value
        case .held(let hold): throw BootstrapError("the member needs the other members to start: \(hold)")
        }
    }
}

extension StartOutcome: Copyable where Value: Copyable {}
extension StartOutcome: Sendable where Value: Sendable & ~Copyable {}

/// Why a member does not run yet, although nothing has failed.
package enum StartHold: Sendable {
    /// It has no usable data, and has to find its cluster.
    /// - Parameter damage: why the files must be set aside before the member joins; nil if there are none.
    case searching(damage: String?)
    /// The same, because the cluster has removed its ID. Its files were set aside.
    case evicted(copy: String?)
    /// - Parameter claim: nil if the member has applied its removal.
    case stayingOut(claim: RemovalClaim?)
    /// The start has to be repeated with the policy that `LogDoubt` finds.
    case inDoubt(DoubtfulLog)
}
