// Streamed ranges. Another thread reads one piece at a time, as fast as the client reads them. A stream that has only one piece is an
// ordinary read, so that a small one does not wait behind large ones.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import EtcdTracing
import EtcdWireFormat

/// A streamed range whose permission was checked.
struct RangeStream {
    let streamer: RangeStreamer
    let stamp: PermissionStamp
    let writer: any ResponseWriter
}

extension KVService {
    func rangeStream(_ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        // As in etcd, the spans of streams do not contain `keys_only`.
        recorder.trace(writer) { $0.begin("range_streaming", request.spanAttributes.dropLast()) }
        if request.serializable { return startStream(request, metadata, writer) }
        reads.wait(then: .rangeStream(request, metadata, writer), now: member.now)
    }

    /// Streams the range in the current state.
    func startStream(_ request: RangeRequest, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        do throws(EtcdError) { try member.authorize(.range(request.range), metadata) } catch { return writer.finish(error) }
        if hasOnePiece(request) {
            return read(
                RangeRead(request: request, writer: writer, head: member.responseHead, stamp: member.permissionStamp, recipient: .stream))
        }
        do throws(MVCCError) {
            let streamer = try RangeStreamer(request, on: member.view, targetSize: member.settings.services.requestBytesMax)
            begin(RangeStream(streamer: streamer, stamp: member.permissionStamp, writer: writer))
        } catch {
            writer.finish(EtcdError(error))
        }
    }

    /// A sort target without an order sorts the result. Each piece continues after the last key of the one before, so sorted pieces
    /// would repeat some keys and omit others.
    private func hasOnePiece(_ request: RangeRequest) -> Bool {
        if request.sortTarget != .key { return true }
        var cost: ReadCost = .small
        defer { admission.budget.read(keys: cost.keys, bytes: 0) }
        return member.viewInMemory.fits(request, into: min(ReadCost.smallBytesMax, member.settings.services.requestBytesMax), cost: &cost)
    }

    func finishStream(_ writer: any ResponseWriter, with outcome: Result<RangeResult, MVCCError>) {
        switch outcome {
        case .success(let result):
            send(piece: result, to: writer)
            writer.finish(nil)
        case .failure(let error): writer.finish(EtcdError(error))
        }
    }

    private func send(piece: RangeResult, to writer: any ResponseWriter) {
        var field: WireWriter = WireWriter()
        field.header(1, length: piece.body.count)
        writer.send(field.bytes, piece.body, Bytes())
    }

    /// Begins a stream when there is memory for it.
    func begin(_ stream: RangeStream) {
        guard stream.writer.hasReadMemory else { return admission.park(stream.writer, until: .read(.large), then: .streamStart(stream)) }
        sendPieces(of: stream, StreamMemory(streamBytes, stream.writer))
    }

    /// The memory that is reserved for the unread bytes of a stream: `Limits.streamUnreadBytes` and one more piece. It is at most a
    /// quarter of the whole memory for reads, because the client may need other large reads before it reads the rest of the stream.
    private var streamBytes: Int {
        let settings = member.settings.services
        return min(Limits.streamUnreadBytes + settings.requestBytesMax, settings.readMemoryBudget / 4)
    }

    /// Sends pieces until the client has too many unread bytes, and continues when it has read most of them.
    func sendPieces(of stream: RangeStream, _ memory: StreamMemory) {
        let writer = stream.writer
        guard writer.isOpen else { return memory.release() }
        if writer.queuedBytes > Limits.streamUnreadBytes {
            return admission.park(writer, until: .writable, then: .streamPiece(stream, memory))
        }
        guard admission.streamPieces.enter() else { return admission.park(writer, until: .streamPiece, then: .streamPiece(stream, memory)) }
        jobs.run(.rangeStream(member.view, stream.streamer, member.responseHead), for: writer.caller, then: .streamPiece(stream, memory))
    }

    func send(_ piece: Result<RangeResult, MVCCError>, of stream: RangeStream, _ memory: StreamMemory) {
        defer { admission.leave(\.streamPieces) }
        switch piece {
        case .success(let result):
            send(piece: result, to: stream.writer)
            if !stream.streamer.isFinished { return sendPieces(of: stream, memory) }
            memory.release()
            stream.writer.finish(member.isOutdated(stream.stamp) ? .authOldRevision : nil)
        case .failure(let error):
            memory.release()
            stream.writer.finish(EtcdError(error))
        }
    }
}

/// The memory for the unread bytes of a streamed range. It counts from the first piece to the end of the stream, so that the stream
/// never has to wait for more. A client may read its streams one after the other, and the first one must not wait for the others.
final class StreamMemory {
    private var bytes: Int
    private let writer: any ResponseWriter

    init(_ bytes: Int, _ writer: any ResponseWriter) {
        self.bytes = bytes
        self.writer = writer
        writer.recordLargeRead(bytes)
    }

    func release() {
        writer.recordLargeRead(-bytes)
        bytes = 0
    }

    /// If the client leaves while the stream waits, nothing calls `release`, but the last reference to this object is dropped.
    deinit { release() }
}
