// Divides a compaction into ranges of revisions with about equally many dropped rows.
//
// The rows of a range are in memory together, so that they can leave the file in its order. The index has them in the order of keys,
// and one revision may have a million of them. So the ends of the ranges come from a sample of the rows.

import EtcdBase

/// What one pass over the index drops.
struct CompactionScope {
    /// The revision of the compaction.
    let main: Int64
    /// Changes from this revision on stay for a later pass.
    let end: Revision
    /// Chooses instead of `main` how many of a key's oldest changes go.
    var chooser: ((KeyHistory) -> Int)?

    func droppedCount(of history: KeyHistory) -> Int { chooser?(history) ?? history.droppedCount(at: main) }
}

struct CompactionRanges {
    /// The size of a range then varies by about an eighth.
    private static let samplesPerRange: Int = 64

    private let rowsPerRange: Int
    private let rowsPerSample: Int
    private var samples: [Revision] = []
    /// Keys often have equally many revisions. A fixed step could then hit the same one of each key.
    private var random: SeededRandom = SeededRandom(seed: 1)
    /// The key to continue with.
    private var next: Bytes = [0]

    init(rowsPerRange: Int) {
        self.rowsPerRange = max(1, rowsPerRange)
        rowsPerSample = max(1, rowsPerRange / Self.samplesPerRange)
    }

    /// Examines the next keys for a compaction at `main`.
    /// - Returns: the ends of all ranges but the last, in ascending order. Nil if keys are left.
    mutating func examine(_ index: KeyIndex, at main: Int64, keysMax: Int) -> [Revision]? {
        var (left, isDone): (Int, Bool) = (max(1, keysMax), true)
        index.forEach(KeyRange(key: next, end: [0])) { key, history in
            guard left > 0 else {
                (next, isDone) = (Bytes(copying: key), false)
                return false
            }
            left -= 1
            let dropped: Int = history.droppedCount(at: main)
            if dropped == 0 { return true }
            for position in stride(from: Int.random(in: 0..<rowsPerSample, using: &random), to: dropped, by: rowsPerSample) {
                samples.append(history[position].revision)
            }
            return true
        }
        guard isDone else { return nil }
        samples.sort()
        let step: Int = rowsPerRange / rowsPerSample
        return stride(from: step, to: samples.count, by: step).map { samples[$0] }
    }
}
