// Slows a burst of large requests under a limit of memory. A stream of HTTP/2 begins with a small window, which opens when it is its
// turn. Its connection is still read, so small requests, pings and renewals pass. A connection of HTTP/1 is not read until then.

import EtcdAdmission
package import EtcdBase
package import NIOCore

/// Shared by the connections of one event loop, and confined to it.
package final class LargeRequests {
    package enum Stage { case arriving, awaitsResponse, over }

    /// Memory for one request, from the end of its wait to that of its call.
    package final class Turn {
        fileprivate let caller: CallerName
        fileprivate let bytes: Int
        fileprivate let pool: PoolCounter
        fileprivate let loop: any EventLoop
        fileprivate let stage: () -> Stage
        fileprivate let open: () -> Void
        /// Nil unless the turn has begun and not ended.
        fileprivate var check: Scheduled<Void>?

        /// - Parameter open: lets the rest of the request come.
        package init(
            of caller: CallerName, bytes: Int, in memory: ConnectionMemory, on loop: any EventLoop, stage: @escaping () -> Stage,
            open: @escaping () -> Void
        ) {
            (self.caller, self.bytes, pool, self.loop, self.stage, self.open) = (caller, bytes, memory.largeRequests, loop, stage, open)
        }
    }

    private let queue: WorkQueue<CallerName, Turn>
    /// How many turns each caller has.
    private var running: [CallerName: Int] = [:]
    private let advanceMeter: () -> Void

    init(_ meter: AdmissionMeter, advanceMeter: @escaping () -> Void) {
        queue = WorkQueue(.incompleteRequests, meter)
        self.advanceMeter = advanceMeter
    }

    package func wait(_ turn: Turn, weight: Int) {
        advanceMeter()
        queue.sweep { $0.stage() == .over }
        queue.append(turn, for: turn.caller, weight: weight, size: turn.bytes)
        beginTurns()
    }

    package func end(_ turn: Turn) {
        guard let check = turn.check.take() else { return }
        check.cancel()
        turn.pool.add(-turn.bytes)
        running[turn.caller] = running[turn.caller].flatMap { $0 > 1 ? $0 - 1 : nil }
        // nghttp2 may be writing at this point.
        if !queue.isEmpty { turn.loop.assumeIsolated().execute { self.beginTurns() } }
    }

    private func beginTurns() {
        advanceMeter()
        while let turn = queue.popFirst(where: { mayBegin($1) })?.element {
            guard turn.stage() != .over else { continue }
            turn.pool.add(turn.bytes)
            running[turn.caller, default: 0] += 1
            scheduleCheck(of: turn, secondsLeft: Limits.largeRequestSeconds)
            turn.open()
        }
    }

    /// Each event loop may have one turn, so that none has to wake another. A caller without one gets a further half of the pool, so
    /// that another's stalled requests do not hold it up.
    private func mayBegin(_ turn: Turn) -> Bool {
        let total: Int = turn.pool.total
        return running.isEmpty || turn.pool.used + turn.bytes <= (running[turn.caller] == nil ? total + total / 2 : total)
    }

    /// A turn lasts only a second for a client that is slow, or for a call that goes on. Their memory still counts in the other pools.
    private func scheduleCheck(of turn: Turn, secondsLeft: Int) {
        turn.check = turn.loop.assumeIsolated().scheduleTask(in: .seconds(1)) { [self] in
            if turn.stage() == .awaitsResponse, secondsLeft > 1 { scheduleCheck(of: turn, secondsLeft: secondsLeft - 1) } else { end(turn) }
        }
    }
}
