// The sum by which members compare their keys without reading a value.

import EtcdBase

/// The key index at one moment. Unlike a `StoreView`, it does not keep the database from reusing pages.
package struct RowChecksums: Sendable {
    fileprivate let index: KeyIndex
    fileprivate let compactRevision: Int64

    /// The sum of all rows that a client can read, up to this revision. It is the same however far a compaction has come. It visits
    /// every key, so it should run on a separate thread.
    package func sum(through revision: Int64) -> UInt64 {
        var sum: SetSum = SetSum()
        index.forEachHistory { history in
            history.forEachMark { mark in
                guard mark.main <= revision, history.needsRow(mark, compactedAt: compactRevision) else { return }
                sum.insert(UInt64(bitPattern: mark.main), UInt64(mark.subAndKind) << 32 | UInt64(mark.checksum))
            }
        }
        return sum.value
    }
}

extension StoreView {
    package var rowChecksums: RowChecksums { RowChecksums(index: index, compactRevision: compactRevision) }
}
