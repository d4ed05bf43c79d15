// Rows whose checksums were made from the file, because none was known. Such a checksum shows later damage, but the row may have been
// wrong before. Only a comparison with other members can tell.
//
// No row has revision 1, so it stands for the users and roles. That way they are saved with the key index, and all rows include them.

struct UnconfirmedRows: Sendable {
    /// Each time under Go etcd adds a run. Further ones are joined with the confirmed revisions between them.
    private static let runsMax = 16

    /// Runs of main revisions in ascending order, and the number of their rows.
    private var runs: [(revisions: ClosedRange<Int64>, rows: Int)]

    /// Begins without rows.
    init(_ revisions: [ClosedRange<Int64>] = []) {
        runs = revisions.map { ($0, 0) }
        while runs.count > Self.runsMax {
            let first = runs.removeFirst().revisions
            runs[0].revisions = first.lowerBound...runs[0].revisions.upperBound
        }
    }

    var revisions: [ClosedRange<Int64>] { runs.map(\.revisions) }
    var last: Int64? { runs.last.flatMap { $0.revisions.upperBound > 1 ? $0.revisions.upperBound : nil } }
    var count: Int { runs.reduce(0) { $0 + $1.rows } }

    /// Counts rows, or with a negative number their removal, if their revision is unconfirmed.
    mutating func add(_ rows: Int, at main: Int64) {
        if let position = runs.firstIndex(where: { $0.revisions.contains(main) }) { runs[position].rows += rows }
    }

    var hasUsers: Bool {
        get { runs.first?.revisions.contains(1) == true }
        set {
            guard newValue != hasUsers else { return }
            if newValue { return runs.insert((1...1, 0), at: 0) }
            let (revisions, rows) = runs.removeFirst()
            if revisions.upperBound > 1 { runs.insert((2...revisions.upperBound, rows), at: 0) }
        }
    }

    mutating func confirm(through revision: Int64) {
        let hadUsers = hasUsers
        runs.removeAll { $0.revisions.upperBound <= revision }
        hasUsers = hadUsers
    }
}

extension Store {
    /// The number of rows whose checksums were made from the file, and were not confirmed since.
    package var unconfirmedRowCount: Int { unconfirmed.count }
    /// The main revisions of these rows. They stay when the rows are compacted, because wrong rows can have decided later changes.
    package var unconfirmedRevisions: [ClosedRange<Int64>] { unconfirmed.revisions }
    /// The revision that a hash must cover to confirm all rows; nil if all are confirmed.
    package var unconfirmedRevision: Int64? { unconfirmed.last }

    /// Records that a hash up to this revision has agreed with a majority. A run of revisions is only confirmed as a whole.
    /// - Returns: whether this has confirmed anything.
    @discardableResult
    package mutating func confirmRows(through revision: Int64) -> Bool {
        let before = unconfirmedRevisions
        unconfirmed.confirm(through: revision)
        return unconfirmedRevisions != before
    }

    /// Whether authentication, users and roles were taken from the file without a valid checksum, and were not confirmed since.
    package var hasUnconfirmedUsers: Bool { unconfirmed.hasUsers }

    package mutating func doubtUsers() { unconfirmed.hasUsers = true }

    /// - Returns: whether they were unconfirmed.
    package mutating func confirmUsers() -> Bool {
        defer { unconfirmed.hasUsers = false }
        return unconfirmed.hasUsers
    }
}
