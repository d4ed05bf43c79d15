// Adds up the sizes of keys for du, and formats them.

import EtcdBase
import EtcdMVCC

struct SizeReport {
    /// A prefix with its number of keys, or a key with its version.
    private struct Row {
        let name: Bytes
        var count: Int = 0
        var current: Int = 0
        var old: Int = 0
        var oldRevisions: Int = 0

        var bytes: Int { current + old }

        mutating func add(_ size: KeySize, count: Int) {
            self.count += count
            current += size.currentBytes
            old += size.oldBytes
            oldRevisions += size.oldRevisions
        }

        static func isLarger(_ left: Row, _ right: Row) -> Bool {
            left.bytes != right.bytes ? left.bytes > right.bytes : left.name < right.name
        }
    }

    private static let keysShown: Int = 5
    private static let barWidth: Int = 20
    private static let advice: String =
        ". A snapshot has them: "
        + "save one with \"etcdctl snapshot save\", and name it with --from."

    let selection: KeySelection
    let revision: Int64
    /// Why old revisions are not counted.
    var obstacle: String?
    /// Nil if it is not known.
    var file: FileSpace?
    var knowsHistory: Bool { obstacle == nil }
    private var note: String? { obstacle.map { Bytes($0).printable + Self.advice } }
    private let depth: Int
    private var total: Row = Row(name: "")
    private var prefixes: [Bytes: Row] = [:]
    private var largest: [Row] = []
    private var mostRewritten: [Row] = []

    init(_ selection: KeySelection, depth: Int, revision: Int64) {
        self.selection = selection
        self.depth = depth
        self.revision = revision
    }

    mutating func add(_ size: KeySize) {
        let start = selection.prefixLength(of: size.key)
        let prefix = size.key.prefix(start + (depth == 0 ? 0 : size.key.dropFirst(start).keyPrefix(depth: depth).count))
        let keys = size.currentBytes > 0 ? 1 : 0
        total.add(size, count: keys)
        prefixes[prefix, default: Row(name: prefix)].add(size, count: keys)
        var row = Row(name: size.key)
        // The version counts across compactions, but not across deletions.
        row.add(size, count: max(Int(size.version), size.oldRevisions + keys))
        Self.rank(row, in: &largest, by: Row.isLarger)
        if row.count > 1 { Self.rank(row, in: &mostRewritten) { $0.count != $1.count ? $0.count > $1.count : Row.isLarger($0, $1) } }
    }

    private static func rank(_ row: Row, in best: inout [Row], by isBefore: (Row, Row) -> Bool) {
        best.insert(row, at: best.firstIndex { isBefore(row, $0) } ?? best.count)
        if best.count > keysShown { best.removeLast() }
    }

    /// - Parameter limit: 0 for all.
    private func largestPrefixes(_ limit: Int) -> [Row] {
        Array(prefixes.values.sorted(by: Row.isLarger).prefix(limit == 0 ? .max : limit))
    }

    func json(limit: Int) -> String {
        func object(_ row: Row, name: String?, count: String) -> JSONValue {
            .object(
                name.map { [row.name.member($0)] } ?? [],
                [
                    count: JSONValue(row.count), "bytes": JSONValue(row.current),
                    "history_bytes": knowsHistory ? JSONValue(row.old) : .null,
                    "old_revisions": knowsHistory ? JSONValue(row.oldRevisions) : .null,
                ])
        }
        let fields: KeyValuePairs<String, JSONValue?> = [
            "revision": .signed(revision), "total": object(total, name: nil, count: "keys"),
            "prefixes": .array(largestPrefixes(limit).map { object($0, name: "prefix", count: "keys") }),
            "largest": .array(largest.map { object($0, name: "key", count: "writes") }),
            "most_rewritten": .array(mostRewritten.map { object($0, name: "key", count: "writes") }),
            "note": note.map(JSONValue.string), "file": file?.json,
        ]
        return JSONValue.object([], fields).line + "\n"
    }

    func text(limit: Int, _ output: DataOutput) -> String {
        func table(_ rows: [Row], count: String, name: String) -> String {
            if rows.isEmpty { return "" }
            let header = ["CURRENT", "HISTORY", count, "SHARE", name]
            let cells = rows.map { row in
                [
                    humanSize(Int64(row.current)), knowsHistory ? humanSize(Int64(row.old)) : "-", "\(row.count)", bar(row),
                    row.name.isEmpty ? "(none)" : output.name(row.name),
                ]
            }
            if output.printer.format == .table { return "\n" + DataOutput.table(header, cells) }
            return "\n" + UsageTable(header: header, rows: cells).lines().joined(separator: "\n") + "\n"
        }
        var text = "Revision \(revision): \(humanSize(Int64(total.current))) in \(total.count) keys (█)"
        text += note.map { ".\n\($0)\n" } ?? ", and \(humanSize(Int64(total.old))) in \(total.oldRevisions) old revisions (░).\n"
        text += file?.text ?? ""
        let shown = largestPrefixes(limit)
        text += table(shown, count: "KEYS", name: "PREFIX")
        if shown.count < prefixes.count { text += "--limit=0 shows the other \(prefixes.count - shown.count) prefixes.\n" }
        return text + table(largest, count: "WRITES", name: "LARGEST KEYS")
            + table(mostRewritten, count: "WRITES", name: "MOST REWRITTEN KEYS")
    }

    private func bar(_ row: Row) -> String {
        func width(_ bytes: Int) -> Int { (bytes * Self.barWidth + total.bytes / 2) / max(1, total.bytes) }
        return (0..<Self.barWidth).map { $0 < width(row.current) ? "█" : $0 < width(row.bytes) ? "░" : " " }.joined()
    }
}
