// The keys of a database that no member serves, read in place. Nothing here writes a file.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
package import EtcdFileIO
package import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

package struct OfflineStore: Sendable {
    package let view: StoreView
    /// The entries at the end of the log that are left out, because the member did not know whether they are committed.
    package private(set) var uncertainEntries: Int = 0
    /// Nil unless the keys were rescued from a damaged file.
    package internal(set) var doubts: RescueDoubts?
    /// Its lock keeps a member from starting.
    private let file: SharedDatabase
    private let reader: ReadTransaction

    /// Reads a database or a plain snapshot. All pages and rows are checked, but not the snapshot's hash.
    /// - Parameter range: other keys are missing from `view`, which saves the time and the memory for their index.
    package init(database path: String, keys range: KeyRange, _ host: any RestoreHost) throws {
        do {
            let file = try SharedDatabase(path, host)
            let reader = file.database.beginRead()
            if let problem = host.showing("checking pages", total: 0, { _ in reader.check() }).first { throw RestoreError(problem) }
            guard try reader.bucket(Bucket.key.name) != nil else { throw RestoreError("it has no bucket of keys") }
            var store = Store()
            let keys = try host.showing("reading keys", total: reader.sizeBytes) { try StoredKeys(reader, in: range, didRead: $0) }
            _ = try store.restore(reader, keys)
            view = store.currentView(try Backend(reader: reader))
            self.file = file
            self.reader = reader
        } catch BBoltError.locked {
            throw RestoreError("a member uses \(path). Stop it first")
        } catch BBoltError.file(let error) {
            throw error
        } catch {
            let cause = (error as? MVCCError).map { EtcdError($0).message } ?? (error as? BBoltError).map(bboltText) ?? "\(error)"
            throw RestoreError("it is damaged, or is not a snapshot: \(cause)")
        }
    }

    /// Reads the database of a stopped member, and applies its committed log in memory.
    package init(_ directory: DataDirectory, readsPreviousCommit: Bool = false, _ host: any RestoreHost) throws {
        let member = try Survivor(directory, readsPreviousCommit: readsPreviousCommit, host)
        let summary = member.summary
        guard let (file, path, _) = member.database, summary.databaseDamage == nil else {
            throw RestoreError("its database is damaged: \(summary.databaseDamage ?? "")")
        }
        let entries: [Entry]
        do {
            entries = try member.unappliedEntries()
        } catch {
            throw RestoreError(
                "its log is missing or damaged: \(error)\nIf the log is elsewhere, give --wal-dir. The file \(path) can be read alone, "
                    + "but may lack the last writes")
        }
        let reader = file.database.beginRead()
        (view, uncertainEntries) = try host.showing("reading keys", total: 0) { _ in
            var replay = try LogReplay(reader, clusterID: summary.clusterID, localID: summary.memberID)
            var rest = entries[...]
            // The commit index reaches the disk late. A single voter needs nobody else to commit what it has logged.
            while let entry = rest.first, entry.index <= summary.commit || replay.membership.voters.map(\.id) == [summary.memberID] {
                try replay.apply(entry)
                rest.removeFirst()
            }
            guard replay.membership.local != nil || replay.membership.removed.contains(summary.memberID) else {
                throw RestoreError(
                    "its database does not list the member that wrote the WAL: that member is in another cluster, "
                        + "or has not caught up")
            }
            return (replay.view, rest.count { !$0.data.isEmpty })
        }
        self.file = file
        self.reader = reader
    }

    /// The members that the database lists.
    package func memberIDs() throws -> [MemberID] { try reader.rows(of: .members).compactMap { MemberID($0.key.description, radix: 16) } }

    /// The size of the database, and that of its free pages. Reads the whole file.
    package func space() throws -> (bytes: UInt64, freeBytes: UInt64) {
        let freePages = try reader.unusedPages(pause: {}).reduce(0) { $0 + $1.count }
        return (reader.sizeBytes, UInt64(freePages) * UInt64(reader.pageSize))
    }

    /// Otherwise the whole file would end up in the memory of the process.
    package func dropResidentPages() { reader.dropResidentPages() }
}
