// Streamed ranges. Another thread reads one piece at a time, as fast as the client reads them. A stream that has only one piece is an
// ordinary read, so that a small one does not wait behind large ones.

import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine
import EtcdTracing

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
            writer.send(Piece(ofStream: result))
            writer.finish(nil)
        case .failure(let error): writer.finish(EtcdError(error))
        }
    }

    /// Begins a stream when there is memory for it.
    func begin(_ stream: RangeStream) {
        guard stream.writer.hasReadMemory else { return admission.park(stream.writer, until: .read(.large), then: .streamStart(stream)) }
        pieces.send(stream)
    }
}
