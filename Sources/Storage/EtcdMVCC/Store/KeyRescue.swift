// Finds the newest row of each key in a damaged database.
//
// A file has no list of its free pages. So behind a damaged branch, pages in use and free ones look alike, and free ones hold rows that a
// compaction has removed: values of deleted keys without their tombstones. A row above the compaction revision cannot be one of those.

package import EtcdBBolt
package import EtcdBackend
package import EtcdBase

/// The checksums of the rows, from a key index file.
package typealias StoredChecksums = [RevisionKey: UInt32]

package struct KeyRescue: Sendable {
    package struct Row: Sendable {
        package let key: Bytes
        package let rowKey: RevisionKey
        /// Where the file has the encoded pair.
        package let place: Range<UInt64>
        /// Whether the key may have been deleted or overwritten before the last compaction.
        package let isUncertain: Bool
        package let isChecked: Bool
    }

    /// Calculations with higher ones could overflow.
    private static let revisions: ClosedRange<Int64> = 0...(1 << 62)

    /// The newest rows of the keys that exist, in the order of their revisions.
    package private(set) var rows: [Row] = []
    /// The highest revision that the file is known to have reached; 0 if it has neither rows nor a compaction.
    package private(set) var revision: Int64 = 0
    /// From the first to the last revision whose rows may be lost. The end is `Int64.max` if the newest rows may be among them.
    package private(set) var lostRevisions: ClosedRange<Int64>?
    private var newest: [Bytes: Row] = [:]
    /// The rows that match their checksums, minus those that do not.
    private var agreement: Int = 0
    /// Whether the tree has a row without a valid revision.
    private var hasUnplacedRow: Bool = false

    /// - Parameter range: other keys are left out.
    package init(_ file: PageSalvage, keys range: KeyRange, checksums: StoredChecksums = [:]) {
        var salvage = file
        let compaction = Self.compactRevision(&salvage)
        var gaps = salvage.walk(bucket: Bucket.key.name) { element in
            if !add(element, isUncertain: false, range, checksums), let row = RevisionKey(element.key) { lose(row.revision.main) }
        }
        if hasUnplacedRow { gaps = [PageSalvage.Span()] }
        if !salvage.hasBothMetaPages, gaps.last.map({ $0.end != nil }) ?? true {
            gaps.append(PageSalvage.Span(first: RevisionKey(Revision(main: revision + 1)).bytes))
        }
        for gap in gaps {
            lose(gap.first.flatMap(RevisionKey.init)?.revision.main ?? 1)
            lose(gap.end.flatMap(RevisionKey.init)?.revision.main ?? .max)
        }
        if !gaps.isEmpty {
            salvage.forEachUnreached { element in
                guard let row = RevisionKey(element.key), gaps.contain(element.key) else { return }
                _ = add(element, isUncertain: row.revision.main <= compaction ?? .max, range, checksums)
            }
        }
        revision = max(revision, compaction ?? 0)
        rows = exchange(&newest, with: [:]).values.filter { !$0.rowKey.isTombstone }.sorted { $0.rowKey < $1.rowKey }
        // The checksums are then those of another database.
        if agreement < 0 { self = KeyRescue(file, keys: range) }
    }

    private mutating func lose(_ main: Int64) {
        let main = max(1, main)
        lostRevisions = min(lostRevisions?.lowerBound ?? main, main)...max(lostRevisions?.upperBound ?? main, main)
    }

    /// - Returns: -1 if there was no compaction; nil if that is unknown.
    private static func compactRevision(_ salvage: inout PageSalvage) -> Int64? {
        var revision: Int64? = -1
        let gaps = salvage.walk(bucket: Bucket.meta.name) { element in
            guard element.key == MetaKey.scheduledCompactRevision || element.key == MetaKey.finishedCompactRevision else { return }
            let main = RevisionKey(element.value)?.revision.main
            revision = revision.flatMap { known in main.flatMap { revisions.contains($0) ? max(known, $0) : nil } }
        }
        return gaps.isEmpty && salvage.hasBothMetaPages ? revision : nil
    }

    /// - Returns: false if the row is damaged.
    private mutating func add(_ element: PageSalvage.Element, isUncertain: Bool, _ range: KeyRange, _ checksums: StoredChecksums) -> Bool {
        guard let rowKey = RevisionKey(element.key), Self.revisions.contains(rowKey.revision.main) else {
            hasUnplacedRow = true
            return false
        }
        let (mark, key): (RevisionMark, Bytes?) = element.value.withUnsafeBytes { value in
            let mark = RevisionMark(rowKey, row: value)
            return (mark, IndexRow(mark, value: value).map { Bytes(copying: $0.key) })
        }
        guard let key, mark.rowKey == rowKey else { return false }
        if let checksum = checksums[rowKey] {
            agreement += checksum == mark.checksum ? 1 : -1
            if checksum != mark.checksum { return false }
        }
        revision = max(revision, mark.main)
        // The row of `--bump-revision` has no key.
        guard !key.isEmpty, range.contains(key), newest[key].map({ $0.rowKey.revision < rowKey.revision }) ?? true else { return true }
        newest[key] = Row(
            key: key, rowKey: rowKey, place: element.offset..<element.offset + UInt64(element.value.count), isUncertain: isUncertain,
            isChecked: checksums[rowKey] != nil)
        return true
    }
}

extension [PageSalvage.Span] {
    /// The spans must ascend.
    fileprivate func contain(_ key: Bytes) -> Bool {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if let end = self[middle].end, end <= key { low = middle + 1 } else { high = middle }
        }
        return low < count && self[low].contains(key)
    }
}
