// Counts the leaves that the key index has replaced by copies, and that only views keep alive. A view that lives for seconds, while keys
// all over the index change, would otherwise double its memory unnoticed.

import Synchronization

final class RetiredLeaves: Sendable {
    /// Ends with its leaf or its `ViewGeneration`, on whichever thread drops the last view.
    final class Share: Sendable {
        private let leaves: RetiredLeaves
        private let bytes: Atomic<Int> = Atomic(0)

        init(_ leaves: RetiredLeaves, bytes: Int) {
            self.leaves = leaves
            add(bytes)
        }

        deinit { leaves.total.subtract(bytes.load(ordering: .relaxed), ordering: .relaxed) }

        func add(_ more: Int) {
            bytes.add(more, ordering: .relaxed)
            leaves.total.add(more, ordering: .relaxed)
        }
    }

    private let total: Atomic<Int> = Atomic(0)

    var bytes: Int { total.load(ordering: .relaxed) }
}

/// Lives as long as any view that was taken in a span of time. It answers for the lists of revisions that are replaced later,
/// because a list cannot tell when its last view ends.
final class ViewGeneration: Sendable {
    let share: AtomicLazyReference<RetiredLeaves.Share> = AtomicLazyReference()
}
