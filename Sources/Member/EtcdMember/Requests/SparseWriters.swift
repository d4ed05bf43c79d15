// Finds the callers that write little. Their proposals need not wait behind those of a flood. FQ-CoDel treats sparse flows in the same
// way (RFC 8290, section 3).

import EtcdBase

/// Knows the last proposal of each caller. A caller is sparse unless it has recently made many proposals without waiting for an outcome,
/// or has written many bytes.
///
/// The proposals of sparse callers have a small window of their own. If they counted in `LogWindow`, many such callers could keep it
/// full, and the other callers would never get their turn.
struct SparseWriters {
    /// A caller is busy after this many proposals, each of which was made before the previous one had its outcome. A client
    /// with a few threads rarely has so many in a row.
    static let overlappingMax = 4
    /// A caller is also busy after this many bytes between two ticks: 2.5 MB a second, a tenth of the least that busy callers get.
    static let tickBytesMax = 256 << 10
    /// A caller stays busy for this many seconds. Otherwise one whose proposals all end together would be sparse after each batch.
    private static let busySeconds: Int64 = 1
    /// The size of the window: the most proposals, and the most bytes of each. Leases and most Kubernetes objects are smaller, and
    /// a disk writes the full window in less than 3 ms.
    static let countMax = 32, proposalBytesMax = 16 << 10

    private struct Writer {
        var lastID: UInt64
        var overlapping = 0
        /// The size of the proposals since the last tick.
        var bytes = 0
        var busyEnd = Instant(nanoseconds: 0)
    }

    private var writers: [CallerName: Writer] = [:]
    /// The proposals in the window. Some may have their outcome already.
    private var admitted: [UInt64] = []
    /// The callers whose proposals were admitted since the last tick.
    private var admittedCallers: Set<CallerName> = []

    /// Records a new proposal.
    /// - Parameter isPending: whether an earlier proposal still waits for its outcome.
    /// - Returns: whether the caller is sparse.
    mutating func record(_ id: UInt64, bytes: Int, from caller: CallerName, now: Instant, isPending: (UInt64) -> Bool) -> Bool {
        func update(_ writer: inout Writer) -> Bool {
            writer.overlapping = isPending(writer.lastID) ? writer.overlapping + 1 : 0
            writer.lastID = id
            writer.bytes += bytes
            if writer.overlapping >= Self.overlappingMax || writer.bytes > Self.tickBytesMax {
                writer.busyEnd = now.advanced(bySeconds: Self.busySeconds)
            }
            return writer.busyEnd <= now
        }
        return update(&writers[caller, default: Writer(lastID: id)])
    }

    /// Adds the proposal of a sparse caller to the window.
    /// - Returns: false if the window is full.
    mutating func admit(_ id: UInt64, from caller: CallerName, isPending: (UInt64) -> Bool) -> Bool {
        if admitted.count == Self.countMax { admitted.removeAll { !isPending($0) } }
        guard admitted.count < Self.countMax else { return false }
        admitted.append(id)
        admittedCallers.insert(caller)
        return true
    }

    /// Forgets the callers that are neither busy nor waiting for an outcome.
    /// - Returns: the number of callers whose proposals were admitted since the last tick.
    mutating func tick(now: Instant, isPending: (UInt64) -> Bool) -> Int {
        if writers.isEmpty { return 0 }
        writers = writers.compactMapValues { writer in
            var writer = writer
            writer.bytes = 0
            return writer.busyEnd > now || isPending(writer.lastID) ? writer : nil
        }
        defer { admittedCallers = [] }
        return admittedCallers.count
    }
}
