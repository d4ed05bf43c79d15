// Converts the large JSON of the gateway on other threads. A request of 16 MB with millions of small fields takes some seconds, and
// the event loop has to serve other clients meanwhile.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMessages
import NIOCore

/// The error of a conversion, with the JSON that reports it. The other thread makes this JSON as well, because the error may quote
/// megabytes of the request.
struct ConversionFailure: Error {
    let error: EtcdError
    let body: Bytes

    init(_ error: EtcdError) {
        self.error = error
        body = GatewayJSON.errorBody(error)
    }
}

/// Converts one message at a time for the connections of an event loop, whose clients take turns. Confined to the event loop.
package final class JSONConversions {
    typealias Conversion = @Sendable () throws(EtcdError) -> Bytes
    typealias Outcome = Result<Bytes, ConversionFailure>

    private struct Job {
        let convert: Conversion
        let isWanted: () -> Bool
        let finish: (Outcome?) -> Void
    }

    /// Runs its argument on another thread.
    package var runElsewhere: (_ body: @escaping @Sendable () -> Void) -> Void = { $0() }
    /// Called on the event loop before the result of another thread is used.
    var batchBegins: () -> Void = {}
    private let eventLoop: any EventLoop
    private let memory: ConnectionMemory
    let turns: LoopTurns
    private let slots: Slots<CallerName, Job>
    /// Receives the result of the conversion on the other thread; nil if there is none.
    private var current: ((Outcome?) -> Void)?
    private var isStopped = false

    /// - Parameter memory: counts the unfinished requests of all connections.
    init(_ eventLoop: any EventLoop, _ memory: ConnectionMemory, _ turns: LoopTurns) {
        self.eventLoop = eventLoop
        self.memory = memory
        self.turns = turns
        slots = Slots(.json, turns.meter, capacity: 1)
    }

    /// Converts a request. While a large one waits, it counts as unfinished, and it is refused if these take too much memory.
    /// - Parameters:
    ///   - bytes: the size of the request's JSON.
    ///   - isWanted: whether the client is still there.
    ///   - finish: receives the message, or nil if the client has left. Called at once if the request is small.
    func convertRequest(
        bytes: Int, of caller: @autoclosure () -> CallerName, isWanted: @escaping () -> Bool, _ convert: @escaping Conversion,
        finish: @escaping (Outcome?) -> Void
    ) {
        guard bytes > Limits.httpBurstBytes else { return finish(Self.outcome(convert)) }
        var kept = memory.requests.account()
        kept.record(bytes)
        if kept.isOverloaded {
            kept.record(-bytes)
            turns.meter.refuse(caller(), for: .incompleteRequests)
            return finish(.failure(ConversionFailure(.requestTooManyRequests)))
        }
        self.convert(bytes: bytes, of: caller(), isWanted: isWanted, convert) { outcome in
            kept.record(-bytes)
            finish(outcome)
        }
    }

    /// Converts a response. The parameters are those of `convertRequest`.
    func convert(
        bytes: Int, of caller: @autoclosure () -> CallerName, isWanted: @escaping () -> Bool, _ convert: @escaping Conversion,
        finish: @escaping (Outcome?) -> Void
    ) {
        guard bytes > Limits.httpBurstBytes else { return finish(Self.outcome(convert)) }
        if isStopped { return }
        let caller = caller()
        turns.advanceMeter()
        slots.queue.append(Job(convert: convert, isWanted: isWanted, finish: finish), for: caller, weight: turns.weight(of: caller))
        beginNext()
    }

    private static func outcome(_ convert: Conversion) -> Outcome {
        do throws(EtcdError) { return .success(try convert()) } catch { return .failure(ConversionFailure(error)) }
    }

    private func beginNext() {
        while let job = slots.next() {
            guard job.isWanted() else {
                slots.queue.charge(0)
                job.finish(nil)
                continue
            }
            slots.take(1)
            current = job.finish
            // The other thread gets only values that it may also free.
            let (eventLoop, convert, bound) = (eventLoop, job.convert, NIOLoopBound(self, eventLoop: eventLoop))
            runElsewhere {
                let begun = ContinuousClock.now
                let outcome = Self.outcome(convert)
                let duration = ContinuousClock.now - begun
                eventLoop.execute { bound.value.ended(outcome, duration) }
            }
        }
    }

    private func ended(_ outcome: Outcome, _ duration: Duration) {
        guard let finish = current.take() else { return }
        turns.advanceMeter()
        slots.leave()
        slots.queue.charge(Int(clamping: duration.wholeNanoseconds))
        beginNext()
        batchBegins()
        finish(outcome)
    }

    /// Forgets all large messages, because the connections are about to close.
    func stop() {
        isStopped = true
        slots.queue.removeAll()
        current = nil
    }
}

extension Bytes {
    /// Refuses a request that is larger than one over gRPC may be.
    func checked(_ messageBytesMax: Int) throws(EtcdError) -> Bytes {
        if count > messageBytesMax { throw .messageTooLarge(size: count, limit: messageBytesMax) }
        return self
    }
}
