// What Raft must know of saved entries that have left memory: their terms, and the changes of the configuration. Its size does not
// depend on the number of other entries.

package import EtcdBase
package import EtcdRaftMessages

package struct LogOutline: Sendable, Equatable {
    /// The first entry, and the first one of each later term.
    private var termStarts: [EntryPosition] = []
    private var changes: [Entry] = []

    /// Entries must come in order. Those that neither begin a term nor change the configuration may be left out.
    mutating func add(_ entry: Entry) {
        if termStarts.last?.term != entry.term { termStarts.append(EntryPosition(term: entry.term, index: entry.index)) }
        guard entry.type != .normal else { return }
        changes.append(Entry(term: entry.term, index: entry.index, type: entry.type, data: entry.data.detached()))
    }

    mutating func removeAll(from index: LogIndex) {
        termStarts.removeAll { $0.index >= index }
        changes.removeAll { $0.index >= index }
    }

    mutating func removeAll(through index: LogIndex) {
        termStarts.removeFirst(termStarts.lastIndex { $0.index <= index } ?? 0)
        changes.removeAll { $0.index <= index }
    }

    package func term(at index: LogIndex) -> Term? { termStarts.last { $0.index <= index }?.term }

    package func changes(in indexes: Range<LogIndex>) -> [Entry] { changes.filter { indexes.contains($0.index) } }
}
