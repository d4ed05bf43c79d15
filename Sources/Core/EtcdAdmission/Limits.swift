// Every number of admission, with its reason. `dev/references.py` makes the tables on the page about overload of this file and its
// extensions: a mark is a heading, and each constant is a row. Names with `Bytes`, `Seconds` or `Nanoseconds` have that unit.

package enum Limits {
    // MARK: Memory

    /// All unfinished calls, also cancelled ones that still wait. Any client may fill half of it, and the last quarter is for small requests.
    package static let requestMemoryBytes = 256 << 20
    /// The default of `--read-memory-budget`: unread responses, running large reads and streamed ranges. Unread events have as much again.
    package static let readMemoryBytes = 256 << 20
    /// Beyond this multiple of that budget, only clients that have read everything get a large response or events.
    package static let readMemoryCeiling = 4
    /// Requests up to this size count as small, so that a flood of large writes does not block them.
    package static let smallRequestBytes = 64 << 10
    /// What a call needs besides its request.
    package static let callBytes = 512
    /// A connection's further calls wait while it has more unread responses than this.
    package static let connectionUnreadBytes = 64 << 20
    /// A client with at most this many unread responses on a connection waits only with large reads, so that others cannot stop it.
    package static let smallUnreadBytes = 1 << 20
    /// Responses up to this size are not counted, and further requests of a stream are not refused. Flow control limits their number.
    package static let smallMessageBytes = 4 << 10
    /// A stream of events or keys pauses while its client has more than this to read.
    package static let streamUnreadBytes = 1 << 20
    /// The part of the calls that may wait for memory or for a thread. The rest stays free for their client's other calls.
    package static let parkedCallBytes = 64 << 20
    /// The part of the calls that may wait for their token, and again for a permission. Anybody can send these.
    package static let unverifiedCallBytes = 16 << 20
    /// The most such calls, however small they are. Each applied entry may make the member look at them.
    package static let unverifiedCalls = 10_000
    /// A client's connections are not read while more than this waits for the member's thread, and until half of it was handled.
    package static let callerWaitingBytes = 8 << 20
    /// What a write reserves for a response with too many keys to know its size.
    package static let largeResponseBytes = 8 << 20
    /// A queue is cleared of cancelled calls at this length, and each time that it has doubled.
    package static let sweepCountMin = 1024

    // MARK: Work under way

    /// Ranges, pieces of streams and writes with large responses, each. More than there are threads would only hold more memory.
    package static let largeCalls = 8
    /// Large read-only transactions, and one for each client. Each may need as much memory as the largest response.
    package static let largeTransactions = 4
    /// Small reads that need the disk. Each needs a megabyte and one value at most.
    package static let smallReads = 32
    /// Hashes of the store, very large requests that are decoded, and passwords, each. One keeps a processor busy.
    package static let longJobs = 1
    /// The waiting passwords of one user. All clients log in again after a restart.
    package static let waitingPasswords = 1024
    /// Their memory. A single password may be longer.
    package static let waitingPasswordBytes = 1 << 20
    /// Requests on their way to the leader. Each has a connection of its own.
    package static let forwardedRequests = 64

    // MARK: The log

    /// Writes on their way through the log, for a single client. A disk writes that much in a small part of a second.
    package static let logBytesMax = 8 << 20
    /// The least for several clients. Hundreds of small writes fit into it, and share one sync.
    package static let logBytesMin = 128 << 10
    /// With several clients, a write waits this long behind others, or as long as the fastest one takes. Shorter batches would cost
    /// processor time and gain little.
    package static let logQueueNanoseconds = 5_000_000
    /// The fastest write is measured again at each multiple of this time, because disks and networks change.
    package static let logMeasurementSeconds = 10
    /// There are several clients for this long after two have met under load. Many write only every ten or fifteen seconds.
    package static let contentionSeconds = 30
    /// Writes are refused while more committed entries than this are not applied, as in etcd.
    package static let unappliedEntries = 5000
    /// Writes and applying wait while more than this waits for the database. At 5 MB a second, a defragmentation has almost two minutes.
    package static let uncommittedBytes = 512 << 20
    /// A member whose log hangs serves on until this much waits for the log, or for the database behind it. Then it rejects calls.
    package static let unsavedBytes: Int = 64 << 20
    /// Entries and messages that wait for the WAL. Then a follower takes no more entries, and a leader no more writes.
    package static let logQueueBytes: Int = 128 << 20
    /// Entries that a leader has sent to a follower without an acknowledgement.
    package static let followerWindowBytes: Int = 64 << 20
    /// A leader takes no more writes while this much of its log is not committed.
    package static let proposedBytes: Int = 256 << 20
    /// Writes of other members that wait at the leader. Further ones time out.
    package static let forwardedWriteBytes: Int = 64 << 20
    /// One read of entries that have left memory, for applying them or for a follower.
    package static let logReadBytes: Int = 1 << 20
    /// A leader keeps this much of its WAL for the receiver of a snapshot, and twice the size of the database. More would never be caught up.
    package static let receiverLogBytes: Int = 256 << 20

    // MARK: The work of one iteration

    /// The cost of a small request, such as a put, which takes a few microseconds.
    package static let requestCost = 64
    /// The cost of a key that a read examines.
    package static let keyCost = 4
    /// The cost of an entry that is applied, once for each of its keys, and of a watcher that is notified.
    package static let changeCost = 16
    /// So much of a request or of the rows that are read costs 1.
    package static let valueBytesPerCost = 256
    /// So much of a large request without values costs 1. It may have thousands of fields to decode and to check.
    package static let fieldBytesPerCost = 4
    /// All work, which takes a few milliseconds. Entries and watches always get half as much, each.
    package static let iterationCost = 65_536
    /// What requests always get. With several clients they get no more, so that each waits for few others.
    package static let sharedRequestsCost = 8192
    /// What reads get. Waiting adds little to the cost of a large one.
    package static let readsCost = 8192
    /// The same with several clients. A write takes several iterations, and waits for the reads of each.
    package static let sharedReadsCost = 2048
}
