// What a member and its host may set about the applying of entries. None of it affects the state that the members agree on.

import EtcdAdmission
package import EtcdBase

package struct ApplySettings: Sendable {
    /// As in etcd, a batch is written to the database after this many changes at the latest.
    package var batchOperationsMax: Int = 10_000
    /// The database counts as behind while more bytes than this wait for it in memory.
    package var uncommittedBytesMax: Int = Limits.uncommittedBytes
    /// Entries that take longer than this are reported individually.
    package var slowNanoseconds: UInt64 = .max
    /// How many rows a compaction slice removes at most; nil for the default.
    package var compactionRowsMax: Int?
    /// The host's clock, for metrics only. Without a clock, all durations are 0.
    package var clock: (@Sendable () -> Instant)?
    /// Returns freed memory to the system. The allocator would keep it for the thread that has allocated it.
    package var giveBackMemory: @Sendable () -> Void = {}
}
