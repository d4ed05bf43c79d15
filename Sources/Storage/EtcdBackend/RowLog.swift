// Rows of bucket `key`, ordered by revision and divided into short pieces. Only the newest piece ever changes. So if a
// view of the rows is in use, the next change copies one piece and not all waiting rows.

import EtcdBase

package struct RowLog: Sendable {
    /// The number of rows in a piece. It is so small that copying a piece costs little compared to the change that
    /// causes it, and so large that there are few pieces.
    static let pieceRows = 256

    /// The full pieces, with `pieceRows` rows each, in the order of revisions.
    private var pieces: [[RevisionRow]] = []
    private var newest: [RevisionRow] = []

    init() {}

    package var count: Int { pieces.count * Self.pieceRows + newest.count }
    package var isEmpty: Bool { newest.isEmpty && pieces.isEmpty }

    /// Adds a row. Rows must be added in the order of their revisions.
    mutating func append(_ row: RevisionRow) {
        if newest.count == Self.pieceRows {
            pieces.append(newest)
            newest = []
            newest.reserveCapacity(Self.pieceRows)
        }
        newest.append(row)
    }

    var firstRevision: Revision? { (pieces.first ?? newest).first?.key.revision }
    var lastRevision: Revision? { (newest.last ?? pieces.last?.last)?.key.revision }

    /// The value of the row at `revision`.
    func value(at revision: Revision) -> Bytes? {
        if let first = newest.first, first.key.revision <= revision { return newest.value(at: revision) }
        var (low, high) = (0, pieces.count)
        while low < high {
            let middle = (low + high) >> 1
            guard let last = pieces[middle].last else { return nil }
            if last.key.revision < revision { low = middle + 1 } else { high = middle }
        }
        return low < pieces.count ? pieces[low].value(at: revision) : nil
    }

    /// Calls `body` with each row in order, until `body` returns false. Returns false if `body` did.
    package func forEach<E: Error>(_ body: (RevisionRow) throws(E) -> Bool) throws(E) -> Bool {
        for piece in pieces {
            for row in piece where !(try body(row)) { return false }
        }
        for row in newest where !(try body(row)) { return false }
        return true
    }
}
