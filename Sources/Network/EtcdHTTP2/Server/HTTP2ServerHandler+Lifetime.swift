// What ends a connection or a call from the server's side: a shutdown, missing answers to pings, and deadlines.

import CEtcdNGHTTP2
import NIOCore

extension HTTP2ServerHandler {
    // MARK: Shutdown

    /// Asks the client to begin no more calls. Calls that it begins before it has received this notice are still accepted: new
    /// ones are refused only after it has acknowledged the ping that follows the notice.
    package func announceShutDown() {
        if shutdown.announce(at: .now()) { sendNotice() }
    }

    /// Does nothing if the connection has no session yet: `handlerAdded` sends the notice later.
    func sendNotice() {
        guard let session else { return }
        nghttp2_submit_shutdown_notice(session)
        // Writes the notice before the ping is queued, because nghttp2 sends pings before all other frames.
        flush()
        guard self.session != nil else { return }
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), noticePing)
        flush()
    }

    /// Refuses new calls. The connection closes when the last call in progress has ended.
    package func shutDown() {
        refuseNewCalls()
        flush()
    }

    func refuseNewCalls() {
        guard let session, shutdown.refuseCalls() else { return }
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nghttp2_session_get_last_proc_stream_id(session),
            NGHTTP2_NO_ERROR.rawValue, nil, 0)
    }

    /// Whether calls are in progress, or may still arrive from a client that has not confirmed the notice of the shutdown.
    /// - Parameter awaitsResponse: whether the client waits for a response on an open stream.
    package func isBusy(_ awaitsResponse: (ServerStream) -> Bool) -> Bool {
        shutdown.isBusy(at: .now(), lastRead: keepalive.lastRead)
            || streams.contains { $0.isOpen ? awaitsResponse($0) : $0.queuedBytes > 0 }
    }

    // MARK: Timers

    func startKeepalive(_ loop: any EventLoop) {
        keepalive.schedulePing(loop, in: settings.keepaliveInterval) { self.sendKeepalive(loop) }
    }

    private func sendKeepalive(_ loop: any EventLoop) {
        guard let session else { return }
        let time = NIODeadline.now()
        nghttp2_submit_ping(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nil)
        flush()
        guard self.session != nil else { return }
        keepalive.scheduleTimeout(loop, in: settings.keepaliveTimeout) {
            if self.keepalive.isDead(pingedAt: time) { self.context?.close(promise: nil) }
        }
        startKeepalive(loop)
    }

    func startDeadlineTimer() {
        if let context { deadlines.startTimer(context.eventLoop) { self.endLateCalls() } }
    }

    private func endLateCalls() {
        deadlines.timerFired()
        while let now = context?.eventLoop.now, let stream = deadlines.takeFirst(before: now) {
            guard stream.isOpen else { continue }
            stream.finish(status: 4, message: "context deadline exceeded")
            application.ended(stream, .deadlineExceeded)
            recordBuffered(stream)
        }
        startDeadlineTimer()
        flush()
    }
}
