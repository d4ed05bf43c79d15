// Drops old entries while a log is read, so that a start needs no more memory than the member had while it ran.

package import EtcdBase
package import EtcdRaftMessages

/// Which entries stay in memory: the newest ones, and of the older ones only those that say what the log looks like.
package struct EntryRetention: Sendable {
    let applied: LogIndex
    let countMax: UInt64
    let bytesMax: Int
    let isNeeded: @Sendable (Entry) -> Bool

    /// - Parameters:
    ///   - applied: this entry stays, and so does the last one with data before it.
    ///   - countMax: limits the entries up to `applied`.
    ///   - bytesMax: limits all of the newest entries. The last one always stays.
    package init(applied: LogIndex, countMax: UInt64, bytesMax: Int, isNeeded: @escaping @Sendable (Entry) -> Bool) {
        (self.applied, self.countMax, self.bytesMax, self.isNeeded) = (applied, countMax, bytesMax, isNeeded)
    }
}

/// The entries of a log while it is read.
struct CollectedEntries {
    private let retention: EntryRetention?
    /// Those that stay of the entries up to `lastFreed`. The first entry of each term is among them.
    private var older: [Entry] = []
    /// The later entries begin at the position `lower`.
    private var newest: [Entry] = []
    private var lower: Int = 0
    private var bytes: Int = 0
    private(set) var lastFreed: LogIndex?

    init(_ retention: EntryRetention?) { self.retention = retention }

    var all: [Entry] { older.isEmpty && lower == 0 ? newest : older + newest[lower...] }
    var firstTerm: Term? { (older.first ?? newest.first)?.term }
    var lastTerm: Term? { (lower < newest.count ? newest.last : older.last)?.term }
    var lastIndex: LogIndex? { lower < newest.count ? newest.last?.index : lastFreed }

    mutating func removeAll(from index: LogIndex) {
        while lower < newest.count, let last = newest.last, last.index >= index {
            bytes -= last.memoryBytes
            newest.removeLast()
        }
        guard let freed = lastFreed, freed >= index else { return }
        older.removeAll { $0.index >= index }
        lastFreed = older.isEmpty ? nil : index - 1
        (newest, lower) = ([], 0)
    }

    mutating func append(_ entry: Entry) {
        newest.append(entry)
        bytes += entry.memoryBytes
        guard let retention else { return }
        let applied = min(retention.applied, entry.index)
        while lower < newest.count - 1 {
            let index = newest[lower].index
            guard bytes > retention.bytesMax || index <= applied && applied - index >= retention.countMax else { break }
            freeFirst(retention)
        }
        guard lower > newest.count / 2 else { return }
        newest.removeFirst(lower)
        lower = 0
    }

    private mutating func freeFirst(_ retention: EntryRetention) {
        var entry = exchange(&newest[lower], with: Entry())
        lower += 1
        bytes -= entry.memoryBytes
        lastFreed = entry.index
        let endsRequests = !entry.data.isEmpty && newest[lower].data.isEmpty && entry.index < retention.applied
        let isWhole = entry.index == retention.applied || retention.isNeeded(entry)
        guard isWhole || endsRequests || older.last?.term != entry.term else { return }
        if endsRequests || entry.index == retention.applied { forgetEarlierRequests(retention) }
        // An entry refers to a whole chunk of the file, so one that stays gets a copy of its own.
        entry.data = isWhole || endsRequests ? entry.data.detached() : Bytes()
        older.append(entry)
    }

    /// Each election would otherwise keep one large entry. An empty entry at `applied` still needs the request before it.
    private mutating func forgetEarlierRequests(_ retention: EntryRetention) {
        let requests = older.indices.reversed().lazy.filter { [older] in !older[$0].data.isEmpty && !retention.isNeeded(older[$0]) }
        if let position = Array(requests.prefix(2)).dropFirst().first { older[position].data = Bytes() }
    }
}
