// Scans the history for watchers that lack events. A slow client thus needs no memory except for its unread bytes.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine

final class UnsyncedWatchers {
    private unowned let hub: WatchHub
    private let member: MemberState
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    /// Streams that are not blocked and have unsynced watchers. Those that need only a short history do not wait for the others.
    private let short, long: WorkQueue<CallerName, WatchStream>
    /// The scans that run on other threads, at most one for each queue.
    private var runningScans: Set<ReadSize> = []

    init(_ hub: WatchHub, _ jobs: WorkerJobs) {
        (self.hub, member, admission, self.jobs) = (hub, hub.member, hub.admission, jobs)
        (short, long) = (WorkQueue(.watches, hub.admission.meter), WorkQueue(.watches, hub.admission.meter))
    }

    var hasMore: Bool { !short.isEmpty && !runningScans.contains(.small) }

    func block(_ stream: WatchStream) {
        guard !stream.isBlocked else { return }
        stream.blockage = stream.writer.hasEventMemory ? .unreadEvents : .eventMemory
        if stream.blockage == .eventMemory { admission.append(stream.writer, to: admission.watchStreams) }
    }

    func unblock(_ stream: WatchStream) {
        stream.blockage = nil
        if stream.isFull { return block(stream) }
        for size in [ReadSize.small, .large] { schedule(stream, size) }
        scanHistory()
    }

    func add(_ watcher: Watcher) {
        watcher.state = .waiting
        if watcher.stream.hasEnded { return }
        let size = scanSize(watcher)
        watcher.stream.waiting[size, default: WatcherQueue()].append(watcher)
        schedule(watcher.stream, size)
    }

    private func scanSize(_ watcher: Watcher) -> ReadSize {
        member.latestRevision - watcher.nextRevision < hub.shortHistoryRevisions ? .small : .large
    }

    /// Queues the stream for the next scans, if it has waiting watchers and is not blocked. Its watchers are not queued one by one:
    /// there may be millions of them, and the stream is queued again each time the client has read a little.
    private func schedule(_ stream: WatchStream, _ size: ReadSize) {
        guard !stream.isBlocked, stream.waiting[size]?.schedule() == true else { return }
        (size == .small ? short : long).append(stream, for: stream.caller, weight: admission.limiter.weight(of: stream.caller))
    }

    /// Starts scans of the history for unsynced watchers, unless such scans are already running.
    /// - Parameters:
    ///   - slice: nil for the rest of the budget. Thousands of streams may continue at once; those that are left share later scans.
    ///   - isRequested: whether a request has caused the scans. Only then do they count as reads, which delay further requests.
    func scanHistory(_ slice: WatchSlice? = nil, isRequested: Bool = false) {
        guard !short.isEmpty || !long.isEmpty, !hub.synced.isNotifying else { return }
        while hasMore, !(slice?.isOver ?? admission.budget.isOver(for: .watches)), let watchers = nextScannedWatchers(.small) {
            admission.budget.charge(watchers.reduce(0) { $0 + $1.tableCost } * Limits.watcherVisitCost, to: .watches)
            scan(.small, for: watchers, isRequested: isRequested)
        }
        if !runningScans.contains(.large), let watchers = nextScannedWatchers(.large) { scan(.large, for: watchers) }
    }

    private func scan(_ queue: ReadSize, for scannedWatchers: [Watcher], isRequested: Bool = false) {
        let requests = scannedWatchers.map(\.request)
        var size = queue
        // A scan's events exist twice until it ends, and count in their pool only when they are sent.
        let bytesMax: Int = min(StoreView.scanBytesMax, admission.memory.events.limit.total / 2)
        let revisionBytesMax: Int = hub.pieces.revisionBytesMax
        if queue == .small {
            var cost = ReadCost.small
            defer {
                if isRequested {
                    admission.budget.read(keys: cost.keys, bytes: cost.bytes)
                } else {
                    admission.budget.charge((cost.keys + cost.bytes / 1024) * Limits.watcherVisitCost, to: .watches)
                }
            }
            do throws(MVCCError) {
                let parts = try member.viewInMemory.history(requests, bytesMax: bytesMax, revisionBytesMax: revisionBytesMax, cost: &cost)
                return scanned(scannedWatchers, .success(parts))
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
        let view: StoreView = member.view
        let hold: RevisionHolds.Hold = hub.pieces.holds.hold(max(view.compactRevision, (requests.lazy.map(\.from).min() ?? 0) - 1))
        jobs.run(
            .history(view, requests, size, bytesMax: bytesMax, revisionBytesMax: revisionBytesMax),
            then: .history(scannedWatchers, queue: queue, hold))
    }

    func scanFinished(
        _ queue: ReadSize, for scannedWatchers: [Watcher], _ hold: RevisionHolds.Hold, _ outcome: Result<[HistoryPart], MVCCError>
    ) {
        runningScans.remove(queue)
        scanned(scannedWatchers, outcome, isStoreReplaced: hold.isLost)
        scanHistory()
    }

    private func nextScannedWatchers(_ size: ReadSize) -> [Watcher]? {
        var scannedWatchers: [Watcher] = []
        var streams: [WatchStream] = []
        let queue = size == .small ? short : long
        while scannedWatchers.count < Limits.watchersPerTurn, let stream = queue.popFirst()?.element {
            stream.waiting[size]?.isScheduled = false
            // `schedule` adds the stream again when its client has read enough.
            if stream.isBlocked { continue }
            streams.append(stream)
            let before = scannedWatchers.count
            defer { queue.charge(scannedWatchers.count - before) }
            let end = min(scannedWatchers.count + stream.scanWatchersMax, Limits.watchersPerTurn)
            while scannedWatchers.count < end, let watcher = stream.waiting[size]?.next() {
                guard watcher.state == .waiting else { continue }
                // The scan is no longer small, because the history has grown while the stream was blocked.
                if size == .small, scanSize(watcher) == .large {
                    add(watcher)
                    continue
                }
                watcher.state = .catchingUp
                scannedWatchers.append(watcher)
            }
        }
        for stream in streams { schedule(stream, size) }
        return scannedWatchers.isEmpty ? nil : scannedWatchers
    }

    private func scanned(_ scannedWatchers: [Watcher], _ outcome: Result<[HistoryPart], MVCCError>, isStoreReplaced: Bool = false) {
        switch outcome {
        case .failure(let error):
            for watcher in scannedWatchers where watcher.state == .catchingUp { hub.close(watcher.stream, EtcdError(error)) }
        case .success(let parts):
            hub.recheckPermissions()
            // Changes are matched in the iteration in which they are applied. So a watcher that has received the
            // newest revision misses nothing.
            let newest = max(hub.synced.matchedRevision, hub.current)
            var (stream, servedCount): (WatchStream?, Int) = (nil, 0)
            var refused: [Watcher] = []
            for (watcher, part) in zip(scannedWatchers, parts) where watcher.state == .catchingUp {
                if stream !== watcher.stream { (stream, servedCount) = (watcher.stream, 0) }
                // The first watcher of each stream gets its events even if the stream is full. Otherwise it might wait forever, if
                // the synced watchers fill the stream during each scan.
                let isStrict: Bool = servedCount > 0 || watcher.stream.blockage == .pieces
                let isRefused = isStrict ? watcher.stream.isFull : !watcher.stream.writer.hasEventMemory
                if part.isPostponed || (isRefused && part.hasEvents) || (isStoreReplaced && part.rest != nil) {
                    watcher.stream.scanWatchersMax = max(servedCount, 1)
                    refused.append(watcher)
                } else {
                    servedCount += 1
                    deliver(part, to: watcher, newest: newest)
                    // The events of further watchers would be read in vain.
                    let isFilled: Bool = part.hasEvents && watcher.stream.isFull
                    let more: Int = min(watcher.stream.scanWatchersMax + 1, Limits.watchersPerTurn)
                    watcher.stream.scanWatchersMax = isFilled ? servedCount : more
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
        guard hub.mayContinue(watcher) else { return }
        let stream = watcher.stream
        if part.isCompacted {
            return hub.cancel(watcher, revision: nil, compactRevision: member.view.compactRevision)
        }
        watcher.nextRevision = part.next
        if part.hasEvents {
            let (limiter, head): (ClientLimiter, Bytes) = (admission.limiter, member.header(part.next - 1))
            if limiter.isOn, watcher.isReplaying {
                limiter.responded(stream.caller, bytes: part.rest?.events.bytes ?? part.events.count, member.now)
            }
            if let (events, count) = part.rest {
                hub.send(head, events, count: count, to: watcher)
            } else {
                hub.send(head, EncodedEvents(bytes: part.events, ends: part.ends), to: watcher)
            }
            // The lock service ends its watch as soon as it gets the expected event, so `send` may have ended the watcher.
            if watcher.state == .ended { return }
            if stream.isFull { block(stream) }
        }
        if part.next > newest { hub.synced.add(watcher) } else { add(watcher) }
    }
}
