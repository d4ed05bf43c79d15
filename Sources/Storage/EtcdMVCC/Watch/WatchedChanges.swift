// Finds the next changes of watched ranges in the key index, so that the rows between them need not be read.

import EtcdBase

struct WatchedChanges {
    /// The watchers of one range that continue at the same revision.
    struct Group {
        let watchers: [HistoryScan.Watcher]
        /// The group's changes are complete before this revision.
        var end: Int64
    }

    private struct Place: Hashable {
        let range: KeyRange
        let from: Int64
    }

    /// Of all groups together. Each needs 24 bytes.
    private static let changesMax: Int = 1 << 17

    private(set) var groups: [Group] = []
    /// In the order of the file. A change appears once for each group that needs it.
    private(set) var changes: [(mark: RevisionMark, group: Int)] = []

    /// - Parameters:
    ///   - revisions: those that the scan has yet to cover.
    ///   - keysLeft: how many keys of the index may be visited. Is reduced by those that were.
    /// - Returns: nil if the ranges have more keys, or if single revisions have too many changes to list them.
    init?(_ watchers: [HistoryScan.Watcher], in revisions: Range<Int64>, _ index: KeyIndex, keysLeft: inout Int) {
        let places = Dictionary(grouping: watchers) { Place(range: $0.range, from: max($0.request.from, revisions.lowerBound)) }
        var keys: Int = 0
        for place in places.keys {
            // Deleted keys have no count, so that the walk may fail, too.
            keys += index.liveCount(in: place.range)
            if keys > keysLeft { return nil }
        }
        let most: Int = min(HistoryScan.revisionsMax, Self.changesMax / max(1, places.count))
        // The order decides how far a failing walk gets, and a simulation must repeat.
        for (place, watchers) in places.sorted(by: { $0.value[0].position < $1.value[0].position }) {
            var earliest = EarliestMarks(most: most, end: revisions.upperBound)
            let room: Int = 2 * Self.changesMax - changes.count
            index.forEach(place.range) { _, history in
                history.forEachMark(from: place.from) { earliest.offer($0) }
                keysLeft -= 1
                return keysLeft >= 0 && earliest.marks.count <= room
            }
            if keysLeft < 0 || earliest.marks.count > room { return nil }
            earliest.cut()
            changes += earliest.marks.lazy.map { [number = groups.count] in ($0, number) }
            groups.append(Group(watchers: watchers, end: earliest.end))
        }
        if groups.count > 1 { changes.sort { $0.mark.revision < $1.mark.revision } }
    }
}

/// Keeps the `most` earliest of the changes that it is offered, in whole revisions and at least one.
private struct EarliestMarks {
    private let most: Int
    /// No change from this revision on is kept.
    private(set) var end: Int64
    private(set) var marks: [RevisionMark] = []
    private var nextCut: Int

    init(most: Int, end: Int64) {
        self.most = most
        self.end = end
        nextCut = 2 * most
    }

    /// - Returns: whether later changes are of interest.
    mutating func offer(_ mark: RevisionMark) -> Bool {
        guard mark.main < end else { return false }
        marks.append(mark)
        if marks.count >= nextCut { cut() }
        return true
    }

    /// Also sorts the changes.
    mutating func cut() {
        marks.sort { $0.revision < $1.revision }
        guard marks.count > most else { return }
        end = max(marks[most].main, marks[0].main + 1)
        while let last = marks.last, last.main >= end { marks.removeLast() }
        nextCut = 2 * max(most, marks.count)
    }
}
