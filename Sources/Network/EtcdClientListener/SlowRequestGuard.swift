// Closes the connections of clients that send a request byte by byte and never end it. The head, and a body that is read as a
// whole, must arrive within the time that etcd's HTTP server allows.

import EtcdAdmission
import NIOCore

final class SlowRequestGuard: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// When the current request began to arrive; nil if none is arriving.
    private var begun: NIODeadline?
    /// Whether the current request has no time limit.
    private var isStream = false
    /// One timer serves many requests. When it fires, it checks how long the current request has taken, and restarts for the time
    /// that this request has left.
    private var timer: Scheduled<Void>?

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if begun == nil, !isStream {
            begun = context.eventLoop.now
            if timer == nil { startTimer(context, TimeAmount.seconds(Int64(Limits.slowRequestSeconds))) }
        }
        context.fireChannelRead(data)
    }

    private func startTimer(_ context: ChannelHandlerContext, _ delay: TimeAmount) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: delay) {
            self.timer = nil
            guard let begun = self.begun else { return }
            let left = begun + TimeAmount.seconds(Int64(Limits.slowRequestSeconds)) - context.eventLoop.now
            if left <= .zero { context.close(promise: nil) } else { self.startTimer(context, left) }
        }
    }

    /// Called when the current request is complete.
    func requestArrived() { (begun, isStream) = (nil, false) }

    /// Ends the time limit of the current request, because the body of a stream may take as long as the client likes.
    func streamBegins() { (begun, isStream) = (nil, true) }

    func handlerRemoved(context: ChannelHandlerContext) {
        begun = nil
        timer?.cancel()
        timer = nil
    }
}
