// The numbers of the clients' event loops and connections, and of work in the background.

extension Limits {
    // MARK: Memory of connections and containers

    /// Memory for requests that are still arriving. One connection may use half, or more under a memory limit. At the limit, only
    /// connections that use little memory may send more.
    package static let incompleteRequestBytes = 512 << 20
    /// Internal: What is left of that quarter has this many shares, and a connection gets one.
    package static let connectionShares = 32
    /// With a memory limit below this size, a member shrinks its memory for requests, responses and waiting writes in proportion.
    package static let fullSizeMemoryBytes = 4 << 30
    /// The part of the memory limit that is reserved for the program, but at most half of the limit. The rest is for the store: the key
    /// index, leases, watchers and users.
    package static let programBytes: Int = 32 << 20
    /// When the store uses this percentage of its memory, the member reports the finding `memory-filling`.
    package static let storeWarningPercent: Int = 55
    /// When the store uses this percentage of its memory, new watchers are refused. Writes still succeed.
    package static let storeWatchersPercent: Int = 65
    /// Watchers may always use this percentage of the store's memory, so that clients can watch a store that is full of keys.
    package static let watcherReservePercent: Int = 10
    /// When the store uses this percentage of its memory, new keys without a lease are refused.
    package static let storeNewKeysPercent: Int = 70
    /// When the store uses this percentage of its memory, all puts and new leases are refused.
    package static let storePutsPercent: Int = 85
    /// Internal: When the store uses this percentage of its memory, a follower applies nothing while its compaction can free some.
    package static let storeOverfullPercent: Int = 92
    /// Internal: A response of the JSON gateway counts this many times in the memory limit, because its JSON is made beside it.
    package static let jsonResponseCopies: Int = 3
    /// Internal: Writes wait while old views of the key index, such as that of a hash, keep more than this part of what the store leaves.
    package static let indexCopyDivisor: Int = 3
    /// Each watcher counts as this much of the store's memory, plus the size of the watched key or range.
    package static let watcherMemoryBytes: Int = 400
    /// The lowest `--memory-limit`. A lower value is refused, because its unit was probably forgotten.
    package static let memoryLimitBytesMin: Int = 32 << 20
    /// The smallest supported memory limit. With a lower limit, a member starts with a warning.
    package static let supportedMemoryBytesMin: Int = 128 << 20
    /// Internal: A member has at most one event loop for each such part of its memory limit, and two arenas of the allocator.
    package static let loopMemoryBytes: Int = 64 << 20
    /// Internal: It has at most one event loop for so many tasks that its cgroup allows.
    package static let loopTasks: Int = 32
    /// Internal: A busy connection keeps a buffer of this size for reading. NIO's default.
    package static let readBufferBytesMax: Int = 64 << 10
    /// Internal: The same under the smallest limits. A record of TLS, and a frame of HTTP/2.
    package static let readBufferBytesMin: Int = 16 << 10
    /// Internal: In between, the buffers of a thousand busy connections take an eighth of the limit.
    package static let memoryPerReadByte: Int = 8192
    /// The newest Raft entries that a member keeps in memory. Older entries are read from the WAL, for example for a slow follower.
    package static let followerEntryBytes = 128 << 20

    // MARK: Event loops

    /// Internal: After this much work, clients take turns with reads, TLS handshakes and compressed messages. About a hundred small
    /// requests.
    package static let loopIterationNanoseconds = 500_000
    /// Internal: The same for reads of HTTP/2 while there is a single client. Waiting costs system calls, and only new clients gain from
    /// it.
    package static let loneIterationNanoseconds = 8_000_000
    /// Internal: The estimated work for a request over HTTP/2. Handshakes and requests over HTTP/1 are measured.
    package static let loopRequestNanoseconds = 4000
    /// Internal: The estimated work for a byte that is read or decompressed.
    package static let loopByteNanoseconds = 8
    /// Internal: An event loop looks at its sockets only when no task is due, so long work leaves gaps of at least this length.
    package static let loopGapNanosecondsMin = 100_000
    /// Internal: Expensive work is this many times as long as the gap after it, in which the tasks that it has caused must end.
    package static let loopWorkPerGap = 8
    /// Internal: The longest gap, because work may be estimated far too high.
    package static let loopGapNanosecondsMax = 1_000_000
    /// Internal: Sockets wait at most this long for batches from other threads.
    package static let loopBatchesNanoseconds = 2_000_000
    /// Internal: A connection writes this much before others are served. A client on the same machine could take any amount without a
    /// pause.
    package static let writeBurstBytes = 1 << 20
    /// Internal: The same for responses over HTTP/1, and for JSON that is read. Other threads convert larger JSON.
    package static let httpBurstBytes = 64 << 10
    /// Internal: The same for the number of requests in one body of the gateway.
    package static let httpBurstRequests = 500

    // MARK: Connections and streams

    /// The HTTP/2 flow control window of one stream. A client that has filled the window waits until the member reads the data.
    package static let streamWindowBytes = 1 << 20
    /// With a memory limit below 4 GiB, a stream begins with this window. A larger request waits until there is memory for it.
    package static let smallWindowBytes: Int = 65_535
    /// Internal: Further large requests wait at most this long for one that the member has. Writes time out earlier.
    package static let largeRequestSeconds: Int = 10
    /// The HTTP/2 flow control window of one connection. A client that has filled the window waits until the member reads the data.
    package static let connectionWindowBytes = 8 << 20
    /// Internal: A stream that has paused for its client continues when no more than this is unread.
    package static let streamResumeBytes = 256 << 10
    /// The size of the headers of one HTTP/2 request. A request with larger headers is refused.
    package static let headBytes = 64 << 10
    /// The number of headers of one HTTP/2 request. A request with more headers is refused.
    package static let headFields = 128
    /// Internal: A connection is not read while more of its streams than this wait with a compressed message.
    package static let compressedStreams = 64
    /// Internal: Finished calls of a connection whose client gets a moment to end its side. Further ones are reset at once.
    package static let halfClosedStreams = 256
    /// Requests that a client cancels before their response, on one connection within `earlyResetSeconds`. Above the limit, the member
    /// closes the connection.
    package static let earlyResets = 5000
    /// The period in which a connection's cancelled requests are counted for the limit `earlyResets`.
    package static let earlyResetSeconds = 30
    /// The fragments of one WebSocket message. A message with more fragments is refused.
    package static let webSocketFragments = 1024
    /// The time for a new connection to finish its handshake. After this time, the member closes the connection, as gRPC for Go does.
    package static let protocolSeconds = 120
    /// The time for a client to send one HTTP/1 request, except the body of a stream. After this time, the member closes the connection.
    package static let slowRequestSeconds = 300

    // MARK: Work in the background

    /// Internal: A snapshot is sent for this many times as long as it pauses. The pauses leave the network and the disk to other work.
    package static let snapshotWorkPerPause = 4
    /// Internal: Work that nobody waits for pauses for this many times as long as it runs.
    package static let backgroundPausePerWork = 9
    /// Internal: The same for the hash of a compaction. Its removals wait for it, and must keep up with the writes.
    package static let compactionPausePerWork: Int = 3
    /// Internal: The longest of these pauses.
    package static let backgroundPauseSeconds = 1
}
