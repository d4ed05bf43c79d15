// Every number of admission, with its reason. `dev/references.py` makes Documentation/Reference/Limits.md of this file and its extensions:
// a mark is a heading, and each constant is a row for operators, unless its comment begins with `Internal:`.
// Names with `Bytes`, `Seconds` or `Nanoseconds` have that unit.

package enum Limits {
    // MARK: Memory

    /// Memory for all unfinished requests. When half is used, that half is divided among the clients. A client that uses more than
    /// its part gets `too many requests`.
    package static let requestMemoryBytes = 256 << 20
    /// The default of `--read-memory-budget`, the memory for responses. At the limit, large reads wait. Watch events have a separate budget
    /// of equal size.
    package static let readMemoryBytes = 256 << 20
    /// Internal: Beyond this multiple of that budget, only clients that have read everything get a large response or events.
    package static let readMemoryCeiling = 4
    /// Internal: Requests up to this size count as small, so that a flood of large writes does not block them.
    package static let smallRequestBytes = 64 << 10
    /// Internal: What a call needs besides its request.
    package static let callBytes = 512
    /// Responses that a client has not read on one connection. Above the limit, the client's next requests wait.
    package static let connectionUnreadBytes = 64 << 20
    /// Internal: A client with at most this many unread responses on a connection waits only with large reads, so that others cannot stop
    /// it.
    package static let smallUnreadBytes = 1 << 20
    /// Internal: Responses up to this size are not counted, and further requests of a stream are not refused. Flow control limits their
    /// number.
    package static let smallMessageBytes = 4 << 10
    /// Data that a client has not read on one watch or range stream. Above the limit, the stream pauses.
    package static let streamUnreadBytes = 1 << 20
    /// A larger list in the order of keys is sent in pieces, as the client reads it. With little memory, so are smaller ones.
    package static let wholeResponseBytesMax: Int = 32 << 20
    /// Internal: A list of this size is built whole.
    package static let wholeResponseBytesMin: Int = 2 << 20
    /// Internal: The size of such a piece, and of one with events. The next one is read while the client takes the last.
    package static let pieceBytes: Int = 512 << 10
    /// A compaction waits this long for a client that is still reading a large list or revision. The member then closes that client's
    /// connection.
    package static let compactionPatienceSeconds: Int = 60
    /// Internal: The part of the calls that may wait for memory or for a thread. The rest stays free for their client's other calls.
    package static let parkedCallBytes = 64 << 20
    /// Internal: The part of the calls that may wait for their token, and again for a permission. Anybody can send these.
    package static let unverifiedCallBytes = 16 << 20
    /// Internal: The most such calls, however small they are. Each applied entry may make the member look at them.
    package static let unverifiedCalls = 10_000
    /// Internal: A client's connections are not read while more than this waits for the member's thread, and until half of it was handled.
    package static let callerWaitingBytes = 8 << 20
    /// Internal: What a write reserves for a response with too many keys to know its size.
    package static let largeResponseBytes = 8 << 20
    /// Internal: A queue is cleared of cancelled calls at this length, and each time that it has doubled.
    package static let sweepCountMin = 1024

    // MARK: Concurrent requests

    /// Large reads that run at once. Further large reads wait. Pieces of responses, and writes with large responses, each have a
    /// separate limit of equal size.
    package static let largeCalls = 8
    /// Large read-only transactions that run at once, at most one per client. Further transactions wait.
    package static let largeTransactions = 4
    /// Small reads that read from the disk at once. Further reads that need the disk wait.
    package static let smallReads = 32
    /// Hashes of the store that run at once. Further hashes wait. Decoding very large requests has a separate limit of equal size.
    package static let longJobs = 1
    /// Anybody can send wrong passwords, so they get one thread for every two processors.
    package static func passwordChecks(processors: Int) -> Int { max(1, processors / 2) }
    /// Password checks that wait for one user. Further logins of the user get `too many requests`.
    package static let waitingPasswords = 1024
    /// Internal: Their memory. A single password may be longer.
    package static let waitingPasswordBytes = 1 << 20
    /// Requests that a follower forwards to the leader at once, such as lease renewals. Further requests wait.
    package static let forwardedRequests = 64

    // MARK: Writes and the WAL

    /// Writes that a member passes through Raft at once. Further writes wait. While several clients write, the member lowers the
    /// limit, so that the writes of one client do not wait behind a long queue of another client.
    package static let logBytesMax = 8 << 20
    /// Internal: The least for several clients. Hundreds of small writes fit into it, and share one sync.
    package static let logBytesMin = 128 << 10
    /// Internal: With several clients, a write waits this long behind others, or as long as the fastest one takes. Shorter batches would
    /// cost processor time and gain little.
    package static let logQueueNanoseconds = 5_000_000
    /// Internal: The fastest write is measured again at each multiple of this time, because disks and networks change.
    package static let logMeasurementSeconds = 10
    /// Internal: There are several clients for this long after two have met under load. Many write only every ten or fifteen seconds.
    package static let contentionSeconds = 30
    /// Raft entries that are committed but not yet applied. Above the limit, writes get `too many requests`, as in Go etcd.
    package static let unappliedEntries = 5000
    /// Changes in memory that are not yet written to the database file. Above the limit, new writes wait.
    package static let uncommittedBytes = 512 << 20
    /// Writes that wait in memory while a member's WAL disk hangs. At the limit, the member starts rejecting requests.
    package static let unsavedBytes: Int = 64 << 20
    /// Raft entries that wait to be written to the WAL. At the limit, a follower stops accepting entries, and a leader stops accepting
    /// writes.
    package static let logQueueBytes: Int = 128 << 20
    /// Raft entries that the leader has sent to one follower without an acknowledgement. At the limit, the leader pauses sending.
    package static let followerWindowBytes: Int = 64 << 20
    /// Raft entries on the leader that are not yet committed. At the limit, the leader stops accepting writes.
    package static let proposedBytes: Int = 256 << 20
    /// Writes from followers that wait on a busy leader. Further writes from followers time out.
    package static let forwardedWriteBytes: Int = 64 << 20
    /// Internal: One read of entries that have left memory, for applying them or for a follower.
    package static let logReadBytes: Int = 1 << 20
    /// WAL that the leader keeps for a follower that receives a snapshot, in addition to twice the database's size. Above the limit, the
    /// follower may need another snapshot.
    package static let receiverLogBytes: Int = 256 << 20

    // MARK: The work of one iteration

    /// Internal: The cost of a small request, such as a put, which takes a few microseconds.
    package static let requestCost = 64
    /// Internal: The cost of a key that a read examines.
    package static let keyCost = 4
    /// Internal: The cost of an entry that is applied, once for each of its keys, and of a watcher that is notified.
    package static let changeCost = 16
    /// Internal: So much of a request or of the rows that are read costs 1.
    package static let valueBytesPerCost = 256
    /// Internal: So much of a large request without values costs 1. It may have thousands of fields to decode and to check.
    package static let fieldBytesPerCost = 4
    /// Internal: All work, which takes a few milliseconds. Entries and watches always get half as much, each.
    package static let iterationCost = 65_536
    /// Internal: What requests always get. With several clients they get no more, so that each waits for few others.
    package static let sharedRequestsCost = 8192
    /// Internal: What reads get. Waiting adds little to the cost of a large one.
    package static let readsCost = 8192
    /// Internal: The same with several clients. A write takes several iterations, and waits for the reads of each.
    package static let sharedReadsCost = 2048
}
