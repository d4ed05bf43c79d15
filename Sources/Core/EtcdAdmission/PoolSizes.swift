// Fits the memory that clients can fill into that of a container.

/// The sizes of all pools, in bytes.
package struct PoolSizes: Sendable, Equatable {
    package var requests = Limits.requestMemoryBytes
    /// For responses, and again for events.
    package var reads = Limits.readMemoryBytes
    package var incompleteRequests = Limits.incompleteRequestBytes
    /// Those of one connection. In a small pool, a connection gets this much only while the others keep little.
    package var incompleteRequestsOfOne: Int = Limits.incompleteRequestBytes / 2
    package var uncommitted = Limits.uncommittedBytes
    package var followerEntries = Limits.followerEntryBytes
    package var unsaved: Int = Limits.unsavedBytes
    package var logQueue: Int = Limits.logQueueBytes
    package var followerWindow: Int = Limits.followerWindowBytes
    package var proposed: Int = Limits.proposedBytes
    package var forwardedWrites: Int = Limits.forwardedWriteBytes
    package var logRead: Int = Limits.logReadBytes

    /// The rows of one transaction of the database, which needs several times as much memory.
    package var commit: Int { uncommitted / 8 }
    /// The entries that wait for the connection to one peer. Raft's window, and the writes of a member's own clients, fit with room
    /// to spare. So only repetitions are dropped.
    package var peerQueue: Int { 2 * max(followerWindow, Limits.logBytesMax) }

    package init() {}

    /// - Parameter messageBytes: the largest allowed request. No pool shrinks below a few of them, even if they do not fit.
    package init(memoryBytes: Int, messageBytes: Int) {
        // The pools get half of this. When little is left, that half must not include what the program and its buffers need.
        let shared: Int = memoryBytes > 3 * Limits.programBytes ? memoryBytes : max(0, 2 * memoryBytes - 3 * Limits.programBytes)
        let part = Double(shared) / Double(Limits.fullSizeMemoryBytes)
        func fit(_ size: Int, messages: Int = 4) -> Int { min(size, max(Int(Double(size) * part), messages * min(size, messageBytes))) }
        requests = fit(requests)
        reads = fit(reads, messages: 2)
        // A connection gets at least half, and the JSON of a message may be eight times as large.
        let wanted: Int = fit(incompleteRequests, messages: 17)
        // Growing buffers need up to twice the bytes that they hold, and a member whose store is large has no room for that.
        incompleteRequests = max(fit(incompleteRequests, messages: 2), min(wanted, (memoryBytes - Limits.programBytes) / 5))
        // Each request of a burst brings its first window, and one client may well be the only one.
        incompleteRequestsOfOne = max(wanted / 2, min(incompleteRequestsOfOne, incompleteRequests))
        // A flood of large puts fills all of these at once. At their bounds, writes only wait.
        uncommitted = fit(uncommitted, messages: 2)
        followerEntries = fit(followerEntries, messages: 1)
        unsaved = fit(unsaved, messages: 2)
        logQueue = fit(logQueue, messages: 2)
        followerWindow = fit(followerWindow, messages: 2)
        // Two followers may each have the log's slots full.
        forwardedWrites = max(fit(forwardedWrites), 2 * Limits.logBytesMax)
    }
}
