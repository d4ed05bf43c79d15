// An HTTP/2 connection: one nghttp2 session and all its streams in one channel handler, on the connection's event loop.
// Requests are delivered as soon as they are read. The responses that the application writes meanwhile go out in one write.
//
// The handler and its streams are never referenced weakly. Once an object has had a weak reference, Swift counts all its references
// more slowly, and these objects are retained and released for every header field. Reference cycles are broken explicitly instead:
// a stream releases the handler when it closes, and the handler cancels its timers when NIO removes it at the end of the
// connection.

import CEtcdNGHTTP2
import DequeModule
import EtcdAdmission
import EtcdBase
package import NIOCore

/// The server side of one HTTP/2 connection. Its parts are structures and not objects, to save memory when thousands of connections
/// are idle.
package final class HTTP2ServerHandler: ChannelDuplexHandler {
    package typealias InboundIn = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    let application: any HTTP2ServerApplication
    let settings: HTTP2ServerSettings
    private let output: OutputBuffer
    private(set) var session: OpaquePointer?
    private(set) var context: ChannelHandlerContext?
    /// All streams that are not closed, unordered. Each stream knows its index. nghttp2 has unowned pointers to the streams.
    private(set) var streams: [ServerStream] = []
    private let head = RequestHeadReader()
    private var flushes = FlushSchedule()
    var reading: ReadState
    var backlog: ConnectionBacklog
    /// Nil unless streams begin with a small window.
    let burstMemory: ConnectionMemory?
    var deadlines = DeadlineQueue()
    private var halfClosed = HalfClosedStreams()
    private var pings: PingPolicy
    var keepalive = KeepaliveCheck(now: .now())
    var shutdown = ConnectionShutdown()

    /// - Parameters:
    ///   - output: the buffer for responses, shared by the connections of one event loop.
    ///   - turns: shared by the connections of one event loop.
    ///   - memory: shared by all connections.
    package init(
        application: any HTTP2ServerApplication, settings: HTTP2ServerSettings, output: OutputBuffer = OutputBuffer(),
        turns: LoopTurns = LoopTurns(), memory: ConnectionMemory = ConnectionMemory()
    ) {
        reading = ReadState(turns: turns)
        self.application = application
        self.settings = settings
        self.output = output
        backlog = ConnectionBacklog(memory, turns)
        burstMemory = memory.slowsBursts ? memory : nil
        pings = PingPolicy(intervalMin: settings.pingIntervalMin)
    }

    package var openStreams: Int { streams.count }

    /// Called when the connection has something to write outside of a read, so that many connections can be flushed together.
    /// If it is nil, the handler flushes in the event loop's next iteration.
    package var whenDirty: ((HTTP2ServerHandler) -> Void)? {
        get { flushes.whenDirty }
        set { flushes.whenDirty = newValue }
    }

    // MARK: Channel

    package func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        let windowBytes: Int = burstMemory == nil ? Limits.streamWindowBytes : Limits.smallWindowBytes
        session = makeServerSession(Unmanaged.passUnretained(self).toOpaque(), settings, windowBytes: windowBytes)
        flush()
        if shutdown.isAnnounced { sendNotice() }
        startKeepalive(context.eventLoop)
    }

    package func handlerRemoved(context: ChannelHandlerContext) {
        tearDown()
    }

    package func channelInactive(context: ChannelHandlerContext) {
        tearDown()
        context.fireChannelInactive()
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.close(promise: nil)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard let session else { return }
        let buffer = unwrapInboundIn(data)
        reading.cost = buffer.readableBytes * Limits.loopByteNanoseconds
        keepalive.received(at: .now())
        flushes.readBegins()
        application.batchBegins()
        let consumed = buffer.withUnsafeReadableBytes { bytes in
            nghttp2_session_mem_recv(session, bytes.bindMemory(to: UInt8.self).baseAddress, bytes.count)
        }
        reading.turns.charge(nanoseconds: reading.cost)
        if consumed < 0 {
            // nghttp2 has queued a GOAWAY if the protocol defines one for this error.
            flush()
            flushes.readEnds()
            context.close(promise: nil)
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        application.batchEnded()
        flushes.readEnds()
        backlog.iterationEnded()
        flush()
        if pings.isViolated || reading.resets.isViolated { context.close(promise: nil) }
        context.fireChannelReadComplete()
    }

    /// Stops reading while the client does not read its responses, or while many of its requests wait. Otherwise responses or
    /// requests would pile up.
    package func read(context: ChannelHandlerContext) {
        reading.isDue = true
        resumeReading()
    }

    func resumeReading() {
        guard mayRead, !reading.isWaiting, let context else { return }
        guard reading.turns.mustWaitToRead(application.caller) else { return readOnce(context) }
        reading.isWaiting = true
        reading.turns.wait(application.caller, on: context.eventLoop) { [self] in
            reading.isWaiting = false
            guard mayRead, let context = self.context else { return }
            readOnce(context)
            // NIO reads later, so the last read stands for this one.
            reading.turns.charge(nanoseconds: reading.cost)
        }
    }

    private var mayRead: Bool {
        reading.isDue && !reading.isPaused && context?.channel.isWritable == true && reading.compressed.count <= Limits.compressedStreams
    }

    private func readOnce(_ context: ChannelHandlerContext) {
        reading.isDue = false
        context.read()
    }

    /// Whether nothing is read from the connection, because the application has too many requests of this client. Data that was
    /// already read is still delivered.
    package var isPaused: Bool {
        get { reading.isPaused }
        set {
            reading.isPaused = newValue
            resumeReading()
        }
    }

    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable, !flushes.isWriting { flush() }
        resumeReading()
        context.fireChannelWritabilityChanged()
    }

    private func tearDown() {
        guard let session else { return }
        self.session = nil
        deadlines.cancel()
        keepalive.cancel()
        halfClosed.cancel()
        backlog.forgetWaiting()
        reading.compressed = []
        let open = streams.sorted { $0.id < $1.id }
        streams = []
        for stream in open { close(stream, .connectionLost) }
        nghttp2_session_del(session)
        context = nil
        application.connectionClosed()
        whenDirty = nil
    }

    // MARK: Writing

    /// Writes everything that is ready, as long as the socket takes it.
    package func flush() {
        guard let session, let context else { return }
        flushes.isWriting = true
        defer { flushes.isWriting = false }
        var written = 0
        while nghttp2_session_want_write(session) != 0, context.channel.isWritable {
            if written >= Limits.writeBurstBytes { return continueSoon(context) }
            // Takes the shared buffer, so that no other connection can use it while it is filled: nghttp2 calls back for every
            // piece, and these callbacks may make other connections write.
            var buffer = output.take()
            OutputBuffer.fill(&buffer, from: session)
            written += buffer.readableBytes
            let isFull = buffer.readableBytes >= HTTP2ServerSettings.writeBytesMax
            if buffer.readableBytes > 0 { context.writeAndFlush(wrapOutboundOut(buffer), promise: nil) }
            output.giveBack(buffer)
            // The write may have failed, which closes the connection and deletes its session.
            if self.session == nil { return }
            if !isFull { break }
        }
        guard nghttp2_session_want_write(session) == 0 else { return }
        if shutdown.refusesCalls, streams.isEmpty {
            closeWhenWritten(context)
        } else if nghttp2_session_want_read(session) == 0 {
            context.close(promise: nil)
        }
    }

    /// Lets the event loop look at its other connections before this one writes more.
    private func continueSoon(_ context: ChannelHandlerContext) {
        guard flushes.schedule() else { return }
        context.eventLoop.assumeIsolated().executeAfterSockets { self.flushScheduled() }
    }

    /// Waits until everything is written, because closing a connection drops the bytes that the socket has not taken yet. Then only
    /// ends the server's side. After a close, the system would drop what the client has not received yet as soon as the client
    /// sends something, such as an update of its windows.
    private func closeWhenWritten(_ context: ChannelHandlerContext) {
        guard shutdown.close() else { return }
        let written = context.eventLoop.makePromise(of: Void.self)
        context.writeAndFlush(wrapOutboundOut(ByteBuffer()), promise: written)
        written.futureResult.assumeIsolated().whenComplete { _ in self.endOutput() }
    }

    private func endOutput() {
        guard let context else { return }
        context.eventLoop.assumeIsolated().scheduleTask(in: ConnectionShutdown.endTimeout) { self.context?.close(promise: nil) }
        context.close(mode: .output, promise: nil)
    }

    func becomeDirty() {
        guard let context, flushes.request() else { return }
        if let whenDirty { return whenDirty(self) }
        context.eventLoop.assumeIsolated().execute { self.flushScheduled() }
    }

    /// Writes the data that has been waiting since `whenDirty` was called.
    package func flushScheduled() {
        flushes.begin()
        flush()
    }

    /// Runs `body` when the event loop has looked at its other connections.
    func runSoon(_ body: @escaping () -> Void) {
        context?.eventLoop.assumeIsolated().executeAfterSockets(body)
    }

    /// Calls `body` for each open stream.
    package func forEachStream(_ body: (ServerStream) -> Void) {
        for stream in streams where stream.isOpen { body(stream) }
    }

    // MARK: For streams

    /// - Parameter fields: nil for the head of a successful gRPC call.
    func submitHead(_ stream: ServerStream, _ fields: [(String, String)]?, endsStream: Bool) {
        guard let session else { return }
        pings.recordSent()
        submitResponse(session, stream.id, fields, endsStream: endsStream)
        becomeDirty()
    }

    func resume(_ stream: ServerStream) {
        guard let session else { return }
        nghttp2_session_resume_data(session, stream.id)
        becomeDirty()
    }

    func reset(_ stream: ServerStream, _ errorCode: UInt32) {
        guard let session else { return }
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream.id, errorCode)
        becomeDirty()
    }

    /// nghttp2 may be reading at this point.
    func closeSoon() { runSoon { self.context?.close(promise: nil) } }

    // MARK: Responses that clients have not read

    var isBacklogFull: Bool { backlog.isFull }

    /// Runs the stream's `backlogCallback` when the client has read enough of the connection's responses.
    func waitForBacklog(_ stream: ServerStream) { backlog.wait(stream) }

    func waiterEnded() { backlog.waiterEnded() }

    /// Counts a response that is still being produced as if it were already queued.
    /// - Returns: a closure that stops counting the response. Call it exactly once.
    func expectResponse(_ bytes: Int) -> () -> Void {
        recordUnsentResponse(bytes)
        return { [self] in recordUnsentResponse(-bytes) }
    }

    func recordUnsentResponse(_ change: Int) {
        // nghttp2 may be writing at this point, so waiting streams continue only after it has returned.
        if backlog.record(change) { scheduleBacklogRun() }
    }

    func scheduleBacklogRun() {
        if backlog.scheduleRun() { runSoon { self.runBacklog() } }
    }

    private func runBacklog() {
        backlog.runBegins()
        while let next = backlog.takeNext() {
            next()
            if backlog.isIterationOver { return scheduleBacklogRun() }
        }
    }

    // MARK: Called by nghttp2

    func beginHeaders() { head.begin() }

    func header(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) -> Bool { head.add(name, value) }

    func requestReceived(_ id: Int32, endsStream: Bool) {
        guard let session, let context else { return }
        reading.cost += Limits.loopRequestNanoseconds
        guard let fields = head.finish() else {
            nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), id, NGHTTP2_PROTOCOL_ERROR.rawValue)
            return
        }
        let stream = ServerStream(
            id: id, head: fields, deadline: head.timeout.map { context.eventLoop.now + $0 },
            timeoutField: fields.isGRPC ? nil : head.timeoutField, handler: self)
        stream.hasShortTimeout = head.timeout.map { $0 < .milliseconds(100) } ?? false
        stream.request.keepHead(bytes: head.ownBytes + (stream.timeoutField?.utf8.count ?? 0))
        stream.position = streams.count
        streams.append(stream)
        nghttp2_session_set_stream_user_data(session, id, Unmanaged.passUnretained(stream).toOpaque())
        if shutdown.refusesCalls { return reset(stream, NGHTTP2_REFUSED_STREAM.rawValue) }
        if stream.isGRPC {
            guard stream.head.method == "POST" else {
                return stream.respond(status: 405, headers: [("allow", "POST")], body: Bytes())
            }
            if stream.deadline != nil {
                deadlines.insert(stream)
                startDeadlineTimer()
            }
            application.started(stream)
            if stream.head.encoding == .unknown {
                let name = stream.head["grpc-encoding"] ?? ""
                return fail(stream, 12, "grpc: Decompressor is not installed for grpc-encoding \"\(name)\"")
            }
        } else if !endsStream {
            stream.request.isInPieces = application.takesPieces(of: stream)
        }
        if endsStream { clientFinished(stream) }
        recordBuffered(stream)
    }

    func trailersReceived(_ stream: ServerStream, endsStream: Bool) {
        if head.finishTrailers(), endsStream { clientFinished(stream) } else { refuse(stream) }
    }

    /// Resets a stream whose client violates the HTTP protocol.
    func refuse(_ stream: ServerStream) {
        stream.request.hasEnded = true
        reset(stream, NGHTTP2_PROTOCOL_ERROR.rawValue)
    }

    /// Ends a call with an error because of its client's input, and notifies the application.
    func fail(_ stream: ServerStream, _ status: Int, _ message: String) {
        guard stream.isOpen else { return }
        stream.finish(status: status, message: message)
        application.ended(stream, .failed(status: status))
    }

    // MARK: The end of streams

    func streamClosed(_ stream: ServerStream) {
        guard stream.position < streams.count, streams[stream.position] === stream else { return }
        let last = streams.removeLast()
        if last !== stream {
            last.position = stream.position
            streams[stream.position] = last
        }
        deadlines.remove(stream)
        close(stream, DeadlineQueue.isDue(stream, at: context?.eventLoop.now) ? .deadlineExceeded : .cancelled)
    }

    private func close(_ stream: ServerStream, _ end: StreamEnd) {
        let wasOpen = stream.isOpen
        backlog.requests.record(stream.request.close())
        stream.closed()
        if let turn = stream.intake.turn.take() { reading.turns.largeRequests.end(turn) }
        if wasOpen { application.ended(stream, end) }
    }

    /// Fills a DATA frame. After the stream's last byte, it also submits the trailers.
    func fill(
        _ stream: ServerStream, _ buffer: UnsafeMutableRawBufferPointer, _ flags: UnsafeMutablePointer<UInt32>
    ) -> Int {
        let count = stream.take(into: buffer)
        // Allows the next ping, because clients that measure their bandwidth ping whenever data arrives.
        if count > 0 { pings.recordSent() }
        stream.recordTaken()
        if stream.intake.waitsFor == .reader, stream.response.hasLittleQueued {
            // nghttp2 is writing at this point, so the client's next messages are delivered only after it has returned.
            runSoon { self.continueRequests(stream) }
        }
        if stream.queuedBytes == 0, stream.response.hasEnded {
            flags.pointee |= NGHTTP2_DATA_FLAG_EOF.rawValue
            if let trailers = stream.response.trailers, let session {
                flags.pointee |= NGHTTP2_DATA_FLAG_NO_END_STREAM.rawValue
                submitTrailers(session, stream.id, trailers)
            }
            return count
        }
        if count > 0 { return count }
        // A callback of `whenWritable` may just have queued bytes.
        if stream.queuedBytes > 0 { return fill(stream, buffer, flags) }
        stream.response.deferData()
        return Int(NGHTTP2_ERR_DEFERRED.rawValue)
    }

    /// The server's side of a stream has ended. A client that is still sending its message is stopped with a reset, as in gRPC.
    /// Other clients first get a short time to end their side, because some clients count resets.
    func endSent(_ stream: ServerStream) {
        guard !stream.request.hasEnded else { return }
        guard stream.request.hasWholeMessage, halfClosed.add(stream) else { return stopClient(stream) }
        startHalfClosedTimer()
    }

    private func startHalfClosedTimer() {
        if let context { halfClosed.startTimer(context.eventLoop) { self.stopLateClients() } }
    }

    private func stopLateClients() {
        for stream in halfClosed.takeDue() { stopClient(stream) }
        becomeDirty()
        startHalfClosedTimer()
    }

    private func stopClient(_ stream: ServerStream) {
        guard let session else { return }
        nghttp2_submit_rst_stream(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream.id, NGHTTP2_NO_ERROR.rawValue)
    }

    func pingReceived() {
        if !pings.isAllowed(at: .now(), hasStreams: !streams.isEmpty) { endFlood("too_many_pings") }
    }

    func resetReceived(_ stream: ServerStream) {
        guard let now = context?.eventLoop.now, stream.hasShortTimeout || !DeadlineQueue.isDue(stream, at: now) else { return }
        if stream.response.hasHead || reading.resets.isViolated { return }
        reading.resets.recordReset(at: now)
        if reading.resets.isViolated { endFlood("too_many_resets") }
    }

    /// Tells a client why its connection ends. nghttp2 is reading at this point. Its session must neither write nor be deleted
    /// before it has returned. The connection therefore closes at the end of the read.
    private func endFlood(_ reason: String) {
        guard let session else { return }
        let reason = Array(reason.utf8)
        nghttp2_submit_goaway(
            session, UInt8(NGHTTP2_FLAG_NONE.rawValue), nghttp2_session_get_last_proc_stream_id(session),
            NGHTTP2_ENHANCE_YOUR_CALM.rawValue, reason, reason.count)
    }
}
