// The requests that event loops have passed to the member, and that the member's thread has not looked at yet.

import EtcdAdmission

/// The member counts a request only once it sees it. Event loops can read a gigabyte a second, so a short stall of the member's thread
/// would otherwise be enough to exceed a limit of memory.
package final class HandedRequests: Sendable {
    private let own: PoolCounter
    /// The pool for incomplete requests, through which these have come. A burst borrows what that does not use.
    private let lender: PoolCounter

    init(_ own: PoolCounter, lender: PoolCounter) { (self.own, self.lender) = (own, lender) }

    /// As in the member, large requests get half, so that a flood of them does not block small ones.
    package func hasRoom(for bytes: Int) -> Bool {
        own.used < (bytes > Limits.smallRequestBytes ? own.total / 2 : own.total) + max(0, lender.total - lender.used)
    }

    /// A negative number frees memory.
    package func record(_ change: Int) { own.add(change) }

    var bytes: Int { own.used }
    var borrowedBytes: Int { max(0, own.used - own.total / 2) }

    func resize(_ total: Int) { own.total = total }
}
