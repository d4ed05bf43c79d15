// Tables framed with lines, as etcd's tools print them since 3.6.

package enum TextTable {
    /// The table as text, with centred titles in capitals.
    /// - Parameters:
    ///   - rows: each with as many cells as `header`.
    ///   - widthMax: a longer cell exceeds its column.
    package static func drawing(_ header: [String], _ rows: [[String]], alignsLeft: Bool = false, widthMax: Int = .max) -> String {
        let titles = header.map {
            $0.uppercased().split(separator: "_", omittingEmptySubsequences: false).joined(separator: " ")
        }
        let widths = titles.indices.map { column in
            max(titles[column].count, min(widthMax, rows.map { $0[column].count }.max() ?? 0))
        }
        func line(_ left: String, _ middle: String, _ right: String) -> String {
            left + widths.map { String(repeating: "─", count: $0 + 2) }.joined(separator: middle) + right + "\n"
        }
        func blanks(_ count: Int) -> String { String(repeating: " ", count: max(0, count)) }
        let head = zip(titles, widths).map { title, width -> String in
            let free = width - title.count
            return " \(blanks(free / 2))\(title)\(blanks(free - free / 2)) "
        }
        var text = line("┌", "┬", "┐") + "│" + head.joined(separator: "│") + "│\n"
        if !rows.isEmpty { text += line("├", "┼", "┤") }
        for row in rows {
            let cells = zip(row, widths).map { cell, width in
                alignsLeft ? " \(cell)\(blanks(width - cell.count)) " : " \(blanks(width - cell.count))\(cell) "
            }
            text += "│\(cells.joined(separator: "│"))│\n"
        }
        return text + line("└", "┴", "┘")
    }
}
