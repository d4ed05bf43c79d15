// A database file is restored with the WAL beside it, which may have the last acknowledged writes.

import EtcdBase
package import EtcdFileIO
import EtcdMessages
import EtcdRaftMessages

extension RecoveredState {
    /// Nil if the log adds nothing to the database, or if that does not open.
    /// - Throws: if the log cannot be read, or a member uses it.
    package static func withLaterWrites(in directory: DataDirectory, _ host: any RestoreHost) throws -> RecoveredState? {
        let member: Survivor = try Survivor(directory, host)
        guard member.database != nil else { return nil }
        if let damage = member.summary.logDamage { throw RestoreError(damage) }
        guard let state = member.continuing(member) else { throw RestoreError("it does not continue the database") }
        return state.databasePath != directory.database || state.entries.contains(where: \.changesRestoredData) ? state : nil
    }
}

extension Entry {
    /// A restore replaces the members, and Go etcd does not record all entries that change nothing.
    fileprivate var changesRestoredData: Bool {
        guard type == .normal, let kind = try? InternalRaftRequest(decoding: data).body.kind else { return false }
        return ![.range, .authenticate, .leaseCheckpoint, .clusterVersionSet, .clusterMemberAttributesSet].contains(kind)
    }
}
