// Decides when the member's event loop writes to the WAL itself ("inline").
//
// Passing an entry to the log's thread and back wakes two threads, which takes half as long as a sync of the disk. A single client
// would wait that much longer for each write. The event loop therefore writes inline while no other client could be delayed and the
// disk is fast.

/// Decides when the event loop may block on the disk: only while a single client sends one put at a time, so that nothing else
/// is delayed.
struct InlineWALPolicy {
    /// The number of consecutive single puts after which the event loop begins to write inline.
    private static let lonePutsMin = 8
    /// An inline write that takes longer than this is slow. The next writes then go to the log's thread.
    private static let slowSeconds = 0.001
    /// How many writes go to the log's thread after a slow inline write. The number starts low, because even fast disks have a slow
    /// sync now and then. It doubles after each slow inline write, and halves after each fast one.
    private static let pauseWrites = 8...1024
    /// After this many inline writes, one goes to the log's thread, because only that thread prepares the next segment.
    private static let threadWriteInterval = 256

    /// Requests that were posted to the log's thread and are not finished yet.
    var requestsOutstanding = 0
    private var lonePuts = 0
    private var seenMessages: UInt64 = 0
    private var pause = 0
    private var nextPause = Self.pauseWrites.lowerBound
    private var written = 0

    /// - Parameter messages: the number of client events since the start.
    mutating func record(proposals: Int, messages: UInt64) {
        let isAlone = proposals == 1 && messages == seenMessages &+ 1
        seenMessages = messages
        lonePuts = isAlone ? lonePuts + 1 : 0
    }

    var hasSingleClient: Bool { lonePuts >= Self.lonePutsMin }

    /// Whether the last writes were inline, and the next one may be as well.
    var isWritingInline: Bool { requestsOutstanding == 0 && hasSingleClient && pause == 0 }

    /// Whether the event loop may write the pending requests inline. Must be called exactly once for each write, because it
    /// counts the writes.
    mutating func mayWriteInline() -> Bool {
        guard requestsOutstanding == 0, hasSingleClient else { return false }
        if pause > 0 {
            pause -= 1
            return false
        }
        written += 1
        return written % Self.threadWriteInterval != 0
    }

    mutating func ended(after seconds: Double) {
        guard seconds > Self.slowSeconds else {
            nextPause = max(nextPause / 2, Self.pauseWrites.lowerBound)
            return
        }
        pause = nextPause
        nextPause = min(2 * nextPause, Self.pauseWrites.upperBound)
    }
}
