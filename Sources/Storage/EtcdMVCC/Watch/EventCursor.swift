// Reads one watcher's events of a large revision. It holds no view, so it can go on in a later one.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdWireFormat

struct EventCursor: Sendable {
    private let request: HistoryRequest
    /// The rows of the next event and of the last one.
    private var next: Revision
    private let last: Revision
    private let hasPrevious: Bool

    /// - Parameter view: the one in which the events were measured.
    init(_ request: HistoryRequest, rows: ClosedRange<Revision>, _ view: StoreView) {
        (self.request, next, last) = (request, rows.lowerBound, rows.upperBound)
        hasPrevious = request.wantsPrevious && view.hasPairs(before: last.main)
    }

    var oldestRevision: Int64 { hasPrevious ? last.main - 1 : last.main }

    /// Appends one event, and further ones as long as all have less than `bytesMax`.
    mutating func read(_ view: StoreView, into writer: inout WireWriter, bytesMax: Int) throws(MVCCError) {
        let start: Int = writer.count
        var failure: MVCCError?
        try view.reading { () throws(BBoltError) in
            try view.rows.forEachRow(from: RevisionKey(next)) { key, _, row in
                guard key.revision <= last else { return false }
                do throws(MVCCError) {
                    let room: Int = writer.count == start ? .max : bytesMax - (writer.count - start)
                    guard room > 0, try append(key, row, view, to: &writer, below: room) else { return false }
                } catch {
                    failure = error
                    return false
                }
                next = Revision(main: key.revision.main, sub: key.revision.sub + 1)
                return true
            }
        }
        if let failure { throw failure }
    }

    /// Skips a row that is no event. If damage only makes it look so, the response lacks bytes at its end.
    /// - Returns: false if the event does not fit.
    private func append(
        _ key: RevisionKey, _ row: UnsafeRawBufferPointer, _ view: StoreView, to writer: inout WireWriter, below room: Int
    ) throws(MVCCError) -> Bool {
        guard request.wants(isDelete: key.isTombstone), let pair = StoredPair(row) else { return true }
        let name: Bytes = Bytes(copying: pair.key)
        guard request.range.contains(name), let history = view.index.history(of: name), let mark = history.mark(of: key) else {
            return true
        }
        guard mark.matches(row) else { throw view.damageLog.record(.corruptRow(key.revision)) }
        var previous: Bytes?
        if hasPrevious, pair.version != 1, let before = history.mark(at: last.main - 1) { previous = try view.row(before) }
        guard eventBytes(rowBytes: row.count, isDelete: key.isTombstone, modRevision: last.main, previous: previous) < room else {
            return false
        }
        appendEvent(row: row, isDelete: key.isTombstone, modRevision: last.main, previous: previous, to: &writer)
        return true
    }
}
