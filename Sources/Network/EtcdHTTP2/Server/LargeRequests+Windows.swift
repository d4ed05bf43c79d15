// Keeps the window of a stream closed until its large request has a turn.

import CEtcdNGHTTP2
import EtcdAdmission
import EtcdBase
import NIOCore

extension LargeRequests {
    func waitIfLarge(_ stream: ServerStream, of handler: HTTP2ServerHandler, in memory: ConnectionMemory) {
        guard !stream.request.bytes.isEmpty, stream.isOpen, stream.intake.isOpen, stream.intake.turn == nil, let context = handler.context
        else { return }
        let unknownBytes: Int = stream.request.bytes.count > Limits.smallWindowBytes / 2 ? handler.settings.messageBytesMax : 0
        let bytes: Int = stream.isGRPC ? stream.request.announcedBytes : stream.head.contentLength ?? unknownBytes
        guard bytes > Limits.smallWindowBytes else { return }
        let caller: CallerName = handler.application.caller
        let turn: Turn = Turn(
            of: caller, bytes: min(bytes, handler.settings.bodyBytesMax), in: memory, on: context.eventLoop,
            stage: { !stream.isOpen ? .over : stream.request.hasEnded ? .awaitsResponse : .arriving },
            open: { Self.openWindow(of: stream, handler) })
        (stream.intake.turn, stream.intake.awaitsTurn) = (turn, true)
        wait(turn, weight: handler.reading.turns.weight(of: caller))
    }

    private static func openWindow(of stream: ServerStream, _ handler: HTTP2ServerHandler) {
        guard let session = handler.session else { return }
        stream.intake.awaitsTurn = false
        nghttp2_session_set_local_window_size(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), stream.id, Int32(Limits.streamWindowBytes))
        if stream.intake.isOpen { nghttp2_session_consume_stream(session, stream.id, stream.intake.takeWithheld()) }
        handler.becomeDirty()
    }
}
