// What a member's own backup has that a new cluster lacks, if that is made from something else: survivors, a file, or another backup.

package import EtcdBase
package import EtcdRaftMessages

package struct Omission: Sendable {
    package let history: BackupHistory
    /// How many entries follow the state of the new cluster; nil if that does not come from this history.
    package let laterEntries: UInt64?
}

extension BackupReading {
    /// The note of a cluster that is made from a survivor's log. The end of that log may never have been committed.
    /// - Parameter entry: returns an entry of the log; nil if it does not reach back so far.
    package func note(continuing survivor: HistoryNote, at end: LogIndex, entry: (LogIndex) -> Entry?) -> HistoryNote {
        let relatives = (survivor.id.map(histories.descending) ?? []).map { (history: $0, common: lastCommonIndex($0, upTo: end, entry)) }
        guard let (history, common) = relatives.max(by: { ($0.common, $1.history.lastIndex) < ($1.common, $0.history.lastIndex) }) else {
            return HistoryNote(continuing: survivor, at: end)
        }
        return HistoryNote(continuing: survivor, as: history.id, at: common < history.lastIndex ? common : end)
    }

    private func lastCommonIndex(_ history: BackupHistory, upTo end: LogIndex, _ entry: (LogIndex) -> Entry?) -> LogIndex {
        var common = min(end, history.lastIndex)
        for anchor in history.chains.compactMap(\.lineage?.anchor) where entry(anchor.index).map({ $0.fingerprint != anchor }) == true {
            common = min(common, anchor.index - 1)
        }
        while let file = history.chains.lazy.flatMap(\.files).first(where: { $0.indexes.contains(common) }),
            let entries = try? backup.contents(of: file.file).entries
        {
            if let same = entries.last(where: { $0.index <= common && entry($0.index) ?? $0 == $0 }) { return same.index }
            common = file.start.index
        }
        return common
    }

    /// The histories that a later restore would have to ask about.
    package func omissions(of note: HistoryNote) -> [Omission] {
        histories.candidates(for: .newest).filter { $0.isUsed && !$0.isAbandoned && !$0.isBlank }.compactMap { history in
            guard let record = note.continued.last(where: { histories.named(by: $0)?.id == history.id }) else {
                return Omission(history: history, laterEntries: nil)
            }
            let seen = record.fork?.seen ?? record.index
            return backup.hasRequest(after: seen, in: history) ? Omission(history: history, laterEntries: history.lastIndex - seen) : nil
        }
    }
}
