// The watch streams of a member: begins and ends their watchers.
//
// A watcher belongs either to `SyncedWatchers` or to `UnsyncedWatchers`. Events stay in order because the member's thread sends all of
// them: a watcher gets the events of a scan before it is synced, and changes are matched in the order in which they were applied.

import EtcdAdmission
import EtcdAuth
import EtcdBase
package import EtcdMVCC
package import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import EtcdTracing
import EtcdWireFormat

package final class WatchHub {
    // The simulator lowers these limits, so that few watchers reach them.
    package var shortHistoryRevisions = Int64(Limits.shortHistoryRevisions)
    package var (changesMax, rangesMax) = (Limits.watchedChanges, Limits.matchedRanges)

    let member: MemberState
    let recorder: RequestRecorder
    let admission: AdmissionControl
    let pieces: PieceSender
    private let jobs: WorkerJobs
    private(set) lazy var synced = SyncedWatchers(self)
    private(set) lazy var unsynced = UnsyncedWatchers(self, jobs)
    private(set) lazy var progress = ProgressNotifier(self)
    /// Responses of this size are fragmented if the client has asked for that.
    private let fragmentBytes: Int
    private var streams: [ObjectIdentifier: WatchStream] = [:]
    /// The watchers of ended streams, and those whose permissions were not checked since `checkedAuth` has changed.
    private var (ending, unchecked) = (WatcherSweep(takesWatchers: true), WatcherSweep(takesWatchers: false))
    /// The auth state for which the last check of all watchers' permissions began.
    private var checkedAuth: (isEnabled: Bool, revision: UInt64) = (false, 0)
    /// The watchers of each caller, as counted at a time.
    private var callerCounts: (at: Instant, watchers: [CallerName: Int]) = (Instant(nanoseconds: 0), [:])
    private var streamsMade: Int64 = 0
    /// The bytes of all watchers' keys.
    private var keyBytes = 0
    package private(set) var eventsSent: UInt64 = 0
    private var isStopped = false

    init(_ shared: SharedComponents) {
        (member, recorder, admission, jobs) = (shared.member, shared.recorder, shared.admission, shared.jobs)
        pieces = shared.pieces
        fragmentBytes = member.settings.services.requestBytesMax + ServiceSettings.messageOverheadBytes
    }

    /// Lowers the share of watches in an iteration's budget to the cost of notifying this many.
    package func limitIterations(toWatchers count: Int) {
        admission.budget.setShare((count * Limits.changeCost)...(count * Limits.changeCost), of: .watches)
    }

    package var counts: WatchCounts { WatchCounts(streams.values, eventsSent: eventsSent, generation: synced.detached.generation) }

    /// The keys of at most `max` watchers.
    func watchedKeys(max: Int) -> WatchedKeys { WatchedKeys(streams.values, max: max) }

    var current: Int64 { member.view.latestRevision }

    func checkInvariants() throws(BrokenInvariant) {
        var (watcherCount, watchedBytes) = (0, 0)
        for stream in streams.values {
            let states = stream.watchers.values.map(\.state)
            let inTable = stream[tableCountIn: synced.detached.generation]
            let awaitsScan = stream.isBlocked || stream.waiting.values.contains(where: \.isScheduled)
            try invariant("An open stream has no ended watcher.", !stream.hasEnded && !states.contains(.ended))
            try invariant("A stream counts its synced watchers.", stream.syncedCount == states.count { $0 == .synced })
            try invariant("A synced watcher is in the table, or detached.", inTable == stream.syncedCount || !synced.detached.isEmpty)
            try invariant("A watcher that lacks events waits for a scan, or for its client.", !states.contains(.waiting) || awaitsScan)
            watcherCount += states.count
            watchedBytes += stream.watchers.values.reduce(0) { $0 + $1.range.bytes }
        }
        // The watchers of ended streams count until they are dropped.
        guard ending.isEmpty else { return }
        let memoryBytes = watcherCount * Limits.watcherMemoryBytes + watchedBytes
        try invariant("Only running watchers count as memory.", keyBytes == watchedBytes && member.memory.watcherBytes == memoryBytes)
    }

    // MARK: Streams

    /// Handles one request of a watch stream.
    package func received(_ request: WatchRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        guard let stream = stream(of: writer, metadata) else { return }
        let begun = member.clock()
        defer { recorder.metrics.watchControls.append(member.clock().nanoseconds &- begun.nanoseconds) }
        switch request {
        case .create(let create): self.create(create, on: stream)
        case .cancel(let id): if let watcher = stream.watchers[id] { cancel(watcher, revision: current) }
        case .progress: progress.requested(stream)
        case .none: break
        }
    }

    /// Whether the member has handled a request of this stream.
    func hasStream(of writer: any ResponseWriter) -> Bool { streams[ObjectIdentifier(writer)] != nil }

    private func stream(of writer: any ResponseWriter, _ metadata: CallMetadata) -> WatchStream? {
        let key = ObjectIdentifier(writer)
        if let known = streams[key] { return known }
        if isStopped || !writer.isOpen {
            writer.finish(.stopped)
            return nil
        }
        if metadata.requiresLeader, member.lacksLeader {
            writer.finish(.noLeader)
            return nil
        }
        // The interval of each stream is longer by a different amount of up to a tenth, so that not all notifications are due at
        // the same time.
        streamsMade += 1
        let interval = member.settings.services.watchProgressInterval
        let made = WatchStream(
            writer, metadata, number: Int(streamsMade), progressInterval: interval + interval * Int(streamsMade * 37 % 100) / 1000,
            now: member.now)
        streams[key] = made
        return made
    }

    /// Ends the watches of a stream whose call has ended. Does nothing if it is unknown.
    func ended(_ key: ObjectIdentifier) {
        guard let stream = streams.removeValue(forKey: key) else { return }
        progress.ended(key)
        stream.hasEnded = true
        stream.waiting = [:]
        ending.add([stream])
        dropEnded()
    }

    private func dropEnded() {
        let slice = WatchSlice(admission.budget)
        while let watcher = ending.next(slice) { drop(watcher) }
    }

    func close(_ stream: WatchStream, _ error: EtcdError) {
        ended(ObjectIdentifier(stream.writer))
        stream.writer.finish(error)
    }

    /// Ends a watcher, and removes it from the table of synced watchers if it is there.
    private func drop(_ watcher: Watcher) {
        if watcher.state == .synced { synced.remove(watcher) }
        keyBytes -= watcher.range.bytes
        member.memory.watcherBytes -= Limits.watcherMemoryBytes + watcher.range.bytes
        watcher.end()
        recorder.trace(watcher.stream.writer) { $0.endRequest(watcher.id) }
    }

    // MARK: Requests

    private func create(_ request: WatchCreateRequest, on stream: WatchStream) {
        // An empty key stands for the smallest possible key.
        let key = request.key.isEmpty ? Bytes([0]) : request.key.detached()
        let range = KeyRange(key: key, end: request.rangeEnd.detached())
        func refuse(_ reason: String) {
            send(WatchResponse(watchID: -1, created: true, canceled: true, cancelReason: reason), revision: current, to: stream)
        }
        if request.startRevision < 0 { return refuse(EtcdError.compacted.message) }
        let user: Bytes?
        do throws(EtcdError) {
            try member.authorize(.range(range), stream.metadata)
            user = try member.identify(stream.metadata)?.user
        } catch {
            return refuse(error.goDescription)
        }
        if !range.isSingleKey, !range.isUnbounded, range.end <= range.key { return refuse(EtcdError.emptyWatcherRange.message) }
        if request.watchID != 0, stream.watchers[request.watchID] != nil { return refuse(EtcdError.watcherDuplicateID.message) }
        guard range.bytes <= Limits.shortWatchedKeyBytes || keyBytes == 0 || keyBytes + range.bytes <= Limits.watchedKeyBytes else {
            return refuse(admission.refusal(of: stream.caller, by: .watches).message)
        }
        let queueWatch = stream.writer as? KeyQueueWatch
        let memoryBytes: Int = Limits.watcherMemoryBytes + range.bytes
        // Locks and elections keep working.
        if queueWatch == nil, member.lacksMemory(forWatcherBytes: memoryBytes) {
            member.memory.refusedReads += 1
            return refuse(EtcdError.noMemoryForWatcher.message)
        }
        // A client's watch that begins in the past reads the store, so the limit for bytes applies as it does to a range.
        let isReplaying = queueWatch == nil && request.startRevision != 0 && request.startRevision <= current
        if admission.limiter.isOn, queueWatch?.isLimited ?? true {
            if isReplaying, admission.limiter.hasTooManyBytes(stream.caller, member.now) {
                return refuse(admission.refusal(of: stream.caller, by: .clientRates).message)
            }
            if hasTooMany(stream.caller) { return refuse(admission.refusal(of: stream.caller, by: .clientWatches).message) }
        }
        keyBytes += range.bytes
        member.memory.watcherBytes += memoryBytes
        let id = request.watchID == 0 ? stream.newID() : request.watchID
        let newest = current
        let next = request.startRevision == 0 ? newest + 1 : request.startRevision
        let watcher = Watcher(request, id: id, range: range, stream: stream, user: user, nextRevision: next)
        watcher.isReplaying = isReplaying
        stream.add(watcher, at: newest)
        if watcher.wantsProgress { progress.beginRegular(stream) }
        recorder.trace(stream.writer) { $0.beginRequest(id, "watch", request.spanAttributes(of: range)) }
        send(WatchResponse(watchID: id, created: true), revision: newest, to: stream)
        if watcher.state == .ended { return }
        if next > newest { synced.add(watcher) } else { unsynced.add(watcher) }
        unsynced.scanHistory(isRequested: true)
    }

    /// Whether the caller has as many watches as it may have. Otherwise counts one more, which is about to begin.
    private func hasTooMany(_ caller: CallerName) -> Bool {
        let watchesMax = admission.limiter.watchesMax(of: caller)
        guard watchesMax < .max else { return false }
        // Thousands of clients may create their watches at the same time, for example after a restart.
        if callerCounts.at != member.now {
            callerCounts = (member.now, [:])
            for stream in streams.values { callerCounts.watchers[stream.caller, default: 0] += stream.watchers.count }
        }
        let count = callerCounts.watchers[caller] ?? 0
        callerCounts.watchers[caller] = count + 1
        return count >= watchesMax
    }

    /// Ends a watcher, and tells its client.
    func cancel(_ watcher: Watcher, revision: Int64?, compactRevision: Int64 = 0, reason: String = "") {
        let stream = watcher.stream
        stream.watchers[watcher.id] = nil
        drop(watcher)
        let response = WatchResponse(watchID: watcher.id, canceled: true, compactRevision: compactRevision, cancelReason: reason)
        send(response, revision: revision, to: stream)
    }

    func send(_ response: WatchResponse, revision: Int64?, to stream: WatchStream) {
        let message: Bytes = member.message(revision, response.encoded())
        guard stream.blockage == .pieces else { return stream.writer.send(message) }
        stream.held.append(message)
        if stream.held.count > Limits.heldWatchResponses { close(stream, admission.refusal(of: stream.caller, by: .watches)) }
    }

    /// Sends the events of a large revision. Until the last piece, the stream gets nothing else.
    func send(_ head: Bytes, _ events: ResponseRest, count: Int, to watcher: Watcher) {
        let stream: WatchStream = watcher.stream
        record(count, for: watcher)
        stream.blockage = .pieces
        pieces.send(
            events: events, head: Bytes(head.array + watcher.idField.array), fragmentBytes: watcher.mayFragment ? fragmentBytes : nil,
            to: stream.writer)
    }

    func piecesSent(to writer: any ResponseWriter) {
        guard let stream = streams[ObjectIdentifier(writer)] else { return }
        for message in exchange(&stream.held, with: []) { writer.send(message) }
        unsynced.unblock(stream)
    }

    func send(_ head: Bytes, _ events: EncodedEvents, to watcher: Watcher) {
        record(events.ends.count, for: watcher)
        watcher.send(head, events, limit: fragmentBytes)
    }

    private func record(_ count: Int, for watcher: Watcher) {
        eventsSent += UInt64(count)
        watcher.stream.recordPending(count)
        watcher.isIdle = false
    }

    // MARK: Events of the member

    /// Sends the changes of an iteration to the watchers.
    package func applied(_ revisions: [StoreRevision]) {
        guard let last = revisions.last else { return }
        // Just before these changes, a user may have lost a permission, or authentication may have been enabled.
        recheckPermissions()
        synced.applied(revisions, through: last.main)
        unsynced.scanHistory()
    }

    /// Whether there is more to do than the last iteration had time for.
    var hasMore: Bool { synced.hasMore || unsynced.hasMore || !ending.isEmpty || !unchecked.isEmpty }

    /// Continues what the last iterations had no time for. To be called in each iteration.
    func notifyMore() {
        dropEnded()
        recheckPermissions()
        synced.notifyMore()
        unsynced.scanHistory(WatchSlice(admission.budget))
        if !synced.hasMore { progress.sendPostponed() }
    }

    /// Continues the stream of `writer` if it is blocked for this reason, which has ended.
    func unblock(_ writer: any ResponseWriter, _ reason: WatchStream.Blockage) {
        if let stream = streams[ObjectIdentifier(writer)], stream.blockage == reason { unsynced.unblock(stream) }
    }

    func tick(_ now: Instant) {
        recheckPermissions()
        progress.tick(now)
    }

    /// Called when there has been no leader for too long.
    func endStreamsRequiringLeader() {
        for stream in WatcherSweep.ordered(streams.values) where stream.metadata.requiresLeader { close(stream, .noLeader) }
    }

    /// Ends the streams whose clients continue at another member.
    func endResumableStreams() {
        for stream in WatcherSweep.ordered(streams.values) where stream.metadata.resumesWatches { close(stream, .unhealthy) }
    }

    /// Ends all streams, so that their clients continue at another member.
    func endStreams(_ error: EtcdError) {
        for stream in WatcherSweep.ordered(streams.values) { close(stream, error) }
    }

    /// Cancels watches whose user lost the permission to read the range, as far as the iteration has time for that.
    func recheckPermissions() {
        let auth = (isEnabled: member.isAuthEnabled, revision: member.authRevision)
        if !auth.isEnabled, !unchecked.isEmpty { unchecked.removeAll() }
        if auth == checkedAuth, unchecked.isEmpty { return }
        let slice = WatchSlice(admission.budget)
        while true {
            while let watcher = unchecked.next(slice) { _ = mayContinue(watcher) }
            // A running check ends before the next one begins. Frequent changes could otherwise keep it from the last watchers.
            guard auth != checkedAuth, unchecked.isEmpty else { return }
            checkedAuth = auth
            if auth.isEnabled { unchecked.add(WatcherSweep.ordered(streams.values)) }
        }
    }

    /// Whether the watcher may get events. If not, ends it at once, and tells its client the reason if the stream is open.
    func mayContinue(_ watcher: Watcher) -> Bool {
        let stream = watcher.stream
        if stream.hasEnded {
            drop(watcher)
            return false
        }
        guard !unchecked.isEmpty, let refusal = watcher.refusal(by: member) else { return true }
        cancel(watcher, revision: current, reason: refusal.goDescription)
        return false
    }

    /// To be called when a leader's snapshot has replaced the store. All watchers continue after the
    /// events that they have received.
    package func storeReplaced() {
        synced.storeReplaced()
        unsynced.scanHistory()
    }

    func stop() {
        isStopped = true
        endStreams(.stopped)
    }
}
