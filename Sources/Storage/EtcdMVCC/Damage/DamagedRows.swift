// Names the keys whose rows are damaged. It follows the key index and not the file, so it goes on after a damaged page.

import EtcdBBolt
package import EtcdBackend
package import EtcdBase

/// A row that the file has lost, or that does not match its checksum.
package struct DamagedRow: Sendable, Equatable {
    package let key: Bytes
    let mark: RevisionMark
    /// The main revision of the key's next change; nil if this is its last.
    package let replacedAt: Int64?

    package var rowKey: RevisionKey { mark.rowKey }

    /// Whether this is the value that the row had.
    package func matches(_ value: Bytes) -> Bool { CRC32C.checksum(value) == mark.checksum }

    /// The value that the row had, if the key is enough to tell.
    package var knownValue: Bytes? {
        let tombstone = Store.tombstone(of: key)
        return mark.isTombstone && matches(tombstone) ? tombstone : nil
    }
}

extension StoreView {
    /// Calls `body` with each row that the file must have when its compaction has ended, in the file's order. The value is nil if the
    /// row is damaged, and is only valid during the call. Reads the whole file.
    package func forEachStoredRow<Failure>(_ body: (RevisionKey, UnsafeRawBufferPointer?) throws(Failure) -> Void) throws(Failure) {
        let end = rows.firstUnwritten ?? Revision(main: .max)
        let bucket = try? rows.reader.bucket(Bucket.key.name)
        var cursor = bucket?.cursor()
        defer { rows.reader.dropResidentPages() }
        let marks = index.sortedMarks { mark, history in
            mark.revision < end
                && (history.needsRow(mark, compactedAt: compactRevision) || mark.isTombstone && mark.main == compactRevision)
        }
        for mark in marks {
            let key = mark.rowKey
            guard (try? cursor?.seek(key.bytes)) == true, let found = cursor, RevisionKey(found.key) == key, !found.isBucket else {
                // The cursor would otherwise begin its next search on the damaged page.
                cursor = bucket?.cursor()
                // Some versions of etcd remove the tombstones at the compact revision.
                if !mark.isTombstone || mark.main > compactRevision { try body(key, nil) }
                continue
            }
            try body(key, mark.matches(found.value) ? found.value : nil)
        }
    }

    /// The damaged rows in the order of their keys. Reads the whole file.
    /// - Parameter limit: the highest number of rows to return.
    package func damagedRows(limit: Int = .max) -> [DamagedRow] {
        var damaged: Set<RevisionKey> = []
        forEachStoredRow { key, value in if value == nil, damaged.count < limit { damaged.insert(key) } }
        var found: [DamagedRow] = []
        index.forEachKey { key, history in
            var previous: RevisionMark?
            func add(replacedAt: Int64?) {
                guard let previous, damaged.contains(previous.rowKey) else { return }
                found.append(DamagedRow(key: Bytes(copying: key), mark: previous, replacedAt: replacedAt))
            }
            history.forEachMark { mark in
                add(replacedAt: mark.main)
                previous = mark
            }
            add(replacedAt: nil)
            return found.count < damaged.count
        }
        return found
    }
}
