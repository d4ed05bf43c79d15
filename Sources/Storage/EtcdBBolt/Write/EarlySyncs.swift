// Whether large commits sync the file in between, so that the syncs of a write-ahead log on the same disk stay short.

import Synchronization

package final class EarlySyncs: Sendable {
    private let hasEnded: Atomic<Bool> = Atomic(false)

    package init() {}

    var areWanted: Bool { !hasEnded.load(ordering: .relaxed) }

    /// For a member that stops. Call this on any thread; it also shortens a commit that is under way.
    package func end() { hasEnded.store(true, ordering: .relaxed) }
}
