// Fits the memory that clients can fill into that of a container.

/// The sizes of all pools, in bytes.
package struct PoolSizes: Sendable, Equatable {
    package var requests = Limits.requestMemoryBytes
    /// For responses, and again for events.
    package var reads = Limits.readMemoryBytes
    package var incompleteRequests = Limits.incompleteRequestBytes
    package var uncommitted = Limits.uncommittedBytes
    package var followerEntries = Limits.followerEntryBytes

    package init() {}

    /// - Parameter messageBytes: the largest allowed request. No pool shrinks below a few of them, even if they do not fit.
    package init(memoryBytes: Int, messageBytes: Int) {
        let part = Double(memoryBytes) / Double(Limits.fullSizeMemoryBytes)
        func fit(_ size: Int, messages: Int = 4) -> Int { min(size, max(Int(Double(size) * part), messages * min(size, messageBytes))) }
        requests = fit(requests)
        reads = fit(reads)
        // A connection gets half, and the JSON of a message may be eight times as large.
        incompleteRequests = fit(incompleteRequests, messages: 17)
        uncommitted = fit(uncommitted)
        followerEntries = fit(followerEntries)
    }
}
