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

    private struct Timer {
        let interval: TimeAmount
        let body: () -> Void
        var due: NIODeadline
    }

    /// For the messages of other threads.
    var batches = BatchSchedule()
    private let eventLoop: any EventLoop
    private var scheduled: Work = []
    private var timers: [Timer] = []
    /// When the timers were last due. New ones count from then, so that all with a common multiple share one waking of the thread.
    private var lastDue: NIODeadline?
    /// When the timer that is running was due.
    private(set) var runningDue: NIODeadline = .distantPast
    private var alarm: NIOScheduledCallback?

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

    /// Runs `body` repeatedly until `cancelTimers` is called. Times that a busy event loop has missed are left out.
    func every(_ interval: TimeAmount, _ body: @escaping () -> Void) {
        // The event loop serves its sockets only while no task is due.
        let interval = max(interval, .milliseconds(1))
        let start = lastDue ?? eventLoop.now
        lastDue = start
        timers.append(Timer(interval: interval, body: body, due: start + interval))
        setAlarm()
    }

    func cancelTimers() {
        timers = []
        setAlarm()
    }

    private func setAlarm() {
        alarm.take()?.cancel()
        guard let due = timers.lazy.map(\.due).min() else { return }
        // This fails only if the event loop has ended.
        alarm = try? eventLoop.assumeIsolated().scheduleCallback(at: due, handler: self)
    }
}

extension WorkSchedule: NIOScheduledCallbackHandler {
    func handleScheduledCallback(eventLoop: some EventLoop) { runTimers() }

    private func runTimers() {
        alarm = nil
        let begun = eventLoop.now
        // A body may add timers, or cancel all.
        for position in timers.indices where position < timers.count && timers[position].due <= begun {
            runningDue = timers[position].due
            timers[position].body()
        }
        let ended = eventLoop.now
        for position in timers.indices where timers[position].due <= begun {
            let (due, interval) = (timers[position].due, timers[position].interval)
            let last = due + interval * ((ended - due).nanoseconds / interval.nanoseconds)
            timers[position].due = last + interval
            lastDue = max(lastDue ?? last, last)
        }
        setAlarm()
    }
}
