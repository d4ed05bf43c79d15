// The requests that event loops have passed to the member, and that the member's thread has not looked at yet.

import EtcdAdmission
import Synchronization

/// The member counts a request only once it sees it. Event loops can read a gigabyte a second, so a short stall of the member's thread
/// would otherwise be enough to exceed a limit of memory.
package final class HandedRequests: Sendable {
    let total: Atomic<Int>
    private let used: Atomic<Int> = Atomic(0)

    init(total: Int) { self.total = Atomic(total) }

    /// As in the member, large requests get half, so that a flood of them does not block small ones.
    package func hasRoom(for bytes: Int) -> Bool {
        let size: Int = total.load(ordering: .relaxed)
        return used.load(ordering: .relaxed) < (bytes > Limits.smallRequestBytes ? size / 2 : size)
    }

    /// A negative number frees memory.
    package func record(_ change: Int) { used.add(change, ordering: .relaxed) }
}
