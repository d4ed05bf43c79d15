// Sends progress notifications. Each promises that the client has all events up to its revision.

import EtcdBase
import EtcdMessages

final class ProgressNotifier {
    private unowned let hub: WatchHub
    /// The streams that have had a watcher with regular progress notifications. Each tick looks at all of them.
    private var regular: [ObjectIdentifier: WatchStream] = [:]
    /// Streams whose requested notification waits until synced watchers have their events.
    private var postponed: [WatchStream] = []

    init(_ hub: WatchHub) { self.hub = hub }

    func beginRegular(_ stream: WatchStream) {
        guard regular.updateValue(stream, forKey: ObjectIdentifier(stream.writer)) == nil else { return }
        stream.nextProgress = max(stream.nextProgress, hub.member.now + stream.progressInterval)
    }

    func ended(_ key: ObjectIdentifier) { regular[key] = nil }

    func requested(_ stream: WatchStream) {
        // As in etcd, a stream without watchers gets no notification, not even later.
        stream.isProgressRequested = !stream.watchers.isEmpty
        sendRequested(stream)
    }

    /// Sends a requested progress notification for the whole stream, once all its watchers are synced.
    func sendRequested(_ stream: WatchStream) {
        let revision = hub.current
        guard stream.isProgressRequested, !stream.watchers.isEmpty, stream.isSynced(at: revision) else { return }
        if hub.synced.mayLackEvents(stream) {
            if !stream.isProgressPostponed { postponed.append(stream) }
            stream.isProgressPostponed = true
            return
        }
        stream.isProgressRequested = false
        hub.send(WatchResponse(watchID: -1), revision: revision, to: stream)
    }

    func sendPostponed() {
        let streams = postponed
        postponed = []
        for stream in streams {
            stream.isProgressPostponed = false
            sendRequested(stream)
        }
    }

    func tick(_ now: Instant) {
        sendPostponed()
        let revision = hub.current
        let due = WatcherSweep.ordered(regular.values.filter { $0.nextProgress <= now })
        for stream in due where !hub.synced.detached.hasWatchers(of: stream) {
            // Counting from this tick would round each interval up to whole ticks. Those that a pause has skipped are not made up for.
            let planned = stream.nextProgress + stream.progressInterval
            stream.nextProgress = planned > now ? planned : now + stream.progressInterval
            let begun = hub.member.clock()
            defer { hub.recorder.metrics.watchProgress.append(hub.member.clock().nanoseconds &- begun.nanoseconds) }
            for watcher in stream.sortedWatchers where watcher.wantsProgress {
                if watcher.isIdle, watcher.state == .synced, watcher.startRevision <= revision,
                    hub.synced.notifications[watcher.range] == nil
                {
                    hub.send(WatchResponse(watchID: watcher.id), revision: revision, to: stream)
                }
                watcher.isIdle = true
            }
        }
    }
}
