// Slows a burst of large requests under a limit of memory. Their streams begin with a small window, which opens when it is their turn.
// The connection is still read, so small requests, pings and renewals pass.

import EtcdAdmission
import EtcdBase
import NIOCore

/// Shared by the connections of one event loop, and confined to it.
final class LargeRequests {
    /// Memory for one request, from the opening of its window to the end of its call.
    final class Turn {
        fileprivate let stream: ServerStream
        fileprivate let caller: CallerName
        fileprivate let bytes: Int
        fileprivate let pool: PoolCounter
        fileprivate let loop: any EventLoop
        fileprivate let open: () -> Void
        /// Nil unless the turn has begun and not ended.
        fileprivate var check: Scheduled<Void>?

        /// - Parameters:
        ///   - pool: shared by all event loops.
        ///   - open: opens the window.
        init(
            _ stream: ServerStream, of caller: CallerName, bytes: Int, in pool: PoolCounter, on loop: any EventLoop,
            open: @escaping () -> Void
        ) {
            (self.stream, self.caller, self.bytes, self.pool, self.loop, self.open) = (stream, caller, bytes, pool, loop, open)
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

    func wait(_ turn: Turn, weight: Int) {
        advanceMeter()
        queue.sweep { !$0.stream.isOpen }
        queue.append(turn, for: turn.caller, weight: weight, size: turn.bytes)
        beginTurns()
    }

    func end(_ turn: Turn) {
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
            guard turn.stream.isOpen else { continue }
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
            let awaitsResponse: Bool = turn.stream.isOpen && turn.stream.request.hasEnded
            if awaitsResponse, secondsLeft > 1 { scheduleCheck(of: turn, secondsLeft: secondsLeft - 1) } else { end(turn) }
        }
    }
}
