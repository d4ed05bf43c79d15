// The state of a cluster that has lost its majority for good. It has all entries of the newest log, as if the survivors had elected that
// log's member as leader, and a sound database that this log continues. The survivors' files are only read.

import EtcdBBolt
package import EtcdBackup
import EtcdBase
import EtcdDataDirectory
package import EtcdFileIO
import EtcdRaftMessages
import EtcdWAL

/// Its locks keep the survivors from starting, as long as it exists.
package struct Recovery {
    package let plan: RecoveryPlan
    package let state: RecoveredState
    private let survivors: [Survivor]

    package init(_ directories: [DataDirectory], _ host: any RestoreHost) throws {
        let survivors = try directories.map { try Survivor($0, host) }
        var plan = try RecoveryPlan(survivors.map(\.summary))
        plan.compare(try Self.differences(survivors, host))
        var found: RecoveredState?
        for (log, database) in plan.candidates where found == nil && !plan.hasUnreadableLog {
            found = survivors[log].continuing(survivors[database])
            if found != nil { (plan.newest, plan.database) = (log, database) }
        }
        guard let found else { throw RestoreError(plan.refusal { try? survivors[$0].continuing(survivors[$0])?.replay(host).revision }) }
        (plan.revision, plan.members) = try found.replay(host)
        self.plan = plan
        self.survivors = survivors
        state = found
    }

    private var newest: Survivor { survivors[plan.newest] }

    /// What the new cluster adds to its token. With the old IDs, a lost member that returns would overwrite the new log with its longer one.
    package var tokenSuffix: String { "/\(hexadecimal(newest.summary.clusterID))/\(newest.summary.end.term)/\(newest.summary.end.index)" }

    /// Lets the backups of the new cluster continue those of the old one.
    /// - Parameter backup: the member's own; nil if it is unknown.
    package func history(in backup: BackupReading?) throws -> HistoryNote {
        let (note, end) = (try newest.files.history(), newest.summary.end.index)
        guard let backup else { return HistoryNote(continuing: note, at: end) }
        let log = (try? StoppedLog(newest.files.layout, applied: newest.summary.commit, newest.files.disk))?.contents.entries ?? []
        let entries = Dictionary(log.map { ($0.index, $0) }) { _, later in later }
        return backup.note(continuing: note, at: end) { entries[$0] }
    }

    /// Compares each pair of the databases that seem sound.
    private static func differences(_ survivors: [Survivor], _ host: any RestoreHost) throws -> [DatabaseDifference] {
        let readers = survivors.map { $0.summary.isUsable ? $0.database?.file.database.beginRead() : nil }
        var found: [DatabaseDifference] = []
        for second in readers.indices {
            for first in 0..<second {
                guard let right = readers[second], let row = try readers[first]?.firstDifference(from: right, host) else { continue }
                found.append(DatabaseDifference(survivors: [first, second], row: row))
            }
        }
        return found
    }
}
