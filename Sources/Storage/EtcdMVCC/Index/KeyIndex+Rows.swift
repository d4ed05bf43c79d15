// What the key index knows about the rows of the file, which are in the order of revisions.

import EtcdBackend
import EtcdBase

extension KeyIndex {
    /// Completes an index that was loaded.
    /// - Parameter unconfirmed: the revisions whose checksums were made from the file.
    mutating func finishLoading(unconfirmed: [ClosedRange<Int64>]) -> UnconfirmedRows {
        var rows = UnconfirmedRows(unconfirmed)
        var ends: [Int64: RevisionMark] = [:]
        forEachHistory { history in
            history.forEachMark { mark in
                rows.add(1, at: mark.main)
                if mark.revision.sub > 0, mark.revision.sub > ends[mark.main]?.revision.sub ?? 0 { ends[mark.main] = mark }
            }
        }
        revisionEnds = RevisionList(ends.values.sorted { $0.main < $1.main })
        return rows
    }

    /// The number of `revisionEnds` before this main revision.
    func endCount(before main: Int64) -> Int {
        var (low, high) = (0, revisionEnds.count)
        while low < high {
            let middle = (low + high) >> 1
            if revisionEnds[middle].main < main { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The revision of the next row, unless that was compacted or revisions were skipped.
    func revision(after revision: Revision) -> Revision {
        let position = endCount(before: revision.main)
        guard position < revisionEnds.count, revisionEnds[position].main == revision.main, revisionEnds[position].revision > revision
        else { return Revision(main: revision.main &+ 1) }
        return Revision(main: revision.main, sub: revision.sub + 1)
    }

    /// The changes for which `isIncluded` holds, in the order of the file.
    func sortedMarks(where isIncluded: (RevisionMark, KeyHistory) -> Bool) -> [RevisionMark] {
        var marks: [RevisionMark] = []
        forEachHistory { history in history.forEachMark { if isIncluded($0, history) { marks.append($0) } } }
        marks.sort { $0.revision < $1.revision }
        return marks
    }
}
