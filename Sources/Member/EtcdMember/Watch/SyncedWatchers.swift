// Matches applied changes against the table of synced watchers, and notifies them as far as the iteration's budget goes.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages

final class SyncedWatchers {
    private unowned let hub: WatchHub
    private let member: MemberState
    private let budget: Budget
    private var table = WatchTable<Watcher>()
    private(set) var detached = DetachedWatchers()
    private(set) var notifications: GroupNotifications
    /// Changes up to this revision were matched against the table.
    private(set) var matchedRevision: Int64 = 0
    /// Whether only some of the synced watchers have the events of an iteration. Scans of the history begin after that. They could
    /// otherwise complete a progress notification before all watchers of its stream have these events.
    private(set) var isNotifying = false

    init(_ hub: WatchHub) {
        (self.hub, member, budget) = (hub, hub.member, hub.admission.budget)
        notifications = GroupNotifications(hub.admission.meter)
    }

    var hasMore: Bool { !notifications.isEmpty || !detached.isEmpty }

    func add(_ watcher: Watcher) {
        (watcher.state, watcher.isReplaying) = (.synced, false)
        table.insert(watcher)
        watcher.stream[tableCountIn: detached.generation] += 1
        if watcher.stream.isProgressRequested { hub.progress.sendRequested(watcher.stream) }
    }

    func remove(_ watcher: Watcher) {
        if table.remove(watcher) { watcher.stream[tableCountIn: detached.generation] -= 1 }
    }

    /// Whether synced watchers of the stream may still have to be notified of changes. If there are many watchers, this is assumed,
    /// because a client may request progress at any rate.
    func mayLackEvents(_ stream: WatchStream) -> Bool {
        if detached.hasWatchers(of: stream) { return true }
        if notifications.isEmpty { return false }
        return stream.watchers.count > Limits.progressWatchers || stream.watchers.values.contains { notifications[$0.range] != nil }
    }

    func applied(_ revisions: [StoreRevision], through last: Int64) {
        matchedRevision = last
        guard !table.isEmpty else { return }
        var rest = revisions[...]
        while let large = rest.firstIndex(where: { $0.changes.count > hub.changesMax }) {
            match(rest[..<large])
            leaveToHistory(rest[large])
            rest = rest[(large + 1)...]
        }
        match(rest)
    }

    func storeReplaced() {
        detachAll(from: matchedRevision + 1)
        matchedRevision = hub.current
    }

    /// Makes every watcher unsynced whose range may contain a change of this revision. These watchers then read the changes from
    /// the history.
    private func leaveToHistory(_ revision: StoreRevision) {
        guard let groups = table.groups(overlapping: revision.changedKeys, rangesMax: hub.rangesMax) else {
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
        let rangesMax = hub.rangesMax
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
        let (head, view, hub) = (member.header(last.main), member.viewInMemory, hub)
        isNotifying = true
        for group in groups {
            let numbers = group.events
            group.events = []
            if mustWait(group) {
                notifications.of(group).add(numbers.map { batch.changes[Int($0)] }, countMax: hub.changesMax)
            } else {
                for watcher in group.watchers { deliver(numbers, of: &batch, head, view, to: watcher, hub) }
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
        let slice = WatchSlice(budget)
        while !slice.isOver, let watcher = detached.next() {
            budget.charge(watcher.tableCost * Limits.changeCost, to: .watches)
            guard watcher.state == .synced else { continue }
            if watcher.nextRevision > hub.current { add(watcher) } else { hub.unsynced.add(watcher) }
        }
    }

    /// Whether the budget does not suffice for the group, or earlier events must come first. If not, charges for its watchers.
    private func mustWait(_ group: WatchGroup<Watcher>) -> Bool {
        let cost = group.watchers.count * Limits.changeCost
        if notifications[group.range] != nil || cost > budget.left(for: .watches) { return true }
        budget.charge(cost, to: .watches)
        return false
    }

    func notifyMore() {
        continueDetached()
        let (view, slice) = (member.viewInMemory, WatchSlice(budget))
        var (head, headRevision) = (Bytes(), Int64(0))
        isNotifying = true
        while !slice.isOver, let notification = notifications.popFirst() {
            var count = 0
            while count < Limits.watchersPerTurn, !slice.isOver, let watcher = notification.next() {
                count += 1
                budget.charge(Limits.changeCost, to: .watches)
                guard let last = notification.last else {
                    fallBehind(watcher, at: max(watcher.nextRevision, notification.first))
                    continue
                }
                if last != headRevision { (head, headRevision) = (member.header(last), last) }
                deliver(notification.numbers, of: &notification.batch, head, view, to: watcher, hub)
                if watcher.state == .synced { watcher.nextRevision = max(watcher.nextRevision, last + 1) }
            }
            notifications.continueLater(notification, notified: count)
        }
        isNotifying = false
    }

    /// - Parameter hub: saves loading the unowned reference for each watcher.
    private func deliver(
        _ numbers: [Int32], of batch: inout EventBatch, _ head: Bytes, _ view: StoreView, to watcher: Watcher, _ hub: WatchHub
    ) {
        // The stream may have ended while other watchers were notified.
        guard watcher.state == .synced, hub.mayContinue(watcher) else { return }
        let numbers = batch.events(numbers, for: watcher)
        guard let first = numbers.first else { return }
        let stream = watcher.stream
        if stream.isFull {
            fallBehind(watcher, at: batch.revision(of: first))
            return hub.unsynced.block(stream)
        }
        let events: EncodedEvents
        do throws(MVCCError) {
            events = try batch.encode(numbers, withPrevious: watcher.wantsPrevious, view)
        } catch {
            // The previous values are large, or have to come from the disk. A scan of the history reads them on another thread.
            if error == .notInMemory || error == .costExceeded { return fallBehind(watcher, at: batch.revision(of: first)) }
            // Without the previous value, the client would take the event for the creation of the key.
            return hub.close(stream, EtcdError(code: .unavailable, message: "the previous value of a watched key cannot be read"))
        }
        hub.send(head, events, to: watcher)
    }

    /// Makes a synced watcher unsynced. It then gets all events since `revision`, including that one, from the history.
    private func fallBehind(_ watcher: Watcher, at revision: Int64) {
        watcher.nextRevision = revision
        remove(watcher)
        hub.unsynced.add(watcher)
    }
}
