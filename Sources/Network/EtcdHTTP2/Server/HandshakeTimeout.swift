// Closes connections whose clients send nothing or never complete their TLS handshake. Such connections would otherwise stay open
// for ever.

import EtcdAdmission
package import NIOCore

/// Closes a connection if its protocol is still unknown after `duration`. Confined to the connection's event loop.
package final class HandshakeTimeout {
    /// Includes the TLS handshake, which also has a shorter timeout of its own.
    package static let duration = TimeAmount.seconds(Int64(Limits.protocolSeconds))

    private let duration: TimeAmount
    private var timeout: Scheduled<Void>?

    package init(_ duration: TimeAmount = HandshakeTimeout.duration) { self.duration = duration }

    /// - Parameter context: the context of a handler that follows the TLS handler in the pipeline.
    package func begin(_ context: ChannelHandlerContext) {
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        timeout = context.eventLoop.scheduleTask(in: duration) { bound.value.close(promise: nil) }
    }

    /// Call this when the protocol is known.
    package func end() {
        timeout?.cancel()
        timeout = nil
    }
}
