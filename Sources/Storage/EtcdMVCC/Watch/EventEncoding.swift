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
    // The pair of a delete event contains the key and the revision of the delete.
    let extra = isDelete ? 1 + varintSize(modRevision) : 0
    let pairSize = row.count + extra
    var size = 1 + varintSize(pairSize) + pairSize
    if isDelete { size += 2 }
    if let previous { size += 1 + varintSize(previous.count) + previous.count }
    writer.header(WatchResponse.eventsField, length: size)
    if isDelete { writer.field(1, Int64(1)) }
    writer.header(2, length: pairSize)
    writer.append(row)
    if isDelete { writer.field(3, modRevision) }
    if let previous { writer.explicit(3, previous) }
}

extension StoreView {
    /// The encoded pair of a key before `revision`; nil if the key did not exist or that revision is compacted.
    package func pair(_ key: Bytes, before revision: Int64) throws(MVCCError) -> Bytes? {
        let before = revision - 1
        guard before >= compactRevision, before > 0, let mark = index.history(of: key)?.mark(at: before) else { return nil }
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
