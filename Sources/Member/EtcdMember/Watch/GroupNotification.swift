// Notifies the watchers of a range in several iterations, because a range may have millions of them.
//
// Between two iterations, watchers may come and go, and further changes may be applied. New watchers are at the end of the group, and
// a removed one is replaced by the last one. So the group is notified from its end to its beginning, and no watcher is left out. A
// watcher that is met twice has received the events already, as its `nextRevision` says.

import EtcdAdmission
import EtcdBase
import EtcdMVCC

/// The unfinished notification of one group of watchers.
final class GroupNotification {
    fileprivate(set) var group: WatchGroup<Watcher>
    /// The events that the watchers are getting, and their numbers; empty if they have to read them from the history.
    var batch = EventBatch()
    private(set) var numbers: [Int32] = []
    /// The first revision of these events, and the last one; nil if the watchers read everything from the first one on.
    private(set) var first: Int64 = 0
    private(set) var last: Int64?
    /// How many watchers have not got these events yet.
    private var left = 0
    /// Changes for which the watchers are notified after that.
    private var changes: [StoreChange] = []
    private var changedBytes = 0
    /// The first revision that the watchers have to read from the history after that; nil if there is none.
    private var missed: Int64?

    fileprivate init(_ group: WatchGroup<Watcher>) { self.group = group }

    /// The first revision whose events some of the watchers have not received.
    var firstRevision: Int64 { left > 0 ? first : missed ?? changes.first?.revision.main ?? first }

    var isFinished: Bool { (left == 0 && changes.isEmpty && missed == nil) || group.watchers.isEmpty }

    /// Adds changes that are newer than all others.
    /// - Parameter countMax: if there are more, the watchers read them from the history.
    func add(_ added: [StoreChange], countMax: Int) {
        for change in added { changedBytes += change.row.count }
        changes += added
        if let first = changes.first, changes.count > countMax || changedBytes > Limits.watchedChangeBytes {
            miss(from: first.revision.main)
        }
    }

    /// Lets the watchers read all changes since `revision` from the history.
    func miss(from revision: Int64) {
        missed = missed ?? changes.first?.revision.main ?? revision
        (changes, changedBytes) = ([], 0)
    }

    /// The next watcher, which gets the events `numbers` of `batch`, or has to read the history if there are none. Returns nil at the
    /// end.
    func next() -> Watcher? {
        while true {
            left = min(left, group.watchers.count)
            if left > 0 {
                left -= 1
                return group.watchers[left]
            }
            if isFinished { return nil }
            begin()
        }
    }

    private func begin() {
        batch = EventBatch()
        if let revision = missed {
            (numbers, first, last, missed) = ([], revision, nil, nil)
        } else {
            numbers = changes.map { batch.add($0) }
            (first, last) = (changes[0].revision.main, changes[changes.count - 1].revision.main)
            (changes, changedBytes) = ([], 0)
        }
        left = group.watchers.count
    }
}

/// The unfinished notifications of a member. They take turns.
struct GroupNotifications {
    private var byRange: [KeyRange: GroupNotification] = [:]
    private let turns: WorkQueue<KeyRange, GroupNotification>
    private let meter: AdmissionMeter

    init(_ meter: AdmissionMeter) { (turns, self.meter) = (WorkQueue(.watches, meter), meter) }

    var isEmpty: Bool { byRange.isEmpty }

    subscript(range: KeyRange) -> GroupNotification? { byRange.isEmpty ? nil : byRange[range] }

    /// The notification of this group, which begins if there is none.
    mutating func of(_ group: WatchGroup<Watcher>) -> GroupNotification {
        if let known = byRange[group.range] {
            // The group is new if its range had no watchers for a while.
            known.group = group
            return known
        }
        let notification = GroupNotification(group)
        byRange[group.range] = notification
        turns.append(notification, for: group.range)
        return notification
    }

    /// Removes the notification whose turn it is. `continueLater` must be called for it.
    func popFirst() -> GroupNotification? { turns.popFirst()?.element }

    /// Returns the notification to the queue, unless it is finished.
    mutating func continueLater(_ notification: GroupNotification, notified count: Int) {
        let range = notification.group.range
        if notification.isFinished { byRange[range] = nil } else { turns.append(notification, for: range) }
        turns.charge(count)
    }

    mutating func removeAll() { self = GroupNotifications(meter) }
}
