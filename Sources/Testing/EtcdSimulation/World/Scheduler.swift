// The simulator's event queue: a heap ordered by virtual time. Events of the same time are in random order, so that every
// interleaving can occur.

import EtcdBase
import HeapModule

/// Nanoseconds since the run began.
typealias VirtualTime = UInt64

extension VirtualTime {
    static func milliseconds(_ count: UInt64) -> VirtualTime { count * 1_000_000 }

    init(_ duration: Duration) { self.init(duration / .nanoseconds(1)) }
}

struct Scheduler {
    private struct Item: Comparable {
        var time: VirtualTime
        var tie: UInt64
        var event: Event

        static func < (left: Item, right: Item) -> Bool { left.time != right.time ? left.time < right.time : left.tie < right.tie }
        static func == (left: Item, right: Item) -> Bool { left.time == right.time && left.tie == right.tie }
    }

    private var heap = Heap<Item>()
    private var rng: SeededRandom
    private(set) var now: VirtualTime = 0

    init(rng: SeededRandom) {
        self.rng = rng
    }

    mutating func schedule(_ event: Event, at time: VirtualTime) {
        heap.insert(Item(time: Swift.max(time, now), tie: rng.next(), event: event))
    }

    mutating func schedule(_ event: Event, after delay: VirtualTime) {
        schedule(event, at: now + delay)
    }

    /// Removes the next event and advances the time to it.
    mutating func next() -> Event? {
        guard let first = heap.popMin() else { return nil }
        now = first.time
        return first.event
    }
}

/// `slot` is a member's index in `World.members`, and `incarnation` counts its starts: events for an earlier incarnation
/// are ignored.
enum Event {
    case tick(slot: Int, incarnation: Int)
    case iteration(slot: Int, incarnation: Int)
    case writeLog(slot: Int, incarnation: Int)
    case logWritten(slot: Int, incarnation: Int)
    case writeFile(slot: Int, incarnation: Int)
    case fileWritten(slot: Int, incarnation: Int)
    case seal(slot: Int, incarnation: Int)
    case compactionSlice(slot: Int, incarnation: Int)
    case runPeriodicTasks(slot: Int, incarnation: Int)
    case deliver(LinkID, epoch: Int)
    case snapshotArrives(Int)
    case snapshotReported(slot: Int, incarnation: Int, target: UInt64, success: Bool)
    /// A new connection to the member in the slot `by` is refused.
    case refused(slot: Int, incarnation: Int, by: Int)
    case wake(slot: Int, incarnation: Int)
    case client(Int)
    case flood
    case watch(Int, epoch: Int)
    case job(slot: Int, incarnation: Int, number: UInt64)
    case forwardedRequestArrives(UInt64)
    case forwardedRequestEnds(UInt64)
    case timeout(operation: UInt64)
    case callCloses(slot: Int, incarnation: Int, call: UInt64)
    case queryArrives(UInt64)
    case queryEnds(UInt64)
    case fault
    case damageDatabase
    case hangLeaderDisk
    case replaceLeader
    case suspendLeader(slot: Int)
    case askAboutLeases(slot: Int)
    case restart(slot: Int)
    case retire(slot: Int)
    case joining(UInt64)
    case heal
}
