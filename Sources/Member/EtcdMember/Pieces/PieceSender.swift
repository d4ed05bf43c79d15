// Sends large responses in pieces, as fast as their clients read them: ranges, streamed ranges, and the events of a large revision.

import EtcdAdmission
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

/// One response on its way. If its client leaves, the last reference to it is dropped.
final class Transfer {
    enum Kind {
        case range
        /// Fails at its end if permissions have changed.
        case rangeStream(PermissionStamp)
        /// The call goes on afterwards. Its unread bytes count like those of other events.
        case events
    }

    let writer: any ResponseWriter
    fileprivate let kind: Kind
    fileprivate var source: PieceSource
    private let hold: RevisionHolds.Hold?
    /// Counts from the first piece to the last, so that the transfer never has to wait for more. A client may read its streams one
    /// after the other, and the first one must not wait for the others.
    private var reservedBytes: Int = 0

    fileprivate init(_ kind: Kind, _ source: PieceSource, _ writer: any ResponseWriter, _ hold: RevisionHolds.Hold?, reservedBytes: Int) {
        (self.kind, self.source, self.writer, self.hold) = (kind, source, writer, hold)
        reserve(reservedBytes)
    }

    /// A range counts as unread, like a whole response, so that the limit of its connection holds.
    fileprivate func reserve(_ bytes: Int) {
        let change: Int = bytes - exchange(&reservedBytes, with: bytes)
        if case .range = kind { writer.recordResponse(change * writer.responseCopies) } else { writer.recordLargeRead(change) }
    }

    deinit { reserve(0) }
}

/// Confined to the member's thread.
package final class PieceSender {
    // The simulator lowers these limits, so that small responses come in pieces.
    package var pieceBytes: Int = Limits.pieceBytes
    package var revisionBytesMax: Int = .max

    let holds: RevisionHolds = RevisionHolds()
    private let member: MemberState
    private let admission: AdmissionControl
    private let jobs: WorkerJobs

    init(_ member: MemberState, _ admission: AdmissionControl, _ jobs: WorkerJobs) {
        (self.member, self.admission, self.jobs) = (member, admission, jobs)
    }

    /// The memory for what a client has not read, and one more piece. It is at most a quarter of the whole memory for reads, because
    /// the client may need other large reads before it reads the rest.
    private func reservation(pieceBytes: Int) -> Int {
        min(Limits.streamUnreadBytes + pieceBytes, member.settings.services.readMemoryBudget / 4)
    }

    // MARK: Beginnings

    /// - Parameter head: the header in `range.body`.
    func send(_ range: RangeResult, _ rest: ResponseRest, head: Bytes, to writer: any ResponseWriter) {
        writer.send(
            MessagePart(bytes: range.body, offset: 0, messageBytes: range.messageBytes, outline: Bytes(head.array + rest.tail.array)))
        let source: PieceSource = .message(head: Bytes(), rest, offset: range.body.count, pieceBytes: pieceBytes)
        let bytes: Int = max(range.body.count, reservation(pieceBytes: pieceBytes))
        goOn(with: Transfer(.range, source, writer, holds.hold(rest.revision, for: writer), reservedBytes: bytes))
    }

    /// As in etcd, a compaction ends such a stream.
    func send(_ stream: RangeStream) {
        let bytes: Int = reservation(pieceBytes: member.settings.services.requestBytesMax)
        let source: PieceSource = .rangeStream(stream.streamer, member.responseHead)
        goOn(with: Transfer(.rangeStream(stream.stamp), source, stream.writer, nil, reservedBytes: bytes))
    }

    /// - Parameters:
    ///   - head: the header and the watcher's ID.
    ///   - fragmentBytes: nil unless the watcher has asked for fragments.
    func send(events: ResponseRest, head: Bytes, fragmentBytes: Int?, to writer: any ResponseWriter) {
        var source: PieceSource = .message(head: head, events, offset: 0, pieceBytes: pieceBytes)
        if let fragmentBytes, head.count + events.bytes >= fragmentBytes {
            source = .fragments(head: head, events, fragmentBytes: fragmentBytes)
        } else if head.count + events.bytes > ReadCost.messageBytesMax {
            return writer.finish(EtcdError(MVCCError.costExceeded))
        }
        goOn(with: Transfer(.events, source, writer, holds.hold(events.revision, for: writer), reservedBytes: 0))
    }

    // MARK: Pieces

    /// Has a job read the next piece, or waits until the client has read most of the earlier ones.
    func goOn(with transfer: Transfer) {
        let writer: any ResponseWriter = transfer.writer
        guard writer.isOpen else { return }
        if writer.queuedBytes > Limits.streamUnreadBytes { return admission.park(writer, until: .writable, then: .piece(transfer)) }
        // The first piece may be much larger than the others.
        if case .range = transfer.kind { transfer.reserve(reservation(pieceBytes: pieceBytes)) }
        guard writer.hasEventMemory, admission.streamPieces.enter() else {
            return admission.park(writer, until: .streamPiece, then: .piece(transfer))
        }
        jobs.run(.piece(member.view, transfer.source), for: writer.caller, then: .piece(transfer))
    }

    /// - Returns: whether this was the last piece of events, so that their stream can go on.
    func send(_ outcome: Result<(piece: Piece, rest: PieceSource?), MVCCError>, of transfer: Transfer) -> Bool {
        defer { admission.leave(\.streamPieces) }
        var failure: EtcdError?
        switch outcome {
        case .failure(let error): failure = EtcdError(error)
        case .success(let (piece, rest)):
            transfer.writer.send(piece)
            if let rest {
                transfer.source = rest
                goOn(with: transfer)
                return false
            }
            switch transfer.kind {
            case .range: break
            case .rangeStream(let stamp): if member.isOutdated(stamp) { failure = .authOldRevision }
            case .events: return true
            }
        }
        transfer.reserve(0)
        transfer.writer.finish(failure)
        return false
    }

    // MARK: Responses that cannot be completed

    func expire(now: Instant) {
        guard !holds.isEmpty else { return }
        // No slow client may keep the member from applying.
        let patience: Duration = member.replica.awaitsCompaction ? .zero : .seconds(Limits.compactionPatienceSeconds)
        for writer in holds.expire(compactRevision: member.view.compactRevision, patience: patience, now: now) where writer.isOpen {
            admission.meter.refuse(writer.caller, for: .streamPieces)
            writer.finish(.responseCutOff)
        }
    }

    /// The new store may lack the rows, or have others.
    func storeReplaced() {
        for writer in holds.lose(where: { _ in true }) { writer.finish(.responseCutOff) }
    }
}

extension EtcdError {
    /// Clients see it only between two messages. Within one, their connection is closed.
    fileprivate static let responseCutOff: EtcdError = EtcdError(
        code: .unavailable, message: "etcdserver: the rest of the response is no longer in this member's store; try again")
}
