// All watch streams of a member. Sends each watcher the events of its range, in order.
//
// A watcher is either synced or unsynced. Every applied change is matched against the table of synced watchers. Unsynced
// watchers wait for a scan of the history. Events stay in order because the member's thread sends all of them: a watcher gets
// the events of a scan before it enters the table, and changes are matched in the order in which they were applied. If a change
// concerns thousands of watchers, they are notified in several iterations (`GroupNotification`).
//
// A slow client needs no memory except for its unread bytes. Its watchers become unsynced, and get the
// remaining events from the store later.

import EtcdAuth
import EtcdBase
package import EtcdMVCC
package import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import EtcdTracing
import EtcdWireFormat

/// It has more than 15 properties because the streams, the table of watchers and the scans refer to each other.
package final class WatchHub {
    /// The most watchers that share one scan of the history, as in etcd.
    static let scanWatchersMax = 512
    /// When the keys of all watchers use more bytes than this, only watchers with short keys are accepted.
    private static let keyBytesMax = 64 << 20, shortKeyBytes = 4 << 10
    /// If a scan covers fewer revisions than this and not much data, it runs on the member's thread.
    package var shortHistoryRevisions: Int64 = 512
    /// If a revision has more changes than this, the member's thread does not match them against the watchers. The affected
    /// watchers read the changes from the history instead.
    package var changesMax = 2000
    /// The most watchers that an iteration notifies of new changes. It also notifies as many that had to wait. This takes about a
    /// millisecond.
    package var notifiedMax = 4096
    /// If the changes of an iteration are in more different watched ranges than this, all watchers read them from the history. The same
    /// holds if there are many changes, and each is in more than 1/32 as many ranges.
    package var rangesMax = 8192

    private let member: MemberState
    private let jobs: WorkerJobs
    private let recorder: RequestRecorder
    private let limiter: ClientLimiter
    private let admission: AdmissionControl
    /// Responses of this size are fragmented if the client has asked for that.
    private let fragmentBytes: Int
    private var streams: [ObjectIdentifier: WatchStream] = [:]
    /// The watchers of ended streams, and those whose permissions were not checked since `checkedAuth` has changed.
    private var (ending, unchecked) = (WatcherSweep(takesWatchers: true), WatcherSweep(takesWatchers: false))
    /// The streams that have had a watcher with regular progress notifications. Each tick looks at all of them.
    private var progressStreams: [ObjectIdentifier: WatchStream] = [:]
    private var table = WatchTable<Watcher>()
    private var detached = DetachedWatchers()
    /// The bytes of all watchers' keys.
    private var keyBytes = 0
    /// Streams that are not blocked and have unsynced watchers. Short and long scans have separate queues, so that watchers that
    /// need only a short history do not wait for the others.
    private var waiting: [ReadSize: ArraySlice<WatchStream>] = [:]
    /// The scans that run on other threads, at most one for each queue in `waiting`.
    private var runningScans: Set<ReadSize> = []
    /// What scans on the member's thread have read since the start.
    private var scannedTotal = (keys: 0, bytes: 0)
    /// The auth state for which the last check of all watchers' permissions began.
    private var checkedAuth: (isEnabled: Bool, revision: UInt64) = (false, 0)
    /// The watchers of each caller, as counted at a time.
    private var callerCounts: (at: Instant, watchers: [CallerName: Int]) = (Instant(nanoseconds: 0), [:])
    private var streamsMade: Int64 = 0
    /// Changes up to this revision were matched against the table of synced watchers.
    private var matchedRevision: Int64 = 0
    /// Whether only some of the synced watchers have the events of an iteration. Scans of the history begin after that. They could
    /// otherwise complete a progress notification before all watchers of its stream have these events.
    private var isNotifying = false
    /// Notifications that take several iterations.
    private var notifications = GroupNotifications()
    /// How many watchers the running iteration has notified of new changes, how many that had to wait, and how many have read a short
    /// history. The last number includes what was read for streams that were blocked.
    private var (notifiedCount, resumedCount, scannedCount) = (0, 0, 0)
    /// Streams whose requested progress notification waits for `notifications`.
    private var postponedProgress: [WatchStream] = []
    package private(set) var eventsSent: UInt64 = 0
    private var isStopped = false

    init(_ shared: SharedComponents) {
        member = shared.member
        jobs = shared.jobs
        recorder = shared.recorder
        limiter = shared.limiter
        admission = shared.admission
        fragmentBytes = member.settings.services.requestBytesMax + ServiceSettings.messageOverheadBytes
    }

    package var counts: WatchCounts { WatchCounts(streams.values, eventsSent: eventsSent, generation: detached.generation) }

    /// The keys of at most `max` watchers.
    func watchedKeys(max: Int) -> WatchedKeys { WatchedKeys(streams.values, max: max) }

    private var current: Int64 { member.view.latestRevision }

    // MARK: Streams

    /// Handles one request of a watch stream.
    package func received(_ request: WatchRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        guard let stream = stream(of: writer, metadata) else { return }
        let begun = member.clock()
        defer { recorder.metrics.watchControls.append(member.clock().nanoseconds &- begun.nanoseconds) }
        switch request {
        case .create(let create): self.create(create, on: stream)
        case .cancel(let id): cancel(id, on: stream)
        case .progress: progressRequested(stream)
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
        if metadata.requiresLeader, member.raftStatus.lead == 0 {
            writer.finish(.noLeader)
            return nil
        }
        // The interval of each stream is longer by a different amount of up to a tenth, so that not all notifications are due at
        // the same time.
        streamsMade += 1
        let interval = member.settings.services.watchProgressInterval
        let made = WatchStream(
            writer, metadata, progressInterval: interval + interval * Int(streamsMade * 37 % 100) / 1000, now: member.now)
        streams[key] = made
        return made
    }

    /// Ends the watches of a stream whose call has ended. Does nothing if it is unknown.
    func ended(_ key: ObjectIdentifier) {
        guard let stream = streams.removeValue(forKey: key) else { return }
        progressStreams[key] = nil
        stream.hasEnded = true
        stream.waiting = [:]
        ending.add([stream])
        dropEnded()
    }

    private func dropEnded() {
        while let watcher = ending.next() { drop(watcher) }
    }

    private func close(_ stream: WatchStream, _ error: EtcdError) {
        ended(ObjectIdentifier(stream.writer))
        stream.writer.finish(error)
    }

    /// Ends a watcher, and removes it from the table of synced watchers if it is there.
    private func drop(_ watcher: Watcher) {
        if watcher.state == .synced { removeFromTable(watcher) }
        keyBytes -= watcher.range.bytes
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
        guard range.bytes <= Self.shortKeyBytes || keyBytes == 0 || keyBytes + range.bytes <= Self.keyBytesMax else {
            return refuse(EtcdError.requestTooManyRequests.message)
        }
        // A client's watch that begins in the past reads the store, so the limit for bytes applies as it does to a range.
        let queueWatch = stream.writer as? KeyQueueWatch
        let isReplaying = queueWatch == nil && request.startRevision != 0 && request.startRevision <= current
        if limiter.isOn, queueWatch?.isLimited ?? true,
            (isReplaying && limiter.hasTooManyBytes(stream.caller, member.now)) || hasTooMany(stream.caller)
        {
            return refuse(EtcdError.limitExceeded.message)
        }
        keyBytes += range.bytes
        let id = request.watchID == 0 ? stream.newID() : request.watchID
        let newest = current
        let next = request.startRevision == 0 ? newest + 1 : request.startRevision
        let watcher = Watcher(request, id: id, range: range, stream: stream, user: user, nextRevision: next)
        watcher.isReplaying = isReplaying
        stream.add(watcher, at: newest)
        if watcher.wantsProgress, progressStreams.updateValue(stream, forKey: ObjectIdentifier(stream.writer)) == nil {
            stream.nextProgress = max(stream.nextProgress, member.now + stream.progressInterval)
        }
        recorder.trace(stream.writer) { $0.beginRequest(id, "watch", request.spanAttributes(of: range)) }
        send(WatchResponse(watchID: id, created: true), revision: newest, to: stream)
        if watcher.state == .ended { return }
        if next > newest { markSynced(watcher) } else { markUnsynced(watcher) }
        // Many clients may create watches that begin in the past at the same time, for example after another member has failed. Other
        // scans don't count: they would take the time of an iteration from requests, and not from those who cause them.
        let before = scannedTotal
        scanHistory()
        admission.budget.read(keys: scannedTotal.keys - before.keys, bytes: scannedTotal.bytes - before.bytes)
    }

    /// Whether the caller has as many watches as it may have. Otherwise counts one more, which is about to begin.
    private func hasTooMany(_ caller: CallerName) -> Bool {
        let watchesMax = limiter.watchesMax(of: caller)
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

    private func cancel(_ id: Int64, on stream: WatchStream) {
        guard let watcher = stream.watchers.removeValue(forKey: id) else { return }
        drop(watcher)
        send(WatchResponse(watchID: id, canceled: true), revision: current, to: stream)
    }

    private func progressRequested(_ stream: WatchStream) {
        // As in etcd, a stream without watchers gets no notification, not even later.
        stream.isProgressRequested = !stream.watchers.isEmpty
        sendRequestedProgress(stream)
    }

    /// Sends a requested progress notification for the whole stream, once all its watchers are synced.
    private func sendRequestedProgress(_ stream: WatchStream) {
        let revision = current
        guard stream.isProgressRequested, !stream.watchers.isEmpty, stream.isSynced(at: revision) else { return }
        if mayLackEvents(stream) {
            if !stream.isProgressPostponed { postponedProgress.append(stream) }
            stream.isProgressPostponed = true
            return
        }
        stream.isProgressRequested = false
        send(WatchResponse(watchID: -1), revision: revision, to: stream)
    }

    /// Whether synced watchers of the stream may still have to be notified of changes. If there are many watchers, this is assumed,
    /// because a client may request progress at any rate.
    private func mayLackEvents(_ stream: WatchStream) -> Bool {
        if detached.hasWatchers(of: stream) { return true }
        if notifications.isEmpty { return false }
        return stream.watchers.count > 100 || stream.watchers.values.contains { notifications[$0.range] != nil }
    }

    private func sendPostponedProgress() {
        let streams = postponedProgress
        postponedProgress = []
        for stream in streams {
            stream.isProgressPostponed = false
            sendRequestedProgress(stream)
        }
    }

    // MARK: Changes

    /// Sends the changes of an iteration to the watchers.
    package func applied(_ revisions: [StoreRevision]) {
        guard let last = revisions.last else { return }
        // Just before these changes, a user may have lost a permission, or authentication may have been enabled.
        recheckPermissions()
        matchedRevision = last.main
        guard !table.isEmpty else { return }
        var rest = revisions[...]
        while let large = rest.firstIndex(where: { $0.changes.count > changesMax }) {
            match(rest[..<large])
            leaveToHistory(rest[large])
            rest = rest[(large + 1)...]
        }
        match(rest)
        scanHistory()
    }

    /// Makes every watcher unsynced whose range may contain a change of this revision. These watchers then read the changes from
    /// the history.
    private func leaveToHistory(_ revision: StoreRevision) {
        guard let groups = table.groups(overlapping: revision.changedKeys, rangesMax: rangesMax) else {
            return detachAll(from: revision.main, changed: revision.changedKeys)
        }
        for group in groups {
            if mustWait(group) {
                notifications.of(group).miss(from: revision.main)
            } else {
                for watcher in group.watchers { fallBehind(watcher, at: max(watcher.nextRevision, revision.main)) }
            }
        }
    }

    private func match(_ revisions: ArraySlice<StoreRevision>) {
        guard let first = revisions.first, let last = revisions.last, !table.isEmpty else { return }
        var rangesLeft = rangesMax
        var batch = EventBatch()
        var groups: [WatchGroup<Watcher>] = []
        for revision in revisions {
            for change in revision.changes {
                var number: Int32?
                rangesLeft += rangesMax / 32
                table.forEachGroup(watching: change.key, rangesLeft: &rangesLeft) { group in
                    let event = number ?? batch.add(change)
                    number = event
                    if group.events.isEmpty { groups.append(group) }
                    group.events.append(event)
                }
                // Each change has at most one group of a single key.
                if rangesLeft < 0 || groups.count > rangesMax + batch.changes.count { return detachAll(from: first.main) }
            }
        }
        guard !groups.isEmpty else { return }
        let (head, view) = (member.header(last.main), member.viewInMemory)
        isNotifying = true
        for group in groups {
            let numbers = group.events
            group.events = []
            if mustWait(group) {
                notifications.of(group).add(numbers.map { batch.changes[Int($0)] }, countMax: changesMax)
            } else {
                for watcher in group.watchers { deliver(numbers, of: &batch, head, view, to: watcher) }
            }
        }
        isNotifying = false
    }

    /// Lets all synced watchers continue with the history.
    /// - Parameter revision: the first revision that was not matched against the table.
    private func detachAll(from revision: Int64, changed: ClosedRange<Bytes>? = nil) {
        detached.add(&table, &notifications, from: revision, changed: changed)
        continueDetached()
    }

    private func continueDetached() {
        while resumedCount < notifiedMax, let watcher = detached.next() {
            resumedCount += watcher.tableCost
            guard watcher.state == .synced else { continue }
            if watcher.nextRevision > current { markSynced(watcher) } else { markUnsynced(watcher) }
        }
    }

    /// Whether this iteration has no time to notify the watchers of the group, or earlier events must come first. If not, counts them as
    /// notified.
    private func mustWait(_ group: WatchGroup<Watcher>) -> Bool {
        if notifications[group.range] != nil || notifiedCount + group.watchers.count > notifiedMax { return true }
        notifiedCount += group.watchers.count
        return false
    }

    /// Whether there is more to do than the last iteration had time for.
    var hasMore: Bool {
        !notifications.isEmpty || !detached.isEmpty || !ending.isEmpty || !unchecked.isEmpty
            || (waiting[.small] != nil && !runningScans.contains(.small))
    }

    /// Continues what the last iterations had no time for. To be called in each iteration.
    func notifyMore() {
        dropEnded()
        recheckPermissions()
        continueDetached()
        let view = member.viewInMemory
        var (head, headRevision) = (Bytes(), Int64(0))
        isNotifying = true
        while resumedCount < notifiedMax, let notification = notifications.popFirst() {
            // Then it is the next group's turn.
            let end = min(resumedCount + Self.scanWatchersMax, notifiedMax)
            while resumedCount < end, let watcher = notification.next() {
                resumedCount += 1
                guard let last = notification.last else {
                    fallBehind(watcher, at: max(watcher.nextRevision, notification.first))
                    continue
                }
                if last != headRevision { (head, headRevision) = (member.header(last), last) }
                deliver(notification.numbers, of: &notification.batch, head, view, to: watcher)
                if watcher.state == .synced { watcher.nextRevision = max(watcher.nextRevision, last + 1) }
            }
            notifications.continueLater(notification)
        }
        isNotifying = false
        scanHistory()
        if notifications.isEmpty, detached.isEmpty { sendPostponedProgress() }
    }

    /// To be called at the end of an iteration.
    func iterationEnded() {
        (notifiedCount, resumedCount, scannedCount) = (0, 0, 0)
        ending.iterationEnded()
        unchecked.iterationEnded()
    }

    private func deliver(
        _ numbers: [Int32], of batch: inout EventBatch, _ head: Bytes, _ view: StoreView, to watcher: Watcher
    ) {
        // The stream may have ended while other watchers were notified.
        guard watcher.state == .synced, mayContinue(watcher) else { return }
        let numbers = batch.events(numbers, for: watcher)
        guard let first = numbers.first else { return }
        let stream = watcher.stream
        if stream.isFull {
            fallBehind(watcher, at: batch.revision(of: first))
            return block(stream)
        }
        let events: EncodedEvents
        do throws(MVCCError) {
            events = try batch.encode(numbers, withPrevious: watcher.wantsPrevious, view)
        } catch {
            // A previous value has to come from the disk. A scan of the history reads it on another thread.
            if error == .notInMemory { return fallBehind(watcher, at: batch.revision(of: first)) }
            // Without the previous value, the client would take the event for the creation of the key.
            return close(stream, EtcdError(code: .unavailable, message: "the previous value of a watched key cannot be read"))
        }
        eventsSent += UInt64(numbers.count)
        stream.recordPending(numbers.count)
        watcher.isIdle = false
        watcher.send(head, events, limit: fragmentBytes)
    }

    /// Makes a synced watcher unsynced. It then gets all events since `revision`, including that one, from the history.
    private func fallBehind(_ watcher: Watcher, at revision: Int64) {
        watcher.nextRevision = revision
        removeFromTable(watcher)
        markUnsynced(watcher)
    }

    private func removeFromTable(_ watcher: Watcher) {
        if table.remove(watcher) { watcher.stream[tableCountIn: detached.generation] -= 1 }
    }

    // MARK: Slow clients

    private func block(_ stream: WatchStream) {
        guard !stream.isBlocked else { return }
        stream.blockage = stream.writer.hasEventMemory ? .unreadEvents : .eventMemory
        if stream.blockage == .eventMemory { admission.append(stream.writer, to: admission.watchStreams) }
    }

    /// Continues the stream of `writer` if it is blocked for this reason, which has ended.
    func unblock(_ writer: any ResponseWriter, _ reason: WatchStream.Blockage) {
        guard let stream = streams[ObjectIdentifier(writer)], stream.blockage == reason else { return }
        stream.blockage = nil
        if stream.isFull { return block(stream) }
        for size in [ReadSize.small, .large] { schedule(stream, size) }
        let before = scannedTotal
        scanHistory()
        // Thousands of streams may continue at the same time, for example after a client with many unread events has left. A scan
        // for each would take too long. Those that are left share the scans of the next iteration.
        scannedCount += scannedTotal.keys - before.keys + (scannedTotal.bytes - before.bytes) / 1024
    }

    // MARK: History

    private func markSynced(_ watcher: Watcher) {
        watcher.state = .synced
        watcher.isReplaying = false
        table.insert(watcher)
        watcher.stream[tableCountIn: detached.generation] += 1
        if watcher.stream.isProgressRequested { sendRequestedProgress(watcher.stream) }
    }

    private func markUnsynced(_ watcher: Watcher) {
        watcher.state = .waiting
        if watcher.stream.hasEnded { return }
        let size = scanSize(watcher)
        watcher.stream.waiting[size, default: WatcherQueue()].append(watcher)
        schedule(watcher.stream, size)
    }

    private func scanSize(_ watcher: Watcher) -> ReadSize {
        member.latestRevision - watcher.nextRevision < shortHistoryRevisions ? .small : .large
    }

    /// Queues the stream for the next scans, if it has waiting watchers and is not blocked. Its watchers are not queued one by one:
    /// there may be millions of them, and the stream is queued again each time the client has read a little.
    private func schedule(_ stream: WatchStream, _ size: ReadSize) {
        guard !stream.isBlocked, stream.waiting[size]?.schedule() == true else { return }
        waiting[size, default: []].append(stream)
    }

    /// Starts scans of the history for unsynced watchers, unless such scans are already running.
    private func scanHistory() {
        guard !waiting.isEmpty, !isNotifying else { return }
        // Small scans usually run on this thread. Those that are left continue in the next iteration.
        while !runningScans.contains(.small), 4 * scannedCount < notifiedMax, let watchers = nextScannedWatchers(.small) {
            scannedCount += watchers.reduce(0) { $0 + $1.tableCost }
            scan(.small, for: watchers)
        }
        if !runningScans.contains(.large), let watchers = nextScannedWatchers(.large) { scan(.large, for: watchers) }
    }

    private func scan(_ queue: ReadSize, for scannedWatchers: [Watcher]) {
        let requests = scannedWatchers.map(\.request)
        var size = queue
        if queue == .small {
            var cost = ReadCost.small
            defer { scannedTotal = (scannedTotal.keys + cost.keys, scannedTotal.bytes + cost.bytes) }
            do throws(MVCCError) {
                return scanned(scannedWatchers, .success(try member.viewInMemory.history(requests, cost: &cost)))
            } catch {
                switch error {
                // Even a short history may be large, because a single revision may have any number of changes.
                case .costExceeded: size = .large
                case .notInMemory: break
                default: return scanned(scannedWatchers, .failure(error))
                }
            }
        }
        runningScans.insert(queue)
        jobs.run(.history(member.view, requests, size), then: .history(scannedWatchers, queue: queue))
    }

    func scanFinished(_ queue: ReadSize, for scannedWatchers: [Watcher], _ outcome: Result<[HistoryPart], MVCCError>) {
        runningScans.remove(queue)
        scanned(scannedWatchers, outcome)
        scanHistory()
    }

    private func nextScannedWatchers(_ size: ReadSize) -> [Watcher]? {
        var scannedWatchers: [Watcher] = []
        var streams: [WatchStream] = []
        while scannedWatchers.count < Self.scanWatchersMax, let stream = waiting[size]?.popFirst() {
            stream.waiting[size]?.isScheduled = false
            // `schedule` adds the stream again when its client has read enough.
            if stream.isBlocked { continue }
            streams.append(stream)
            let end = min(scannedWatchers.count + stream.scanWatchersMax, Self.scanWatchersMax)
            while scannedWatchers.count < end, let watcher = stream.waiting[size]?.next() {
                guard watcher.state == .waiting else { continue }
                // The scan is no longer small, because the history has grown while the stream was blocked.
                if size == .small, scanSize(watcher) == .large {
                    markUnsynced(watcher)
                    continue
                }
                watcher.state = .catchingUp
                scannedWatchers.append(watcher)
            }
        }
        for stream in streams { schedule(stream, size) }
        // Frees the storage. A slice keeps the elements that were removed from its front.
        if waiting[size]?.isEmpty == true { waiting[size] = nil }
        return scannedWatchers.isEmpty ? nil : scannedWatchers
    }

    private func scanned(_ scannedWatchers: [Watcher], _ outcome: Result<[HistoryPart], MVCCError>) {
        switch outcome {
        case .failure(let error):
            for watcher in scannedWatchers where watcher.state == .catchingUp { close(watcher.stream, EtcdError(error)) }
        case .success(let parts):
            recheckPermissions()
            // Changes are matched in the iteration in which they are applied. So a watcher that has received the
            // newest revision misses nothing.
            let newest = max(matchedRevision, current)
            var (stream, servedCount): (WatchStream?, Int) = (nil, 0)
            var refused: [Watcher] = []
            for (watcher, part) in zip(scannedWatchers, parts) where watcher.state == .catchingUp {
                if stream !== watcher.stream { (stream, servedCount) = (watcher.stream, 0) }
                // The first watcher of each stream gets its events even if the stream is full. Otherwise it might wait forever, if
                // the synced watchers fill the stream during each scan.
                let isRefused = servedCount > 0 ? watcher.stream.isFull : !watcher.stream.writer.hasEventMemory
                if part.isPostponed || (isRefused && !part.ends.isEmpty) {
                    watcher.stream.scanWatchersMax = max(servedCount, 1)
                    refused.append(watcher)
                } else {
                    servedCount += 1
                    watcher.stream.scanWatchersMax = min(watcher.stream.scanWatchersMax + 1, Self.scanWatchersMax)
                    deliver(part, to: watcher, newest: newest)
                }
            }
            putBack(refused)
        }
    }

    /// Returns watchers to the front of their streams' queues, because a scan could not deliver their events.
    private func putBack(_ watchers: [Watcher]) {
        for watcher in watchers.reversed() where watcher.state == .catchingUp {
            let (stream, size) = (watcher.stream, scanSize(watcher))
            watcher.state = .waiting
            stream.waiting[size, default: WatcherQueue()].putBack(watcher)
            if stream.isFull { block(stream) } else { schedule(stream, size) }
        }
    }

    private func deliver(_ part: HistoryPart, to watcher: Watcher, newest: Int64) {
        guard mayContinue(watcher) else { return }
        let stream = watcher.stream
        if part.isCompacted {
            stream.watchers[watcher.id] = nil
            drop(watcher)
            return send(
                WatchResponse(watchID: watcher.id, canceled: true, compactRevision: member.view.compactRevision),
                revision: nil, to: stream)
        }
        watcher.nextRevision = part.next
        if !part.ends.isEmpty {
            eventsSent += UInt64(part.ends.count)
            stream.recordPending(part.ends.count)
            watcher.isIdle = false
            if limiter.isOn, watcher.isReplaying { limiter.responded(stream.caller, bytes: part.events.count, member.now) }
            watcher.send(member.header(part.next - 1), EncodedEvents(bytes: part.events, ends: part.ends), limit: fragmentBytes)
            // The lock service ends its watch as soon as it gets the expected event, so `send` may have ended the watcher.
            if watcher.state == .ended { return }
            if stream.isFull { block(stream) }
        }
        if part.next > newest { markSynced(watcher) } else { markUnsynced(watcher) }
    }

    private func send(_ response: WatchResponse, revision: Int64?, to stream: WatchStream) {
        stream.writer.send(member.message(revision, response.encoded()))
    }

    // MARK: Time

    /// Called with every tick.
    func tick(_ now: Instant) {
        recheckPermissions()
        sendPostponedProgress()
        let revision = current
        for stream in progressStreams.values where stream.nextProgress <= now && !detached.hasWatchers(of: stream) {
            stream.nextProgress = now + stream.progressInterval
            let begun = member.clock()
            defer { recorder.metrics.watchProgress.append(member.clock().nanoseconds &- begun.nanoseconds) }
            for watcher in stream.sortedWatchers where watcher.wantsProgress {
                if watcher.isIdle, watcher.state == .synced, watcher.startRevision <= revision,
                    notifications[watcher.range] == nil
                {
                    send(WatchResponse(watchID: watcher.id), revision: revision, to: stream)
                }
                watcher.isIdle = true
            }
        }
    }

    /// Called when there has been no leader for too long.
    func endStreamsRequiringLeader() {
        for stream in Array(streams.values) where stream.metadata.requiresLeader { close(stream, .noLeader) }
    }

    /// Ends all streams, so that their clients continue at another member.
    func endStreams(_ error: EtcdError) {
        for stream in Array(streams.values) { close(stream, error) }
    }

    /// Cancels watches whose user lost the permission to read the range, as far as the iteration has time for that.
    private func recheckPermissions() {
        let auth = (isEnabled: member.isAuthEnabled, revision: member.authRevision)
        if !auth.isEnabled, !unchecked.isEmpty { unchecked.removeAll() }
        while true {
            while let watcher = unchecked.next() { _ = mayContinue(watcher) }
            // A running check ends before the next one begins. Frequent changes could otherwise keep it from the last watchers.
            guard auth != checkedAuth, unchecked.isEmpty else { return }
            checkedAuth = auth
            if auth.isEnabled { unchecked.add(streams.values) }
        }
    }

    /// Whether the watcher may get events. If not, ends it at once, and tells its client the reason if the stream is open.
    private func mayContinue(_ watcher: Watcher) -> Bool {
        let stream = watcher.stream
        if stream.hasEnded {
            drop(watcher)
            return false
        }
        guard !unchecked.isEmpty, let refusal = watcher.refusal(by: member) else { return true }
        stream.watchers[watcher.id] = nil
        drop(watcher)
        send(WatchResponse(watchID: watcher.id, canceled: true, cancelReason: refusal.goDescription), revision: current, to: stream)
        return false
    }

    /// To be called when a leader's snapshot has replaced the store. All watchers continue after the
    /// events that they have received.
    package func storeReplaced() {
        detachAll(from: matchedRevision + 1)
        matchedRevision = current
        scanHistory()
    }

    func stop() {
        isStopped = true
        endStreams(.stopped)
    }
}
