// A watch client with one stream that carries several watchers. It reads from one member until that member stops or the client
// leaves it, and then from another, where each watcher continues at its next revision.

import EtcdBase
import EtcdMember

final class SimulatedWatchClient {
    let number: Int
    let watchers: [SimulatedWatcher]
    /// The slot of the member from which the client reads.
    var memberSlot: Int?
    /// The stream from which the client reads; nil if it has none.
    var call: CallID?
    /// Whether the first request was sent on the stream.
    var hasBegun = false
    /// Whether the client has stopped reading, which flow control reports to the member.
    var isStalled = false
    /// Responses that arrived while the client was not reading.
    var unread: [Bytes] = []
    /// The parts of a message that is not complete.
    var parts: [UInt8] = []
    /// Whether the member has ended the stream.
    var isStreamEnded = false
    var receivedBytes = 0
    /// Counts the client's timers: events of earlier timers are ignored.
    var epoch = 0
    /// The user of the stream, in runs with authentication.
    var caller: Caller?

    init(number: Int, watchers: [SimulatedWatcher]) {
        self.number = number
        self.watchers = watchers
    }

    func begin(_ call: CallID?, at slot: Int?) {
        self.call = call
        memberSlot = slot
        hasBegun = false
        isStalled = false
        (unread, parts) = ([], [])
        isStreamEnded = false
        receivedBytes = 0
    }
}

final class SimulatedWatcher {
    /// The watcher's index among all watchers of the run.
    let number: Int
    let range: KeyRange
    let wantsPrevious: Bool
    /// The watcher has received all events before this revision.
    var nextRevision: Int64 = 1
    /// Whether the member has confirmed the watch.
    var isCreated = false

    init(number: Int, range: KeyRange, wantsPrevious: Bool) {
        self.number = number
        self.range = range
        self.wantsPrevious = wantsPrevious
    }

    /// The watch ID on the stream. It is never 0, which would let the member choose an ID.
    var id: Int64 { Int64(number) + 1 }
}
