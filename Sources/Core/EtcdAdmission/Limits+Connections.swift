// The numbers of the clients' event loops and connections, and of work in the background.

extension Limits {
    // MARK: Memory of connections and containers

    /// Requests that the member has not got yet, including calls without a message and large heads. One connection may use half of it,
    /// which is enough for a hundred of the largest requests. A further quarter is for connections that keep little.
    package static let incompleteRequestBytes = 512 << 20
    /// What is left of that quarter has this many shares, and a connection gets one.
    package static let connectionShares = 32
    /// If a cgroup allows less memory than this, the defaults of all pools shrink in proportion. Together they get about half of it.
    package static let fullSizeMemoryBytes = 4 << 30
    /// Of a memory limit, the program and the smallest pools get this much, or half if that is less. The store may use the rest.
    package static let programBytes: Int = 32 << 20
    /// The key index, leases and watchers cause the finding `memory-filling` at this percentage of that rest.
    package static let storeWarningPercent: Int = 55
    /// At this percentage, new watchers are refused. It is below the next one, so that a flood of watchers stops no writes.
    package static let storeWatchersPercent: Int = 65
    /// Watchers may always use this percentage, so that clients can watch a store that is full of keys.
    package static let watcherReservePercent: Int = 10
    /// At this percentage, new keys without a lease are refused.
    package static let storeNewKeysPercent: Int = 70
    /// At this percentage, all puts and new leases are refused.
    package static let storePutsPercent: Int = 85
    /// A response of the JSON gateway counts this many times in the memory limit, because its JSON is made beside it.
    package static let jsonResponseCopies: Int = 3
    /// Writes wait while old views of the key index, such as that of a hash, keep more than this part of what the store leaves.
    package static let indexCopyDivisor: Int = 3
    /// What one watcher counts for these percentages, in addition to its keys.
    package static let watcherMemoryBytes: Int = 400
    /// A lower `--memory-limit` is refused, because its unit was probably forgotten.
    package static let memoryLimitBytesMin: Int = 32 << 20
    /// A member has at most one event loop for each such part of its memory limit, and two arenas of the allocator.
    package static let loopMemoryBytes: Int = 64 << 20
    /// It has at most one event loop for so many tasks that its cgroup allows.
    package static let loopTasks: Int = 32
    /// The newest entries of the WAL stay in memory. Older ones are read from the WAL again, to apply them or for a slow follower.
    package static let followerEntryBytes = 128 << 20

    // MARK: Event loops

    /// After this much work, clients take turns with reads, TLS handshakes and compressed messages. About a hundred small requests.
    package static let loopIterationNanoseconds = 500_000
    /// The same for reads of HTTP/2 while there is a single client. Waiting costs system calls, and only new clients gain from it.
    package static let loneIterationNanoseconds = 8_000_000
    /// The estimated work for a request over HTTP/2. Handshakes and requests over HTTP/1 are measured.
    package static let loopRequestNanoseconds = 4000
    /// The estimated work for a byte that is read or decompressed.
    package static let loopByteNanoseconds = 8
    /// An event loop looks at its sockets only when no task is due, so long work leaves gaps of at least this length.
    package static let loopGapNanosecondsMin = 100_000
    /// Expensive work is this many times as long as the gap after it, in which the tasks that it has caused must end.
    package static let loopWorkPerGap = 8
    /// The longest gap, because work may be estimated far too high.
    package static let loopGapNanosecondsMax = 1_000_000
    /// Sockets wait at most this long for batches from other threads.
    package static let loopBatchesNanoseconds = 2_000_000
    /// A connection writes this much before others are served. A client on the same machine could take any amount without a pause.
    package static let writeBurstBytes = 1 << 20
    /// The same for responses over HTTP/1, and for JSON that is read. Other threads convert larger JSON.
    package static let httpBurstBytes = 64 << 10
    /// The same for the number of requests in one body of the gateway.
    package static let httpBurstRequests = 500

    // MARK: Connections and streams

    /// What a client may send on a stream before the member has taken it.
    package static let streamWindowBytes = 1 << 20
    /// The same for all streams of a connection.
    package static let connectionWindowBytes = 8 << 20
    /// A stream that has paused for its client continues when no more than this is unread.
    package static let streamResumeBytes = 256 << 10
    /// The head of a request over HTTP/2. A real one has little more than a token and a few names.
    package static let headBytes = 64 << 10
    /// The fields of such a head.
    package static let headFields = 128
    /// A connection is not read while more of its streams than this wait with a compressed message.
    package static let compressedStreams = 64
    /// Finished calls of a connection whose client gets a moment to end its side. Further ones are reset at once.
    package static let halfClosedStreams = 256
    /// A connection ends if its client resets more calls before their responses in one period. They make the member work for nothing.
    package static let earlyResets = 5000
    /// That period.
    package static let earlyResetSeconds = 30
    /// The fragments of one message over a WebSocket.
    package static let webSocketFragments = 1024
    /// A connection ends if its protocol is still unknown after this time, as in gRPC for Go.
    package static let protocolSeconds = 120
    /// From the first byte of a request over HTTP/1 to its last.
    package static let slowRequestSeconds = 300

    // MARK: Work in the background

    /// A snapshot is sent for this many times as long as it pauses. The pauses leave the network and the disk to other work.
    package static let snapshotWorkPerPause = 4
    /// Work that nobody waits for pauses for this many times as long as it runs.
    package static let backgroundPausePerWork = 9
    /// The same for the hash of a compaction. Its removals wait for it, and must keep up with the writes.
    package static let compactionPausePerWork: Int = 3
    /// The longest of these pauses.
    package static let backgroundPauseSeconds = 1
}
