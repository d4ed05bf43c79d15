// Everything that calls wait for or are refused by. `dev/references.py` puts the comments on the page about overload.

package enum Resource: Int, Sendable, CaseIterable {
    /// Incoming requests, TLS handshakes and compressed messages wait for one of the threads that serve connections. The member needs more
    /// CPU cores, or less load.
    case eventLoop
    /// Large JSON of the gateway waits to be converted.
    case json
    /// Large requests wait for memory, or calls are refused because too much input waits. Many large requests are arriving at once, or a
    /// client keeps sending requests without reading the responses.
    case incompleteRequests
    /// Calls exceed `requests-per-second` or `megabytes-per-second` of their client's rule in `--client-limits`.
    case clientRates
    /// Calls are refused because their client has more connections than `connections` in its rule allows.
    case clientConnections
    /// Watches exceed `watches` of that rule.
    case clientWatches
    /// Leases exceed `leases` of that rule.
    case clientLeases
    /// Requests wait for the thread that runs Raft. The member needs a faster processor, or less load.
    case processor
    /// Calls are refused because the calls in progress use too much memory. To see what delays those calls, look for the queue with the
    /// highest number under `WAITING`.
    case requestMemory
    /// Calls wait until their client has read the responses on their connection. A response that could never fit into the memory limit
    /// is refused.
    case responseMemory
    /// Watches wait until clients have read their events.
    case eventMemory
    /// Calls are refused because too many of them wait for memory or for a thread.
    case parkedCalls
    /// Calls are refused because too many calls wait for a check of their authentication token. Either the token's signature is being
    /// verified, or the token is so new that this member has not heard of the login yet.
    case unverifiedCalls
    /// Before a member denies a write, it waits for the newest changes of users and roles, which might permit the write. If too many such
    /// writes wait, further ones get `too many requests`. Look for a client that lacks a permission.
    case refusedWrites
    /// Passwords wait to be checked, on one thread for every two processors. Too many for one user are refused. Clients should keep
    /// their tokens.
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
    /// Large read-only transactions wait for a thread, for their client's share of `--read-memory-budget`, or for the same client's
    /// previous large transaction.
    case largeTransactions
    /// Large lists and revisions are sent in pieces, which wait for a thread. A refusal means that a client read too slowly for a
    /// compaction, and that the member closed its connection.
    case streamPieces
    /// Writes with very large responses wait for each other.
    case largeWrites
    /// Hashes of the whole store wait for each other.
    case hashes
    /// Requests that only the leader can answer, such as lease renewals, wait for a connection to the leader.
    case forwarding
    /// Watches wait for the member to send them new events, or to read the older events that they have asked for. A new watch on a long key
    /// is refused if the watched keys together use too much memory.
    case watches
    /// A defragmentation replaces the database file, but a snapshot that a client is still downloading keeps the old file open. A further
    /// defragmentation is refused while too many old files are open.
    case oldDatabases

    /// The name in metrics, in the log and in `etcdctl top`, such as `large_reads`.
    package var name: String { Self.names[self] ?? "" }

    /// Reflection is too slow for each page of metrics.
    private static let names: [Resource: String] = Dictionary(
        uniqueKeysWithValues: allCases.map { ($0, "\($0)".map { $0.isUppercase ? "_" + $0.lowercased() : String($0) }.joined()) })
}
