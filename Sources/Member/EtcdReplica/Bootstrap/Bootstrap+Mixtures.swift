// Refuses a database and a log that are each sound, but do not belong together.

package import EtcdBBolt
package import EtcdBackend
import EtcdBase
import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdStateMachine
package import EtcdWAL
import EtcdWireFormat

extension Bootstrap {
    /// To be called if the key index belongs to the log, but not to this state of the database. Old restores of Go etcd have also left
    /// other members in the database, but the start that wrote the key index has corrected those.
    func refuseOtherCluster(
        _ snapshot: WALSnapshot, _ contents: WALContents, _ meta: StoredMeta, _ identity: LogMetadata, _ reader: ReadTransaction
    ) throws(BootstrapError) {
        let logged = Set(try members(snapshot, contents, meta, identity, reader).members.map(\.id))
        let stored = try? Membership(clusterID: identity.clusterID, localID: identity.memberID, rows: MembershipRows(reader))
        guard let stored = stored?.members.map(\.id), !stored.isEmpty, !logged.isEmpty, logged.isDisjoint(with: stored) else { return }
        throw BootstrapError(
            "\(settings.databasePath) is of another cluster: it has none of the members in the log. Put this member's own database back. "
                + "To use the other cluster's database, restore it as a snapshot, with --ignore-wal", damage: .database)
    }

    func refuseForeignLog(_ scanned: WALContents, _ meta: StoredMeta, _ reader: ReadTransaction) throws(BootstrapError) {
        if let (cause, advice) = files.foreignLog(scanned, meta, reader) { throw BootstrapError("\(cause). \(advice)") }
        try attempt { try files.remove(.restored) }
    }
}

extension MemberDirectory {
    /// After a restore, `--wal-dir` may still name the old member's log. Its entries would be applied to the restored keys again.
    /// - Returns: nil if nothing shows that.
    package func foreignLog(_ scanned: WALContents, _ meta: StoredMeta, _ reader: ReadTransaction) -> (cause: String, advice: String)? {
        guard let log = try? LogMetadata(decoding: scanned.metadata),
            let stored = try? Membership(clusterID: log.clusterID, localID: log.memberID, rows: MembershipRows(reader))
        else { return nil }
        if let owner = notedMember, stored.member(owner) != nil, stored.local == nil {
            return (
                "the WAL in \(layout.wal) is that of member \(hexadecimal(log.memberID)), but \(layout.path) belongs to member "
                    + hexadecimal(owner), "Set --wal-dir to the directory that was restored or used with these data"
            )
        }
        // A restore with the old token repeats the IDs. No leader writes in the first term, which has one entry for each member, so keys
        // beside it are restored ones.
        guard meta.term == NewCluster.term, meta.consistentIndex <= LogIndex(stored.members.count) else { return nil }
        let cause: String = "\(layout.database) is from a restore, but the WAL in \(layout.wal) is older, and would undo it"
        let advice: String = "Set --wal-dir to the directory that the restore has written, or restore again into empty directories"
        let isNoted: Bool = self[.restored] != nil
        guard scanned.snapshots.contains(where: { $0.term == NewCluster.term && $0.index == meta.consistentIndex }) else {
            var keys = try? reader.bucket(Bucket.key.name)?.cursor()
            return isNoted || (try? keys?.first()) == true ? (cause, advice) : nil
        }
        guard isNoted, scanned.hardState.term > NewCluster.term else { return nil }
        return (cause, "\(advice). Only if Go etcd has run on this WAL since the restore, run: rm \(path(of: .restored).shellWord)")
    }
}
