// Rows that have been read from the file and are not in the index yet. The file returns them in the order of revisions, in
// which keys are random. A chunk sorts its rows by key, so that it visits the leaves of the index in order and finds them in
// the processor's caches.

import EtcdBase

struct RestoreChunk {
    /// The default limit on the rows in a chunk. It is so large that several rows of a chunk belong to each leaf of a large index.
    static let rowsMaxDefault = 1 << 18
    /// Within these sizes, a chunk has an eighth of the index's, so that loading needs little more memory than its result.
    private static let sizes: ClosedRange<Int> = (2 << 20)...(32 << 20)

    private struct Row {
        var start: Int
        var length: Int
        var mark: RevisionMark
        var createRevision: Int64
        var version: Int64
        var hasLease: Bool
    }

    private let rowsMax: Int
    private var bytesMax: Int = RestoreChunk.sizes.lowerBound
    private var keys: [UInt8] = []
    private var rows: [Row] = []

    init(rowsMax: Int) {
        self.rowsMax = rowsMax
    }

    var isFull: Bool { rows.count >= rowsMax || keys.count + rows.count * MemoryLayout<Row>.stride >= bytesMax }

    mutating func append(_ row: IndexRow) {
        rows.append(
            Row(
                start: keys.count, length: row.key.count, mark: row.mark, createRevision: row.createRevision, version: row.version,
                hasLease: row.lease != 0))
        keys.append(contentsOf: row.key)
    }

    /// Adds the rows to the index and empties the chunk.
    mutating func drain(into index: inout KeyIndex) {
        keys.withUnsafeBytes { keys in
            func key(_ row: Row) -> UnsafeRawBufferPointer {
                UnsafeRawBufferPointer(rebasing: keys[row.start..<row.start + row.length])
            }
            // Rows of the same key stay in the order of their revisions.
            rows.sort { left, right in
                let order = compareBytes(key(left), key(right))
                return order != 0 ? order < 0 : left.mark.revision < right.mark.revision
            }
            for row in rows {
                index.update(key(row)) { history in
                    if history == nil {
                        history = KeyHistory(row.mark, createRevision: row.createRevision, version: row.version, hasLease: row.hasLease)
                    } else {
                        history?.append(row.mark, createRevision: row.createRevision, version: row.version, hasLease: row.hasLease)
                    }
                }
            }
        }
        bytesMax = min(max(index.memoryBytes / 8, Self.sizes.lowerBound), Self.sizes.upperBound)
        keys.removeAll(keepingCapacity: true)
        rows.removeAll(keepingCapacity: true)
    }
}
