// The streams of a connection whose response is complete, but whose client has not ended its side yet.

import EtcdAdmission
import NIOCore

/// Gives clients some time to end their side of a call before the server resets it. Most do so with the next packet.
struct HalfClosedStreams {
    /// The minimum time that a client has to end its side. Streams in `old` have waited at least this long when the timer fires.
    /// Then those in `new` move to `old`.
    static let timeout = TimeAmount.milliseconds(100)

    private var old: [ServerStream] = []
    private var new: [ServerStream] = []
    private var timer: Scheduled<Void>?

    /// - Returns: false if too many streams wait.
    mutating func add(_ stream: ServerStream) -> Bool {
        if old.count + new.count >= Limits.halfClosedStreams {
            old.removeAll { !$0.isHalfClosed }
            new.removeAll { !$0.isHalfClosed }
            guard old.count + new.count < Limits.halfClosedStreams else { return false }
        }
        new.append(stream)
        return true
    }

    /// Starts the timer, unless it is running or no stream waits.
    /// - Parameter body: must call `takeDue`.
    mutating func startTimer(_ loop: any EventLoop, _ body: @escaping () -> Void) {
        guard timer == nil, !old.isEmpty || !new.isEmpty else { return }
        timer = loop.assumeIsolated().scheduleTask(in: Self.timeout, body)
    }

    /// Returns the streams whose clients have had enough time, and still have not ended their side.
    mutating func takeDue() -> [ServerStream] {
        timer = nil
        let due = old.filter(\.isHalfClosed)
        old = new
        new = []
        return due
    }

    mutating func cancel() {
        timer?.cancel()
        self = HalfClosedStreams()
    }
}

extension ServerStream {
    fileprivate var isHalfClosed: Bool { !request.hasEnded && !isClosed }
}
