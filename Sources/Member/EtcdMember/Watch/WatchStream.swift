// A client's watch stream with its watchers, for `WatchHub`.

import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdWireFormat

/// One watcher. Confined to the member's thread.
final class Watcher: WatchTableMember {
    enum State {
        /// In the table of synced watchers: gets events when changes are applied.
        case synced
        /// Waits for a scan of the history.
        case waiting
        /// Part of a running scan of the history.
        case catchingUp
        case ended
    }

    /// The encoded field which says that a further fragment follows.
    static let fragmentField: Bytes = WatchResponse(fragment: true).encoded()

    let id: Int64
    private(set) var range: KeyRange
    unowned let stream: WatchStream
    let startRevision: Int64
    /// The user that created the watch; nil if authentication has been off since then.
    var user: Bytes?
    let wantsPrevious: Bool
    let skipsPuts: Bool
    let skipsDeletes: Bool
    let mayFragment: Bool
    let wantsProgress: Bool
    /// The encoded field with the watcher's ID, which is part of every response.
    let idField: Bytes
    /// The first revision whose events the watcher has not received yet.
    var nextRevision: Int64
    var state = State.waiting {
        didSet { stream.syncedCount += (state == .synced ? 1 : 0) - (oldValue == .synced ? 1 : 0) }
    }
    var slot = 0
    /// Whether nothing was sent since the last progress notification was due.
    var isIdle = true
    /// Whether the watch began in the past, and has not been synced since.
    var isReplaying = false

    init(_ request: WatchCreateRequest, id: Int64, range: KeyRange, stream: WatchStream, user: Bytes?, nextRevision: Int64) {
        self.id = id
        self.range = range
        self.stream = stream
        self.user = user
        self.nextRevision = nextRevision
        startRevision = request.startRevision
        wantsPrevious = request.prevKV
        skipsPuts = request.filters.contains(.noPut)
        skipsDeletes = request.filters.contains(.noDelete)
        mayFragment = request.fragment
        wantsProgress = request.progressNotify
        var writer = WireWriter()
        writer.field(2, id)
        idField = writer.bytes
    }

    /// Marks the watcher as ended and frees its keys, which may be large. A queue or a scan may keep the watcher itself in memory
    /// for longer.
    func end() {
        state = .ended
        range = KeyRange(key: Bytes())
    }

    /// Sends one response with events. A large one is fragmented if the client has asked for that.
    /// - Parameter limit: the size of a fragment in bytes.
    func send(_ head: Bytes, _ events: EncodedEvents, limit: Int) {
        let writer = stream.writer
        let size = head.count + idField.count + events.bytes.count
        guard mayFragment, size >= limit, events.ends.count > 1 else {
            return writer.send(head, idField, events.bytes)
        }
        let capacity = limit - head.count - idField.count - Self.fragmentField.count
        var (begin, index) = (0, 0)
        while index < events.ends.count {
            var end = events.ends[index]
            index += 1
            while index < events.ends.count, events.ends[index] - begin < capacity {
                end = events.ends[index]
                index += 1
            }
            var middle = idField.array
            if index < events.ends.count { middle += Self.fragmentField.array }
            writer.send(head, Bytes(middle), events.bytes[begin..<end])
            begin = end
        }
    }

    /// The reason to cancel the watch while authentication is enabled; nil if it may continue. The token is not checked again: it may
    /// have expired since the watch was created, and a client cannot send a new one on an open stream.
    func refusal(by member: MemberState) -> EtcdError? {
        if user == nil {
            // The watch was created before authentication was enabled.
            do throws(EtcdError) {
                guard let subject = try member.identify(stream.metadata) else { return .userEmpty }
                user = subject.user
            } catch {
                return error
            }
        }
        return member.isRangePermitted(user ?? "", range) ? nil : .permissionDenied
    }

    /// How long it takes to enter the table, compared with a single key. Ranges are in a search tree.
    var tableCost: Int { range.isSingleKey ? 1 : 8 }

    var request: HistoryRequest {
        HistoryRequest(
            range: range, from: nextRevision, wantsPrevious: wantsPrevious, skipsPuts: skipsPuts, skipsDeletes: skipsDeletes,
            allowsPieces: stream.writer.takesParts)
    }
}

/// A client's watch stream. Confined to the member's thread.
final class WatchStream {
    /// Why a stream gets no events.
    enum Blockage {
        /// Its client has not read the earlier ones.
        case unreadEvents
        /// The unread events of all clients use too much memory.
        case eventMemory
        /// The events of a large revision are on their way.
        case pieces
    }

    let writer: any ResponseWriter
    let caller: CallerName
    let metadata: CallMetadata
    var watchers: [Int64: Watcher] = [:]
    /// The number of synced watchers.
    fileprivate(set) var syncedCount = 0
    /// The number of synced watchers that are in the table, and the generation of this table (`DetachedWatchers`).
    private var inTable = (count: 0, generation: 0)
    /// Watchers that began at a future revision. Some of them may have ended or reached their revision since.
    private var future: [Watcher] = []
    private var nextID: Int64 = 0
    /// Whether the call has ended. Its watchers may stay in the table for some more iterations.
    var hasEnded = false
    /// Nil if the stream is not blocked.
    var blockage: Blockage?
    /// The responses without events that wait until all pieces are sent.
    var held: [Bytes] = []
    /// Unsynced watchers that are not part of a scan.
    var waiting: [ReadSize: WatcherQueue] = [:]
    /// The most watchers of this stream in one scan. It adapts to the number of watchers whose events the stream could take in the
    /// last scans.
    var scanWatchersMax = Limits.watchersPerTurn
    /// Whether the client has requested a progress notification that could not be sent yet.
    var isProgressRequested = false
    /// Whether the notification waits until other watchers were notified of events.
    var isProgressPostponed = false
    var nextProgress: Instant
    let progressInterval: Duration
    /// The number of events that were sent since the client had last read everything.
    private var sentSinceDrained = 0

    /// Counts the member's streams in the order in which they began.
    let number: Int

    init(_ writer: any ResponseWriter, _ metadata: CallMetadata, number: Int = 0, progressInterval: Duration, now: Instant) {
        self.number = number
        self.writer = writer
        caller = writer.caller
        self.metadata = metadata
        self.progressInterval = progressInterval
        nextProgress = now + progressInterval
    }

    var isBlocked: Bool { blockage != nil }

    /// Whether no further events may be sent until the client has read some, or until others have if all use too much memory.
    var isFull: Bool { isBlocked || writer.queuedBytes > Limits.streamUnreadBytes || !writer.hasEventMemory }

    /// The number of watchers in the table. Emptying the table begins a new generation, and need not visit the streams.
    subscript(tableCountIn generation: Int) -> Int {
        get { inTable.generation == generation ? inTable.count : 0 }
        set { inTable = (newValue, generation) }
    }

    /// The watchers sorted by ID, so that the order of responses is deterministic.
    var sortedWatchers: [Watcher] { watchers.sorted { $0.key < $1.key }.map(\.value) }

    /// An unused watcher ID.
    func newID() -> Int64 {
        while watchers[nextID] != nil { nextID += 1 }
        defer { nextID += 1 }
        return nextID
    }

    /// Counts events that are about to be sent.
    func recordPending(_ count: Int) {
        if writer.queuedBytes == 0 { sentSinceDrained = 0 }
        sentSinceDrained += count
    }

    var pendingEvents: Int { writer.queuedBytes == 0 ? 0 : sentSinceDrained }

    /// - Parameter revision: the store's newest revision.
    func add(_ watcher: Watcher, at revision: Int64) {
        watchers[watcher.id] = watcher
        guard watcher.startRevision > revision else { return }
        if future.count > 2 * watchers.count { future.removeAll { $0.state == .ended } }
        future.append(watcher)
    }

    /// Whether every watcher has received all events up to `revision`, which must not decrease between calls. Takes constant
    /// time on average, because a client may request progress notifications at any rate and with any number of watchers.
    func isSynced(at revision: Int64) -> Bool {
        guard syncedCount == watchers.count else { return false }
        while let last = future.last {
            guard last.state == .ended || last.startRevision <= revision else { return false }
            future.removeLast()
        }
        return true
    }
}

extension EtcdError {
    /// The error as Go prints a gRPC status. Clients get it as the reason why a watch was cancelled.
    var goDescription: String { "rpc error: code = \(code.name) desc = \(message)" }
}
