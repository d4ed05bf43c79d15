// One connection to a server. It moves bytes between the socket and a `ClientSession`, and detects an unresponsive server.

import NIOCore

final class HTTP2ClientHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The limit for unsent replies to the server's PINGs and settings, in bytes. The connection is closed if the server causes
    /// more replies without reading them.
    private static let unreadReplyBytesMax = 1 << 20
    /// Output buffers larger than this are freed after they were written.
    private static let keptBytesMax = 256 << 10

    let session: ClientSession
    private let settings: ChannelSettings
    /// The channel that uses this connection. Set from the time when the connection is established until it ends.
    var owner: ChannelCore?
    private var context: ChannelHandlerContext?
    /// The beginning of a frame that has not arrived in full.
    private var rest = ByteBuffer()
    /// The reason why the connection has ended or could not be opened; nil while it can be used.
    private(set) var endReason: String?
    /// Whether the owner has been notified that calls can be made.
    private var isAnnounced = false
    private var lastRead = NIODeadline.now()
    /// Since when the server owes a response and has sent nothing at all; nil if it has sent something since the last short call.
    var silentSince: NIODeadline?
    private var keepalive: Scheduled<Void>?

    init(_ settings: ChannelSettings) {
        self.settings = settings
        session = ClientSession(
            authority: settings.authority,
            isSecure: settings.secure != nil,
            userAgent: settings.userAgent
        )
    }

    // MARK: Channel

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func channelActive(context: ChannelHandlerContext) {
        flush()
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard endReason == nil else { return }
        lastRead = .now()
        silentSince = nil
        var bytes = unwrapInboundIn(data)
        if rest.readableBytes > 0 {
            rest.writeBuffer(&bytes)
            swap(&rest, &bytes)
            rest = ByteBuffer()
        }
        // Returns a `Result`, because NIO's function does not rethrow typed errors.
        let result = bytes.withUnsafeReadableBytes { buffer -> Result<Int, ProtocolViolation> in
            do throws(ProtocolViolation) { return .success(try session.receive(buffer)) } catch {
                return .failure(error)
            }
        }
        switch result {
        case .success(let count):
            bytes.moveReaderIndex(forwardBy: count)
            if bytes.readableBytes > 0 { rest = bytes }
        case .failure(let violation):
            session.writeGoAway(violation.code)
            end("error reading server preface: \(violation.reason)")
        }
        deliver()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        announceIfReady()
        if isAnnounced { owner?.startWaitingCalls(on: self) }
        flush()
        closeIfDone()
        context.fireChannelReadComplete()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        end(connectionFailureText(error, isSecure: settings.secure != nil))
    }

    func channelInactive(context: ChannelHandlerContext) {
        end("error reading server preface: EOF")
        self.context = nil
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    // MARK: For the channel's core

    /// Notifies the owner once calls can be made. The connection is never used if a GOAWAY arrives together with the settings.
    func announceIfReady() {
        guard !isAnnounced, session.isReady, !session.isClosing, let owner else { return }
        isAnnounced = true
        startKeepalive()
        owner.connectionIsReady(self)
        owner.startWaitingCalls(on: self)
        flush()
    }

    /// Passes the session's events to the owner.
    func deliver() {
        // Repeats this until there are no more events, because handling an event may cause another one.
        while case let events = session.takeEvents(), !events.isEmpty {
            for event in events { owner?.take(event) }
        }
    }

    /// Writes the session's output to the socket.
    func flush() {
        guard let context, session.output.readableBytes > 0 else { return }
        if context.channel.isWritable {
            session.replyBytes = 0
        } else if session.replyBytes > Self.unreadReplyBytesMax {
            return end("the server does not read")
        }
        context.writeAndFlush(wrapOutboundOut(session.output), promise: nil)
        if session.output.capacity > Self.keptBytesMax { session.output = ByteBuffer() } else { session.output.clear() }
    }

    /// Closes a connection that will take no more calls and has none.
    func closeIfDone() {
        if session.isClosing, session.callCount == 0 { end("the connection is closing") }
    }

    /// Ends the connection and all its calls.
    /// - Parameter reason: the reason that is reported to calls which waited for this connection.
    func end(_ reason: String, _ failure: CallFailure = .connectionLost) {
        guard endReason == nil else { return }
        endReason = reason
        keepalive?.cancel()
        if let context {
            if session.output.readableBytes > 0 { context.writeAndFlush(wrapOutboundOut(session.output), promise: nil) }
            session.output = ByteBuffer()
            context.close(promise: nil)
        }
        session.close(failure)
        deliver()
        owner?.connectionEnded(self)
        owner = nil
    }

    // MARK: Keepalive

    /// Probes a connection that has calls but has received nothing for a while. Otherwise calls without a deadline would never
    /// notice that a server is frozen or cut off.
    private func startKeepalive() {
        guard let time = settings.keepaliveTime else { return }
        schedule(after: time) { connection in
            let silence = NIODeadline.now() - connection.lastRead
            guard connection.session.callCount > 0, silence >= time else { return connection.startKeepalive() }
            connection.session.writePing()
            connection.flush()
            let probed = NIODeadline.now()
            connection.schedule(after: connection.settings.keepaliveTimeout) { connection in
                if connection.lastRead < probed {
                    return connection.end("keepalive ping failed to receive ACK within timeout")
                }
                connection.startKeepalive()
            }
        }
    }

    private func schedule(after time: TimeAmount, _ body: @escaping (HTTP2ClientHandler) -> Void) {
        guard let context, endReason == nil else { return }
        keepalive = context.eventLoop.assumeIsolated().scheduleTask(in: time) { body(self) }
    }
}
