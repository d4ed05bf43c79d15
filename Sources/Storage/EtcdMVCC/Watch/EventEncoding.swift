// Encodes events as fields of a watch response. Each event is encoded once and shared by all its watchers.

import EtcdBackend
package import EtcdBase
import EtcdMessages
package import EtcdWireFormat

/// The changes of one revision.
package struct StoreRevision: Sendable {
    package var main: Int64
    package var changes: [StoreChange]
    /// The lowest and the highest changed key. Only recorded if many changes were expected; nil otherwise.
    package var changedKeys: ClosedRange<Bytes>?

    package init(main: Int64, changes: [StoreChange], changedKeys: ClosedRange<Bytes>? = nil) {
        self.main = main
        self.changes = changes
        self.changedKeys = changedKeys
    }
}

/// Appends the event of a change as a field of a `WatchResponse`, with tag and length.
///
/// - Parameters:
///   - row: the encoded pair. For a delete it contains only the key.
///   - previous: the encoded pair before the change; nil omits it.
package func appendEvent(
    row: UnsafeRawBufferPointer, isDelete: Bool, modRevision: Int64, previous: Bytes?, to writer: inout WireWriter
) {
    let (pairSize, size): (Int, Int) = sizes(rowBytes: row.count, isDelete: isDelete, modRevision: modRevision, previous: previous)
    writer.header(WatchResponse.eventsField, length: size)
    if isDelete { writer.field(1, Int64(1)) }
    writer.header(2, length: pairSize)
    writer.append(row)
    if isDelete { writer.field(3, modRevision) }
    if let previous { writer.explicit(3, previous) }
}

/// How many bytes `appendEvent` appends.
func eventBytes(rowBytes: Int, isDelete: Bool, modRevision: Int64, previous: Bytes?) -> Int {
    let size: Int = sizes(rowBytes: rowBytes, isDelete: isDelete, modRevision: modRevision, previous: previous).event
    return 1 + varintSize(size) + size
}

private func sizes(rowBytes: Int, isDelete: Bool, modRevision: Int64, previous: Bytes?) -> (pair: Int, event: Int) {
    // The pair of a delete event contains the key and the revision of the delete.
    let pair: Int = rowBytes + (isDelete ? 1 + varintSize(modRevision) : 0)
    let previousBytes: Int = previous.map { 1 + varintSize($0.count) + $0.count } ?? 0
    return (pair, (isDelete ? 2 : 0) + 1 + varintSize(pair) + pair + previousBytes)
}

extension StoreView {
    func hasPairs(before revision: Int64) -> Bool { revision - 1 >= max(1, compactRevision) }

    /// The encoded pair of a key before `revision`; nil if the key did not exist or that revision is compacted.
    package func pair(_ key: Bytes, before revision: Int64) throws(MVCCError) -> Bytes? {
        guard hasPairs(before: revision), let mark = index.history(of: key)?.mark(at: revision - 1) else { return nil }
        return try row(mark)
    }
}

extension StoreChange {
    /// Whether this change created the key.
    package var isCreate: Bool {
        guard !isDelete else { return false }
        return row.withUnsafeBytes { StoredPair($0)?.version == 1 }
    }
}
