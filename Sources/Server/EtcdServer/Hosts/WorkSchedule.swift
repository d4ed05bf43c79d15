// Schedules the host's work on the member's event loop.

import EtcdHTTP2
import NIOCore

/// Work that is scheduled at most once at a time, and timers that run until the member stops. Confined to the event loop.
final class WorkSchedule {
    struct Work: OptionSet {
        let rawValue: UInt8

        static let iteration = Work(rawValue: 1 << 0)
        /// An iteration that applies more entries, or continues with an entry that touches many keys.
        static let applying = Work(rawValue: 1 << 1)
        static let compactionSlice = Work(rawValue: 1 << 2)
        /// Passes requests to the log for which no client waits.
        static let passingToLog = Work(rawValue: 1 << 3)
        /// The end of a pause in which the database does not shrink.
        static let shrinkingPause = Work(rawValue: 1 << 4)
    }

    enum Start {
        case soon
        /// After the event loop has served its sockets.
        case afterSockets
        case after(TimeAmount)
    }

    /// For the messages of other threads.
    var batches = BatchSchedule()
    private let eventLoop: any EventLoop
    private var scheduled: Work = []
    private var timers: [RepeatedTask] = []

    init(_ eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
    }

    /// Runs `body` once, unless the same work is already scheduled.
    func add(_ work: Work, _ start: Start = .soon, _ body: @escaping () -> Void) {
        guard scheduled.insert(work).inserted else { return }
        let run = {
            self.scheduled.remove(work)
            body()
        }
        let loop = eventLoop.assumeIsolated()
        switch start {
        case .soon: loop.execute(run)
        case .afterSockets: loop.executeAfterSockets(run)
        case .after(let delay): loop.scheduleTask(in: delay, run)
        }
    }

    func isScheduled(_ work: Work) -> Bool { scheduled.contains(work) }

    /// Runs `body` repeatedly until `cancelTimers` is called.
    func every(_ interval: TimeAmount, _ body: @escaping () -> Void) {
        let bound = NIOLoopBound(body, eventLoop: eventLoop)
        timers.append(eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { _ in bound.value() })
    }

    func cancelTimers() {
        for timer in timers { timer.cancel() }
        timers = []
    }
}
