// The lines in which two values differ.

import EtcdBase

enum LineChanges {
    private static let contextLines: Int = 2
    /// The search for the fewest changes needs the square of this in memory. Then it keeps its best path, and goes on from there.
    private static let searchedChangesMax: Int = 2500

    /// Each line begins with `-`, `+` or a blank. "…" stands for unchanged lines that are left out.
    static func between(_ old: [String], _ new: [String], changesMax: Int = searchedChangesMax) -> [String] {
        var all: [String] = []
        var (left, right) = (0, 0)
        // As strings, different bytes can be equal.
        for (first, second) in common(old.map { Bytes($0) }, new.map { Bytes($0) }, changesMax) + [(old.count, new.count)] {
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
    private static func common(_ old: [Bytes], _ new: [Bytes], _ changesMax: Int) -> [(Int, Int)] {
        let shared = Set(old).intersection(new)
        let left = old.indices.filter { shared.contains(old[$0]) }
        let right = new.indices.filter { shared.contains(new[$0]) }
        let (first, second) = (left.map { old[$0] }, right.map { new[$0] })
        var pairs: [(Int, Int)] = []
        var start = (old: 0, new: 0)
        while start.old < first.count, start.new < second.count {
            var search = EditSearch(first[start.old...], second[start.new...])
            let path = search.path(changesMax: changesMax)
            pairs += path.common.map { (left[$0.0], right[$0.1]) }
            start = path.end
        }
        return pairs
    }
}

/// Myers' search for the fewest removals and insertions. That of the standard library cannot be limited.
///
/// A path has used some lines of both values. Its diagonal is the difference of these two numbers.
private struct EditSearch {
    private let old: ArraySlice<Bytes>
    private let new: ArraySlice<Bytes>
    /// By the number of changes, and the number of removals among them: the most old lines that a path uses; -1 if there is no path.
    private var reach: [[Int]] = []

    init(_ old: ArraySlice<Bytes>, _ new: ArraySlice<Bytes>) {
        self.old = old
        self.new = new
    }

    /// The path to the end of both values, or the longest one with so many changes.
    /// - Returns: the positions of its equal lines, and those after it.
    mutating func path(changesMax: Int) -> (common: [(Int, Int)], end: (old: Int, new: Int)) {
        var best = (changes: 0, removals: 0, lines: -1)
        while reach.count <= changesMax, best.lines < old.count + new.count {
            let changes = reach.count
            var row = [Int](repeating: -1, count: changes + 1)
            for removals in 0...changes {
                guard var used = lastChange(changes, removals)?.used else { continue }
                let diagonal = 2 * removals - changes
                while used < old.count, used - diagonal < new.count, old[old.startIndex + used] == new[new.startIndex + used - diagonal] {
                    used += 1
                }
                row[removals] = used
                if 2 * used - diagonal > best.lines { best = (changes, removals, 2 * used - diagonal) }
            }
            reach.append(row)
        }
        let used = reach[best.changes][best.removals]
        return (equalLines(best.changes, best.removals), (old.startIndex + used, new.startIndex + best.lines - used))
    }

    /// The better of the two ways to end a path with a change, and the old lines that are used then.
    private func lastChange(_ changes: Int, _ removals: Int) -> (used: Int, isRemoval: Bool)? {
        if changes == 0 { return (0, false) }
        let beforeRemoval = removals > 0 ? reach[changes - 1][removals - 1] : -1
        let beforeInsertion = removals < changes ? reach[changes - 1][removals] : -1
        let canRemove = beforeRemoval >= 0 && beforeRemoval < old.count
        let canInsert = beforeInsertion >= 0 && beforeInsertion - (2 * removals - changes) <= new.count
        if canRemove, !canInsert || beforeRemoval >= beforeInsertion { return (beforeRemoval + 1, true) }
        return canInsert ? (beforeInsertion, false) : nil
    }

    private func equalLines(_ changes: Int, _ removals: Int) -> [(Int, Int)] {
        var (changes, removals) = (changes, removals)
        var pairs: [(Int, Int)] = []
        while changes >= 0, let change = lastChange(changes, removals) {
            let diagonal = 2 * removals - changes
            pairs += (change.used..<reach[changes][removals]).reversed().map { (old.startIndex + $0, new.startIndex + $0 - diagonal) }
            changes -= 1
            if change.isRemoval { removals -= 1 }
        }
        return pairs.reversed()
    }
}
