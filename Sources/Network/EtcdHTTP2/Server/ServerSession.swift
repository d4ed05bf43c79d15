// The nghttp2 session of a connection, and the functions that nghttp2 calls.

import CEtcdNGHTTP2
import EtcdAdmission

/// Runs `body` with the handler behind nghttp2's user pointer, without counting references: the handler outlives its
/// session, which it deletes itself.
@inline(__always)
private func withHandler<R>(_ pointer: UnsafeMutableRawPointer?, _ none: R, _ body: (HTTP2ServerHandler) -> R) -> R {
    guard let pointer else { return none }
    return Unmanaged<HTTP2ServerHandler>.fromOpaque(pointer)._withUnsafeGuaranteedRef { body($0) }
}

/// The stream that the handler registered with nghttp2 for an identifier; nil before its head is complete and after its end.
@inline(__always)
private func stream(_ session: OpaquePointer?, _ id: Int32) -> ServerStream? {
    guard let pointer = nghttp2_session_get_stream_user_data(session, id) else { return nil }
    return Unmanaged<ServerStream>.fromOpaque(pointer).takeUnretainedValue()
}

/// The payload of the ping that follows the notice of a shutdown. It differs from that of keepalive pings, which is all zeros.
let noticePing: [UInt8] = Array("shutdown".utf8)

let readCallback: nghttp2_data_source_read_callback = { session, id, buffer, length, flags, _, user in
    guard let buffer, let flags, let stream = stream(session, id) else {
        return Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue)
    }
    return withHandler(user, Int(NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue)) {
        $0.fill(stream, UnsafeMutableRawBufferPointer(start: buffer, count: length), flags)
    }
}

func makeServerSession(_ user: UnsafeMutableRawPointer, _ settings: HTTP2ServerSettings, windowBytes: Int) -> OpaquePointer? {
    var callbacks: OpaquePointer?
    nghttp2_session_callbacks_new(&callbacks)
    defer { nghttp2_session_callbacks_del(callbacks) }
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks) { _, _, user in
        withHandler(user, 0) {
            $0.beginHeaders()
            return 0
        }
    }
    nghttp2_session_callbacks_set_on_header_callback(callbacks) { _, _, name, nameLength, value, valueLength, _, user in
        withHandler(user, NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue) {
            let accepted = $0.header(
                UnsafeRawBufferPointer(start: name, count: nameLength), UnsafeRawBufferPointer(start: value, count: valueLength))
            return accepted ? 0 : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE.rawValue
        }
    }
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks) { session, frame, user in
        guard let frame else { return 0 }
        let header = frame.pointee.hd
        let endsStream = header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0
        return withHandler(user, 0) { handler in
            switch UInt32(header.type) {
            case NGHTTP2_HEADERS.rawValue:
                if frame.pointee.headers.cat == NGHTTP2_HCAT_REQUEST {
                    handler.requestReceived(header.stream_id, endsStream: endsStream)
                } else if let known = stream(session, header.stream_id) {
                    handler.trailersReceived(known, endsStream: endsStream)
                }
            case NGHTTP2_DATA.rawValue:
                if endsStream, let stream = stream(session, header.stream_id) { handler.clientFinished(stream) }
            case NGHTTP2_RST_STREAM.rawValue:
                if let stream = stream(session, header.stream_id) { handler.resetReceived(stream) }
            case NGHTTP2_PING.rawValue:
                if header.flags & UInt8(NGHTTP2_FLAG_ACK.rawValue) == 0 {
                    handler.pingReceived()
                } else if withUnsafeBytes(of: frame.pointee.ping.opaque_data, { $0.elementsEqual(noticePing) }) {
                    handler.refuseNewCalls()
                }
            default: break
            }
            return 0
        }
    }
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks) { session, _, id, data, length, user in
        guard let stream = stream(session, id) else {
            nghttp2_session_consume(session, id, length)
            return 0
        }
        return withHandler(user, 0) {
            $0.received(stream, UnsafeRawBufferPointer(start: data, count: length))
            return 0
        }
    }
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks) { session, id, _, user in
        guard let stream = stream(session, id) else { return 0 }
        return withHandler(user, 0) {
            $0.streamClosed(stream)
            return 0
        }
    }
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks) { session, frame, user in
        guard let frame else { return 0 }
        let header = frame.pointee.hd
        guard header.flags & UInt8(NGHTTP2_FLAG_END_STREAM.rawValue) != 0,
            UInt32(header.type) == NGHTTP2_HEADERS.rawValue || UInt32(header.type) == NGHTTP2_DATA.rawValue,
            let stream = stream(session, header.stream_id)
        else { return 0 }
        return withHandler(user, 0) {
            $0.endSent(stream)
            return 0
        }
    }

    var option: OpaquePointer?
    nghttp2_option_new(&option)
    defer { nghttp2_option_del(option) }
    // Stream priorities are not used. Without this option, nghttp2 would keep every closed stream in its priority tree until the
    // connection ends.
    nghttp2_option_set_no_closed_streams(option, 1)
    // The handler enlarges the client's flow-control windows itself, so that it can leave them closed while the client's messages
    // wait.
    nghttp2_option_set_no_auto_window_update(option, 1)
    // `HeadCheck` validates the heads instead. nghttp2 would refuse the `:authority` field that clients of etcd 3.5.0 send.
    nghttp2_option_set_no_http_messaging(option, 1)
    // `ResetPolicy` limits resets. nghttp2 would count all of them, and disconnect clients that cancel more than 33 watches a
    // second.
    nghttp2_option_set_stream_reset_rate_limit(option, .max, .max)
    var session: OpaquePointer?
    guard nghttp2_session_server_new2(&session, callbacks, user, option) == 0 else { return nil }
    let entries = [
        nghttp2_settings_entry(
            settings_id: Int32(NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS.rawValue), value: settings.concurrentStreamsMax),
        nghttp2_settings_entry(
            settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue),
            value: UInt32(windowBytes)),
        nghttp2_settings_entry(
            settings_id: Int32(NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE.rawValue),
            value: UInt32(Limits.headBytes)),
        nghttp2_settings_entry(settings_id: Int32(NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES.rawValue), value: 1),
    ]
    nghttp2_submit_settings(session, UInt8(NGHTTP2_FLAG_NONE.rawValue), entries, entries.count)
    nghttp2_session_set_local_window_size(
        session, UInt8(NGHTTP2_FLAG_NONE.rawValue), 0, Int32(Limits.connectionWindowBytes))
    return session
}

/// Queues the head of a response. nghttp2 copies the provider before it returns.
func submitResponse(_ session: OpaquePointer, _ id: Int32, _ fields: [(String, String)]?, endsStream: Bool) {
    var provider = nghttp2_data_provider()
    provider.read_callback = readCallback
    if let fields {
        withHeaderFields(fields) { array, count in
            _ = withUnsafePointer(to: provider) { provider in
                nghttp2_submit_response(session, id, array, count, endsStream ? nil : provider)
            }
        }
    } else {
        _ = withUnsafePointer(to: provider) { provider in
            nghttp2_submit_response(session, id, grpcHead.pointer, grpcHead.count, provider)
        }
    }
}

extension HTTP2ServerHandler {
    /// Lets the stream take turns with the others, frame by frame. nghttp2 would otherwise finish the oldest response first.
    func interleave(_ stream: ServerStream) {
        guard let session else { return }
        var priority: nghttp2_extpri = nghttp2_extpri(urgency: UInt32(NGHTTP2_EXTPRI_DEFAULT_URGENCY), inc: 1)
        // SAFETY: nghttp2 copies the priority before it returns, and refuses a stream that it does not know.
        nghttp2_session_change_extpri_stream_priority(session, stream.id, &priority, 1)
    }
}

/// Queues the end of a gRPC call.
func submitTrailers(_ session: OpaquePointer, _ id: Int32, _ trailers: StreamResponse.Trailers) {
    switch trailers {
    case .success: nghttp2_submit_trailer(session, id, grpcSuccess.pointer, grpcSuccess.count)
    case .fields(let fields): withHeaderFields(fields) { array, count in _ = nghttp2_submit_trailer(session, id, array, count) }
    }
}
