// What a member answers while it serves nobody. Its start changes this, and the ports read it, on another thread.

package import EtcdBase
package import EtcdCondition
package import EtcdMember
import Synchronization

package final class WaitingAnswers: Sendable {
    private struct State {
        /// Nil as soon as the member may have data, because a connection can outlast the search.
        var search: ClusterSearch?
        /// The answer of a member that does not search.
        var standing: Standing?
        var reason: String = "asking the other members"
        var code: Finding.Code = .memberWaiting
    }

    private let state: Mutex<State> = Mutex(State())

    package init() {}

    /// The answer to other members; nil if there is none now.
    package var standing: Standing? { state.withLock { $0.search?.standing ?? $0.standing } }
    /// What the member waits for, as `/readyz` shows it.
    package var reason: String { state.withLock { $0.reason } }
    package var code: Finding.Code { state.withLock { $0.code } }

    package func heardRaft(from sender: MemberID) { withSearch { $0?.heardRaft(from: sender) } }
    package func withSearch<Value: Sendable>(_ body: (inout ClusterSearch?) -> Value) -> Value { state.withLock { body(&$0.search) } }

    package func explain(_ reason: String, _ code: Finding.Code = .memberWaiting) {
        state.withLock { ($0.reason, $0.code) = (reason, code) }
    }
    func answer(with standing: Standing?) { state.withLock { $0.standing = standing } }
}
