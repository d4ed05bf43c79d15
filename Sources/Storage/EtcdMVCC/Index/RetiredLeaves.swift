// Counts the leaves that the key index has replaced by copies, and that only views keep alive. A view that lives for seconds, while keys
// all over the index change, would otherwise double its memory unnoticed.

import Synchronization

final class RetiredLeaves: Sendable {
    /// Ends with its leaf, on whichever thread drops the last view.
    final class Share: Sendable {
        private let leaves: RetiredLeaves
        private let bytes: Int

        init(_ leaves: RetiredLeaves, bytes: Int) {
            (self.leaves, self.bytes) = (leaves, bytes)
            leaves.total.add(bytes, ordering: .relaxed)
        }

        deinit { leaves.total.subtract(bytes, ordering: .relaxed) }
    }

    private let total: Atomic<Int> = Atomic(0)

    var bytes: Int { total.load(ordering: .relaxed) }
}
