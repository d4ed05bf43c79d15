// The lines in which two values differ.

import EtcdBase

enum LineChanges {
    private static let contextLines: Int = 2
    /// The search for the fewest changes needs the square of this in memory. Beyond it, all lines in question count as changed.
    private static let searchedLinesMax: Int = 2500

    /// Each line begins with `-`, `+` or a blank. "…" stands for unchanged lines that are left out.
    static func between(_ old: [String], _ new: [String]) -> [String] {
        var all: [String] = []
        var (left, right) = (0, 0)
        // As strings, different bytes can be equal.
        for (first, second) in common(old.map { Bytes($0) }, new.map { Bytes($0) }) + [(old.count, new.count)] {
            all += old[left..<first].map { "- " + $0 }
            all += new[right..<second].map { "+ " + $0 }
            if first < old.count { all.append("  " + old[first]) }
            (left, right) = (first + 1, second + 1)
        }
        var shown: [String] = []
        for index in all.indices {
            let near = all[max(0, index - contextLines)..<min(all.count, index + contextLines + 1)]
            if near.contains(where: { $0.utf8.first != UInt8(ascii: " ") }) {
                shown.append(all[index])
            } else if shown.last != "…" {
                shown.append("…")
            }
        }
        return shown == ["…"] ? [] : shown
    }

    /// The positions of the lines that stay, in both values.
    private static func common(_ old: [Bytes], _ new: [Bytes]) -> [(Int, Int)] {
        let shared = Set(old).intersection(new)
        let left = old.indices.filter { shared.contains(old[$0]) }
        let right = new.indices.filter { shared.contains(new[$0]) }
        let head = zip(left, right).prefix { old[$0] == new[$1] }
        let tail = zip(left.dropFirst(head.count).reversed(), right.dropFirst(head.count).reversed()).prefix { old[$0] == new[$1] }
        var first = Array(left.dropFirst(head.count).dropLast(tail.count))
        var second = Array(right.dropFirst(head.count).dropLast(tail.count))
        guard first.count + second.count <= searchedLinesMax else { return head + tail.reversed() }
        let changes = second.map { new[$0] }.difference(from: first.map { old[$0] })
        for case .remove(let offset, _, _) in changes.removals.reversed() { first.remove(at: offset) }
        for case .insert(let offset, _, _) in changes.insertions.reversed() { second.remove(at: offset) }
        return head + Array(zip(first, second)) + tail.reversed()
    }
}
