// Frees the data of old entries while a log is read, so that a start needs no more memory than the member had while it ran.

package import EtcdBase
package import EtcdRaftMessages

/// Which entries keep their data: those that are not applied, the newest applied ones, and those that the caller needs.
package struct EntryRetention: Sendable {
    let applied: LogIndex
    let countMax: UInt64
    let bytesMax: Int
    let isNeeded: @Sendable (Entry) -> Bool

    /// - Parameters:
    ///   - applied: later entries stay, as do those beyond the log's commit index.
    ///   - countMax: limits the newest applied entries, like `bytesMax`. The last one with data always stays.
    package init(applied: LogIndex, countMax: UInt64, bytesMax: Int, isNeeded: @escaping @Sendable (Entry) -> Bool) {
        (self.applied, self.countMax, self.bytesMax, self.isNeeded) = (applied, countMax, bytesMax, isNeeded)
    }
}

/// Follows the applied entries through a growing list. Its positions count from the beginning of the list.
struct RetentionWindow {
    private let retention: EntryRetention
    /// The entries before this position may lack their data.
    private(set) var lower: Int = 0
    /// `bytes` is the size of the entries in `lower..<upper`.
    private var upper: Int = 0
    private var bytes: Int = 0
    private var lastWithData: Int = 0

    init(_ retention: EntryRetention) { self.retention = retention }

    /// To be called whenever entries were removed from the end of the list, and before others take their places.
    mutating func advance(_ entries: inout [Entry], commit: LogIndex) {
        if upper > entries.count {
            lower = min(lower, entries.count)
            (upper, bytes, lastWithData) = (lower, 0, lower)
        }
        while upper < entries.count, entries[upper].index <= min(commit, retention.applied) {
            bytes += entries[upper].data.count
            if !entries[upper].data.isEmpty { lastWithData = upper }
            upper += 1
        }
        while lower < lastWithData, UInt64(upper - lower) > retention.countMax || bytes > retention.bytesMax {
            bytes -= entries[lower].data.count
            // An entry refers to a whole chunk of the file, so one that stays gets a copy of its own.
            entries[lower].data = retention.isNeeded(entries[lower]) ? entries[lower].data.detached() : Bytes()
            lower += 1
        }
    }
}
