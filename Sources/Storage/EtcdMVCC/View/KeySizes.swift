// The exact size of each key's revisions, for `etcdctl du`.

import EtcdBackend
package import EtcdBase

/// A revision counts with its key and its value. Deletions do not count.
package struct KeySize: Sendable, Equatable {
    package var key: Bytes
    /// The number of puts since the key was created; 0 if it is deleted.
    package var version: Int64 = 0
    package var currentBytes: Int = 0
    package var oldBytes: Int = 0
    package var oldRevisions: Int = 0

    package init(key: Bytes) { self.key = key }
}

extension StoreView {
    /// Passes the keys that have a value at or before `revision` to `body`, in their order.
    package func forEachSize(in range: KeyRange, at revision: Int64, _ body: (KeySize) -> Void) throws(MVCCError) {
        var reader = try rowReader()
        var failure: MVCCError?
        index.forEach(range) { key, history in
            var size = KeySize(key: Bytes(copying: key))
            let current = history.mark(at: revision)
            history.forEachMark { mark in
                guard !mark.isTombstone, mark.main <= revision, history.needsRow(mark, compactedAt: compactRevision) else { return }
                do throws(MVCCError) {
                    try withRow(mark, from: &reader) { row in
                        guard let pair = StoredPair(row) else { return }
                        if mark == current {
                            size.version = pair.version
                            size.currentBytes = key.count + pair.value.count
                        } else {
                            size.oldRevisions += 1
                            size.oldBytes += key.count + pair.value.count
                        }
                    }
                } catch {
                    failure = error
                }
            }
            if size.currentBytes + size.oldBytes > 0 { body(size) }
            return failure == nil
        }
        if let failure { throw failure }
    }
}
