// The revisions that responses still need. A compaction takes effect for new calls at once, but removes nothing that these need.

import EtcdAdmission
import EtcdBase

/// Confined to the member's thread.
final class RevisionHolds {
    /// Holds its revision as long as it exists, unless it is lost.
    final class Hold {
        fileprivate let revision: Int64
        /// The call that has got a part of its response; nil while a job measures one.
        fileprivate let writer: (any ResponseWriter)?
        /// When a compaction has passed the revision.
        fileprivate var passedAt: Instant?
        fileprivate let number: Int
        private let owner: RevisionHolds

        fileprivate init(_ revision: Int64, _ writer: (any ResponseWriter)?, _ owner: RevisionHolds) {
            (self.revision, self.writer, self.owner, number) = (revision, writer, owner, owner.lastNumber)
        }

        deinit { owner.holds[number] = nil }

        var isLost: Bool { owner.holds[number] == nil }
    }

    /// A hold removes its entry when it ends.
    private struct Entry { unowned let hold: Hold }

    private var holds: [Int: Entry] = [:]
    private var lastNumber: Int = 0

    var isEmpty: Bool { holds.isEmpty }
    var oldest: Int64? { holds.values.lazy.map(\.hold.revision).min() }

    /// - Parameter revision: must not be compacted, unless another hold has kept it.
    func hold(_ revision: Int64, for writer: (any ResponseWriter)? = nil) -> Hold {
        lastNumber += 1
        let hold: Hold = Hold(revision, writer, self)
        holds[lastNumber] = Entry(hold: hold)
        return hold
    }

    /// Loses the holds of clients that have made a compaction wait for `patience`.
    /// - Returns: their calls.
    func expire(compactRevision: Int64, patience: Duration, now: Instant) -> [any ResponseWriter] {
        lose { hold in
            guard hold.writer != nil, hold.revision < compactRevision else { return false }
            let passedAt: Instant = hold.passedAt ?? now
            hold.passedAt = passedAt
            return now - passedAt >= patience
        }
    }

    /// - Returns: the calls of the lost holds.
    func lose(where isLost: (Hold) -> Bool) -> [any ResponseWriter] {
        let lost: [Hold] = holds.values.map(\.hold).filter(isLost).sorted { $0.number < $1.number }
        for hold in lost { holds[hold.number] = nil }
        return lost.compactMap(\.writer)
    }
}
