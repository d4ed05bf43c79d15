// Limits how long clients keep an event loop busy before it looks at its sockets again. One client could otherwise delay all others:
// with many connections full of requests, with hundreds of TLS handshakes, or with small messages that expand to megabytes.

package import EtcdAdmission
package import EtcdBase
package import NIOCore

/// Decides whose work an event loop does next. Shared by its connections, and confined to it. Costs are in nanoseconds.
package final class LoopTurns {
    /// The source of the callers' weights.
    package var rules = ClientLimits() {
        didSet { for caller in callers.keys { callers[caller]?.weight = rules.weight(of: caller) } }
    }
    package let meter = AdmissionMeter()
    let clock: () -> Instant
    package let largeRequests: LargeRequests
    private let budget = Budget(total: Limits.loopIterationNanoseconds)
    private let queue: WorkQueue<CallerName, () -> Void>
    private var callers: [CallerName: (connections: Int, weight: Int)] = [:]
    private var isScheduled = false
    private var isRunning = false

    package init(clock: @escaping () -> Instant = { Instant(nanoseconds: NIODeadline.now().uptimeNanoseconds) }) {
        self.clock = clock
        queue = WorkQueue(.eventLoop, meter)
        largeRequests = LargeRequests(meter) { [meter] in meter.advance(to: clock()) }
    }

    /// To be called before a queue of this event loop changes, and before the meter is read.
    package func advanceMeter() { meter.advance(to: clock()) }

    /// Counts a connection until it is closed.
    package func add(_ channel: any Channel, of caller: CallerName) {
        callers[caller, default: (0, rules.weight(of: caller))].connections += 1
        channel.closeFuture.assumeIsolated().whenComplete { [self] _ in
            callers[caller]?.connections -= 1
            if callers[caller]?.connections == 0 { callers[caller] = nil }
        }
    }

    package func weight(of caller: CallerName) -> Int { callers[caller]?.weight ?? rules.weight(of: caller) }

    var hasDoneEnough: Bool { budget.isOver(for: .requests) }

    /// Whether new work needs a turn. The waiting work of others does not hold it up, so it can use the gaps between their turns.
    package func mustWait(_ caller: @autoclosure () -> CallerName) -> Bool {
        hasDoneEnough || (!queue.isEmpty && !isRunning && queue.waiting(of: caller()).count > 0)
    }

    /// The same for the next read of an HTTP/2 connection.
    func mustWaitToRead(_ caller: @autoclosure () -> CallerName) -> Bool {
        callers.count <= 1 ? budget.spent >= Limits.loneIterationNanoseconds : mustWait(caller())
    }

    func charge(nanoseconds: Int) { budget.charge(nanoseconds, to: .requests) }

    package func charge(_ duration: Duration) { charge(nanoseconds: Int(max(0, duration.wholeNanoseconds))) }

    /// To be called when the event loop has read all connections with new data. Their cost no longer counts unless others wait.
    package func socketsWereRead() {
        if queue.isEmpty { budget.iterationEnded() }
    }

    /// Queues work. A connection queues one piece of a kind at a time, so a caller's connections take turns.
    /// - Parameters:
    ///   - afterGap: whether the event loop must look at its sockets again first. Otherwise it only reads those that have data now.
    ///   - work: passes its cost to `charge`.
    package func wait(_ caller: CallerName, on eventLoop: any EventLoop, afterGap: Bool = false, _ work: @escaping () -> Void) {
        advanceMeter()
        queue.append(work, for: caller, weight: weight(of: caller))
        if isScheduled { return }
        isScheduled = true
        if afterGap { endIteration(eventLoop) } else { eventLoop.assumeIsolated().execute { self.run(eventLoop) } }
    }

    private func run(_ eventLoop: any EventLoop) {
        advanceMeter()
        budget.iterationEnded()
        isRunning = true
        while !hasDoneEnough, let work = queue.popFirst()?.element {
            let before = budget.spent
            work()
            queue.charge(budget.spent - before)
        }
        isRunning = false
        endIteration(eventLoop)
    }

    private func endIteration(_ eventLoop: any EventLoop) {
        let gap = min(max(budget.spent / Limits.loopWorkPerGap, Limits.loopGapNanosecondsMin), Limits.loopGapNanosecondsMax)
        budget.iterationEnded()
        isScheduled = !queue.isEmpty
        if isScheduled { eventLoop.assumeIsolated().executeAfterSockets(pause: .nanoseconds(Int64(gap))) { self.run(eventLoop) } }
    }
}
