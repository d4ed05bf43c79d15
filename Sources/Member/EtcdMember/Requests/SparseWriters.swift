// Finds the callers that write little. Their proposals need not wait behind those of a flood. FQ-CoDel treats sparse flows in the same
// way (RFC 8290, section 3).

import EtcdBase

/// Knows the last proposal of each caller. A caller is sparse unless it has recently made many proposals without waiting for an outcome.
///
/// The proposals of sparse callers have a small window of their own. If they counted in `LogWindow`, many such callers could keep it
/// full, and the other callers would never get their turn.
struct SparseWriters {
    /// A caller is busy after this many proposals, each of which was made before the previous one had its outcome.
    static let overlappingMax = 8
    /// A caller stays busy for this many seconds. Otherwise one whose proposals all end together would be sparse after each batch.
    private static let busySeconds: Int64 = 1
    /// The size of the window: the most proposals, and the most bytes of each.
    static let countMax = 32, proposalBytesMax = 16 << 10

    private struct Writer {
        var lastID: UInt64
        var overlapping = 0
        var busyEnd = Instant(nanoseconds: 0)
    }

    private var writers: [CallerName: Writer] = [:]
    /// The proposals in the window, oldest first. Some may have their outcome already.
    private var admitted: ArraySlice<UInt64> = []

    /// Records a new proposal.
    /// - Parameter isPending: whether an earlier proposal still waits for its outcome.
    /// - Returns: whether the caller is sparse.
    mutating func record(_ id: UInt64, from caller: CallerName, now: Instant, isPending: (UInt64) -> Bool) -> Bool {
        func update(_ writer: inout Writer) -> Bool {
            writer.overlapping = isPending(writer.lastID) ? writer.overlapping + 1 : 0
            writer.lastID = id
            if writer.overlapping >= Self.overlappingMax { writer.busyEnd = now.advanced(bySeconds: Self.busySeconds) }
            return writer.busyEnd <= now
        }
        return update(&writers[caller, default: Writer(lastID: id)])
    }

    /// Adds the proposal of a sparse caller to the window.
    /// - Returns: false if the window is full.
    mutating func admit(_ id: UInt64, isPending: (UInt64) -> Bool) -> Bool {
        while let first = admitted.first, !isPending(first) { admitted.removeFirst() }
        guard admitted.count < Self.countMax else { return false }
        admitted.append(id)
        return true
    }

    /// The number of sparse callers that have written since `removeIdle`, or still waited for an outcome then.
    func count(now: Instant) -> Int { writers.values.count { $0.busyEnd <= now } }

    /// Forgets the callers that are neither busy nor waiting for an outcome.
    mutating func removeIdle(now: Instant, isPending: (UInt64) -> Bool) {
        if !writers.isEmpty { writers = writers.filter { $0.value.busyEnd > now || isPending($0.value.lastID) } }
    }
}
