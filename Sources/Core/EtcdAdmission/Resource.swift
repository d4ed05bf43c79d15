// Everything that calls wait for or are refused by. `dev/references.py` puts the comments on the page about overload.

package enum Resource: Int, Sendable, CaseIterable {
    /// Reads of connections, TLS handshakes and compressed messages wait for an event loop.
    case eventLoop
    /// Large JSON of the gateway waits to be converted.
    case json
    /// Calls are refused because their client has sent many requests only in part, or sends on without reading its responses.
    case incompleteRequests
    /// Calls exceed `requests-per-second` or `megabytes-per-second` of their client's rule in `--client-limits`.
    case clientRates
    /// Calls exceed `connections` of that rule.
    case clientConnections
    /// Watches exceed `watches` of that rule.
    case clientWatches
    /// Leases exceed `leases` of that rule.
    case clientLeases
    /// Requests wait for the thread that runs Raft. The member needs a faster processor, or less load.
    case processor
    /// Calls are refused because unfinished ones use too much memory. Another queue shows what these wait for.
    case requestMemory
    /// Calls wait until their client has read the responses on their connection.
    case responseMemory
    /// Watches wait until clients have read their events.
    case eventMemory
    /// Calls are refused because too many of them wait for memory or for a thread.
    case parkedCalls
    /// Calls are refused because too many of them wait until their token is known.
    case unverifiedCalls
    /// Writes without a permission are refused because too many of them wait for the newest changes of users and roles.
    case refusedWrites
    /// Passwords wait to be checked. Too many for one user are refused. Clients should keep their tokens.
    case passwords
    /// Very large requests wait to be decoded.
    case requestChecks
    /// Writes wait for the log or the database. Look at the disks and at the network between the members.
    case log
    /// Writes are refused because the member applies entries more slowly than they are committed.
    case unappliedEntries
    /// Small reads wait for the disk. More memory would keep the database in the page cache.
    case smallReads
    /// Large ranges wait for a thread, or for their client's share of `--read-memory-budget`. Read in pages, with a limit.
    case largeReads
    /// Large read-only transactions wait for the same, or for their client's previous one.
    case largeTransactions
    /// Streamed ranges wait for a thread.
    case streamPieces
    /// Writes with very large responses wait for each other.
    case largeWrites
    /// Hashes of the whole store wait for each other.
    case hashes
    /// Renewals of leases and other questions to the leader wait for a connection to it.
    case forwarding
    /// Watches wait to be notified, or for a scan of the history. Those with long keys are refused when all keys use too much memory.
    case watches
    /// A defragmentation is refused because running snapshots hold too many old database files.
    case oldDatabases

    /// The name in metrics, in the log and in `etcdctl top`, such as `large_reads`.
    package var name: String { "\(self)".map { $0.isUppercase ? "_" + $0.lowercased() : String($0) }.joined() }
}
