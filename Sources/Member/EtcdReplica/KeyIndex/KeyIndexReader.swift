// Reads the key index file of an earlier process, and decides whether it belongs to the member's log and database.

package import EtcdBBolt
package import EtcdBackend
import EtcdBase
import EtcdFileIO
package import EtcdMVCC
import EtcdWAL

final class KeyIndexReader {
    private let file: any File
    private let first: FirstBlock
    /// The place after the first block.
    private let start: BlockPosition
    /// The last entry with data that the file includes. Nil if it is unknown.
    private(set) var lastRequest: RequestMark?
    /// The sums after the last commit in the journal; nil if there is none.
    private(set) var sums: BucketSums?
    /// For each block of the journal: the applied index after its commit, and where it begins.
    private(set) var journal: [(applied: LogIndex, start: BlockPosition)] = []
    /// The place after the last sound block.
    private(set) var end: BlockPosition
    /// Whether `restore` has missed a block of the index. A journal may end anywhere, because it is not synced.
    private(set) var isDamaged = false

    init?(_ file: any File) {
        let title = (try? file.read(count: BlockPosition.title.count, at: 0)).map { Bytes($0) } ?? Bytes()
        var position = BlockPosition()
        guard title == BlockPosition.title, let first = position.read(file, isJournal: false).flatMap(FirstBlock.init(encoded:)) else {
            file.close()
            return nil
        }
        (self.file, self.first, start, end) = (file, first, position, position)
        lastRequest = first.lastRequest
        while position.read(file, isJournal: false) != nil { end = position }
        while let block = position.read(file, isJournal: true).flatMap(JournalBlock.init(encoded:)) {
            journal.append((block.applied, end))
            (sums, end) = (block.sums, position)
            if let request = block.lastRequest, request.index > lastRequest?.index ?? 0 { lastRequest = request }
        }
    }

    deinit { file.close() }

    var freePages: FreePages? { first.freePages }

    /// The applied index and the compact revision of the state before the journal; nil if the file is damaged.
    var compaction: (applied: LogIndex, revision: Int64)? {
        var position = start
        return position.read(file, isJournal: false).flatMap(Store.compactRevision(inIndex:)).map { (first.applied, $0) }
    }

    var checksums: StoredChecksums {
        var position = start
        return Store.checksums(
            inIndex: { position.read(file, isJournal: false) },
            journal: { position.read(file, isJournal: true).flatMap(JournalBlock.init(encoded:))?.rows })
    }

    /// Fills an empty store from the file, and from newer rows of the database.
    /// - Parameters:
    ///   - log: the member's whole log, with the checksum of the entry at `lastRequest`; nil if it cannot be read.
    ///   - isUnchanged: whether the database is in the state that the file's free pages describe.
    /// - Returns: the keys that are attached to leases; nil if the file is useless for this database.
    func restore(
        _ store: inout Store, _ reader: ReadTransaction, log: WALContents?, isUnchanged: Bool
    ) throws(MVCCError) -> [LeaseAttachment]? {
        let applied: LogIndex
        do throws(BBoltError) { applied = try StoredMeta(reader).consistentIndex } catch { throw .backend(error) }
        // Other entries can have the same index and term, if the directory was replaced with an older copy that has no such file. If the
        // log no longer has the entry, only the rows can tell.
        let isLogged = log?.entryChecksum.map { $0 == lastRequest?.checksum }
        guard isLogged != false else { return nil }
        var position = start
        let index = { [self] () -> Bytes? in
            let block = position.read(file, isJournal: false)
            isDamaged = block == nil
            return block
        }
        if first.applied > applied {
            return applied == 0 ? nil : try store.restore(reader, isSameHistory: isLogged == true, newerIndex: index)
        }
        return try store.restore(
            reader, isComplete: isUnchanged, isContinued: journal.last?.applied ?? 0 >= applied,
            isBehind: max(first.applied, journal.last?.applied ?? 0) < applied, isSameHistory: isUnchanged || isLogged == true,
            index: index,
            journal: {
                let block = position.read(file, isJournal: true).flatMap(JournalBlock.init(encoded:))
                return block.flatMap { $0.applied <= applied ? $0.rows : nil }
            })
    }
}

/// The store of a stopped member, with the checksums with which its rows were written.
package struct StoppedStore {
    package let view: StoreView
    package let check: StoreCheck
    package let unconfirmedRevisions: [ClosedRange<Int64>]
    package let lastRequest: RequestMark?

    /// Changes no file. Returns nil if there is no key index file with checksums for this database.
    package init?(_ reader: ReadTransaction, _ file: KeyIndexFile, walDirectory: String) throws {
        guard let stored = file.open() else { return nil }
        let log = try? WriteAheadLog.scan(file.fileSystem, walDirectory, checksummed: stored.lastRequest?.index)
        try stored.sums?.check(reader)
        var store = Store()
        guard try stored.restore(&store, reader, log: log, isUnchanged: false) != nil else { return nil }
        let holdsUsers = try log.map { try stored.checkUnchangedBuckets(reader, $0, in: walDirectory, file.fileSystem) }
        if !(holdsUsers ?? (stored.sums?.stateID == reader.stateID)) { store.doubtUsers() }
        view = store.currentView(try Backend(reader: reader))
        check = StoreCheck(view, hasCompactedRows: store.isCompacting)
        lastRequest = stored.lastRequest
        unconfirmedRevisions = store.unconfirmedRevisions
    }
}
