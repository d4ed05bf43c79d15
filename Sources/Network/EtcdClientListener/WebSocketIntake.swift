// Counts what a client sends over a WebSocket until its message is complete. The parts of a message stay in memory until then, and
// the limits for unfinished requests apply to them as well.

import EtcdHTTP2
import NIOCore
import NIOWebSocket

/// Closes the connection if the unfinished requests of all clients take too much memory. Comes before the decoder of frames.
final class WebSocketIntake: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private var kept: SharedPool.Account
    private var refused: (() -> Void)?

    /// - Parameter refused: called once, before the connection is closed.
    init(_ all: ConnectionMemory, refused: @escaping () -> Void) {
        kept = all.requests.account()
        self.refused = refused
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        kept.record(unwrapInboundIn(data).readableBytes)
        if kept.isOverloaded {
            refused.take()?()
            return context.close(promise: nil)
        }
        context.fireChannelRead(data)
    }

    func handlerRemoved(context: ChannelHandlerContext) { kept.record(-kept.bytes) }

    /// - Parameter frame: a complete message, or a frame such as a ping, which may come between the parts of a message.
    func received(_ frame: WebSocketFrame) {
        let isMessage = frame.opcode == .text || frame.opcode == .binary
        kept.record(-(isMessage ? kept.bytes : min(kept.bytes, Self.size(ofControlFrame: frame))))
    }

    /// The exact size, because thousands of pings may come between the parts of a message. Control frames have at most 125 bytes of data,
    /// and therefore a short head.
    private static func size(ofControlFrame frame: WebSocketFrame) -> Int {
        frame.data.readableBytes + (frame.maskKey == nil ? 2 : 6)
    }
}
