// Looks up single entries in a member's WAL, to find out to which history it belongs. Blocks.

package import EtcdBackup
package import EtcdBase
package import EtcdFileIO
import EtcdRaftMessages
import EtcdWAL

package struct AppliedEntries: Sendable {
    /// How many entries are searched for the last request. Only elections and changes of the members lie between requests.
    private static let recentMax: LogIndex = 64

    private let fileSystem: any FileSystem
    private let walDirectory: String

    package init(_ fileSystem: any FileSystem, walDirectory: String) {
        self.fileSystem = fileSystem
        self.walDirectory = walDirectory
    }

    /// An entry that was applied before; nil if the WAL lacks it.
    func entry(at index: LogIndex) -> Entry? {
        if index == 0 { return nil }
        var follower = WALFollower(fileSystem, walDirectory, from: index)
        guard let entry = try? follower.next(upTo: index).first else { return nil }
        return try? Entry(decoding: entry.bytes)
    }

    /// The last entries up to an applied one, as far as the WAL has them.
    func recent(upTo index: LogIndex) -> [Entry] {
        var follower = WALFollower(fileSystem, walDirectory, from: index - min(index, Self.recentMax) + 1)
        var entries: [Entry] = []
        while let next = try? follower.next(upTo: index), !next.isEmpty { entries += next.compactMap { try? Entry(decoding: $0.bytes) } }
        if entries.isEmpty, index > 0, let last = entry(at: index) { return [last] }
        return entries
    }

    /// What the WAL says about its history, and whether this is certain because the WAL begins with the first entry.
    package func history(upTo index: LogIndex) -> (note: HistoryNote, isWhole: Bool) {
        var follower = WALFollower(fileSystem, walDirectory, from: 1)
        while let next = try? follower.next(upTo: index), !next.isEmpty {
            let note = HistoryNote(entries: next.compactMap { try? Entry(decoding: $0.bytes) })
            if note.id != nil { return (note, true) }
        }
        return (HistoryNote(entries: recent(upTo: index)), false)
    }
}
