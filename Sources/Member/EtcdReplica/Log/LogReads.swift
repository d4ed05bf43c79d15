// Reads entries that have left memory from the WAL again, for applying them or for a follower. Another thread does the reading.

import EtcdBase
import EtcdRaft
package import EtcdRaftMessages
import EtcdWAL

package struct LogRead: Sendable {
    package struct Result: Sendable {
        let read: LogRead
        package let entries: [Entry]
        let error: WALError?
    }

    let missing: MissingEntries
    let outline: LogOutline
    /// The term of the entry before the outline.
    let earlierTerm: Term
    fileprivate var wal: WALFollower
    fileprivate let bytesMax: Int

    func term(at index: LogIndex) -> Term? { outline.term(at: index) ?? earlierTerm }

    /// Waits for the disk.
    package func run() -> Result {
        var read = self
        do throws(WALError) {
            var entries = try read.wal.next(through: missing.indexes.upperBound, bytesMax: bytesMax, term: term)
            let first = missing.indexes.lowerBound
            // `--force-new-cluster` puts its changes in the place of entries that may have the same term.
            for change in outline.changes(in: first..<read.wal.nextIndex) { entries[Int(change.index - first)] = change }
            return Result(read: read, entries: entries, error: nil)
        } catch {
            return Result(read: self, entries: [], error: error)
        }
    }
}

/// One read at a time for each reader. Each continues where its last one has ended.
struct LogReads: Sendable {
    private let wal: WALFollower
    private let bytesMax: Int
    private var positions: [MemberID: WALFollower] = [:]
    private var running: Set<MemberID> = []
    /// These try again after the next tick.
    private var failed: Set<MemberID> = []

    init(_ wal: WALFollower, bytesMax: Int) {
        self.wal = wal
        self.bytesMax = bytesMax
    }

    mutating func begin(_ missing: MissingEntries, _ storage: borrowing MemoryStorage) -> LogRead? {
        guard !failed.contains(missing.reader), running.insert(missing.reader).inserted else { return nil }
        let position = (positions.removeValue(forKey: missing.reader) ?? wal).moved(to: missing.indexes.lowerBound)
        let term = (try? storage.term(storage.firstIndex - 1)) ?? 0
        return LogRead(missing: missing, outline: storage.outline, earlierTerm: term, wal: position, bytesMax: bytesMax)
    }

    mutating func ended(_ result: LogRead.Result) {
        let reader = result.read.missing.reader
        running.remove(reader)
        if result.error == nil { positions[reader] = result.read.wal } else { failed.insert(reader) }
    }

    mutating func tick() { failed = [] }
}
