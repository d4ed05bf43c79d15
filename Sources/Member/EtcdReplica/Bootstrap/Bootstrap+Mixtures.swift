// Refuses a database and a log that are each sound, but do not belong together.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdStateMachine
import EtcdWAL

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
                + "To use the other cluster's database, restore it as a snapshot", damage: .database)
    }

    /// After a restore, `--wal-dir` may still name the old member's log. Its entries would be applied to the restored keys again.
    func refuseOtherLog(_ identity: LogMetadata, _ reader: ReadTransaction) throws(BootstrapError) {
        guard let owner = files.notedMember, owner != identity.memberID,
            let stored = try? Membership(clusterID: identity.clusterID, localID: identity.memberID, rows: MembershipRows(reader)),
            stored.member(owner) != nil, stored.member(identity.memberID) == nil
        else { return }
        throw BootstrapError(
            "the WAL in \(settings.walDirectory) is that of member \(hexadecimal(identity.memberID)), but \(settings.directory.path) "
                + "belongs to member \(hexadecimal(owner)). Set --wal-dir to the directory that was restored or used with these data")
    }

    /// A restore with the old token repeats the IDs, so only the records tell the old member's log from the restore's.
    func refuseLogFromBeforeRestore(_ scanned: WALContents, _ meta: StoredMeta, _ reader: ReadTransaction) throws(BootstrapError) {
        let isNoted: Bool = try attempt { try files.has(.restored) }
        // No leader writes in the first term, which has one entry for each member. So keys beside it are restored ones.
        if meta.term == NewCluster.term, meta.consistentIndex <= LogIndex((try? MembershipRows(reader))?.members.count ?? 0) {
            let problem: String =
                "\(settings.databasePath) is from a restore, but the WAL in \(settings.walDirectory) is older, and would undo it. Nothing "
                + "was changed. Set --wal-dir to the directory that the restore has written, or restore again into empty directories"
            let hasRecord: Bool = scanned.snapshots.contains { $0.term == NewCluster.term && $0.index == meta.consistentIndex }
            if !hasRecord, isNoted || hasKeys(reader) { throw BootstrapError(problem) }
            if isNoted, scanned.hardState.term > NewCluster.term {
                throw BootstrapError(
                    "\(problem). Only if Go etcd or an earlier release has run on this WAL since the restore, run: "
                        + "rm \(files.path(of: .restored).shellWord)")
            }
        }
        if isNoted { try attempt { try files.remove(.restored) } }
    }

    private func hasKeys(_ reader: ReadTransaction) -> Bool {
        var keys = try? reader.bucket(Bucket.key.name)?.cursor()
        return (try? keys?.first()) == true
    }
}
