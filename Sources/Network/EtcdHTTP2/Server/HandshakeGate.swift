// Lets clients take turns with TLS handshakes. One takes up to some milliseconds, and a client that begins hundreds at the same time
// would otherwise delay the requests of all others for that long.

package import EtcdBase
package import NIOCore

/// Keeps the bytes that a client sends for its handshake until it is the client's turn. The first handler of a connection with TLS,
/// and removed after the handshake.
package final class HandshakeGate: ChannelDuplexHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    /// The first byte of a record with a handshake's message (RFC 8446, section 5.1).
    private static let handshakeRecord: UInt8 = 22

    private let turns: LoopTurns
    private let caller: CallerName
    /// The bytes that wait. Nothing is read until they are delivered.
    private var waiting: ByteBuffer?
    private var isReadPaused = false
    private var hasBegun = false
    /// Set if this handler has to leave the pipeline after the bytes that wait.
    private var removal: ChannelHandlerContext.RemovalToken?

    package init(_ turns: LoopTurns, _ caller: CallerName) {
        self.turns = turns
        self.caller = caller
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var bytes = unwrapInboundIn(data)
        if waiting != nil {
            waiting?.writeBuffer(&bytes)
            return
        }
        waiting = bytes
        turns.wait(caller, on: context.eventLoop) { self.deliver(context) }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        if waiting == nil { context.fireChannelReadComplete() }
    }

    package func read(context: ChannelHandlerContext) {
        if waiting == nil { context.read() } else { isReadPaused = true }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        endWaiting(context)
        context.fireErrorCaught(error)
    }

    package func channelInactive(context: ChannelHandlerContext) {
        endWaiting(context)
        context.fireChannelInactive()
    }

    /// Handles the end of the connection. Drops the first message of a handshake, because a response costs much and nobody waits for
    /// it. Delivers everything else, because it may say why the client has left, unless many clients leave at the same time.
    private func endWaiting(_ context: ChannelHandlerContext) {
        if turns.hasDoneEnough || (!hasBegun && waiting?.readableBytesView.first == Self.handshakeRecord) { waiting = nil }
        deliver(context)
    }

    package func removeHandler(context: ChannelHandlerContext, removalToken: ChannelHandlerContext.RemovalToken) {
        if waiting == nil { context.leavePipeline(removalToken: removalToken) } else { removal = removalToken }
    }

    private func deliver(_ context: ChannelHandlerContext) {
        guard let bytes = waiting.take() else { return }
        hasBegun = true
        let begun = turns.clock()
        // The bytes may complete the handshake, and this handler is then removed. So the following events go through the whole pipeline.
        let pipeline = context.pipeline.syncOperations
        context.fireChannelRead(wrapInboundOut(bytes))
        pipeline.fireChannelReadComplete()
        turns.charge(turns.clock() - begun)
        if let removal = removal.take() { context.leavePipeline(removalToken: removal) }
        guard isReadPaused else { return }
        isReadPaused = false
        pipeline.read()
    }
}
