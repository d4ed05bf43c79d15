// The changes of a data directory that take several writes, and their order. Each can be repeated after a crash.

package import EtcdBase
package import EtcdCondition
package import EtcdFileIO
package import EtcdMessages
package import EtcdRaftMessages
package import EtcdWAL
import EtcdWireFormat

package enum Transition: Sendable {
    /// With `auto`, these two precede the first log. The next start would force that log, unless the flag is noted as used.
    case bootstrap(Gate, hasForceFlag: Bool), join(Gate, hasForceFlag: Bool)
    /// Precedes a restart with `auto`.
    case restart(isForced: Bool)
    /// The note comes first, so that a start after a crash does not use what is left.
    case setAside(as: StandingNote)
    /// Deletes the files that `StandingNote.superseded` has given up.
    case discard
    /// Sets any data aside for good, before a restore.
    /// - Parameter record: a file to create, which thus never stands beside the old log.
    case vacate(record: String?)
    /// Moves the complete member of another directory on this volume in.
    case install(from: DataDirectory)
}

extension MemberDirectory {
    /// - Returns: the path of the copy, if files were set aside.
    @discardableResult
    package func apply(_ transition: Transition) throws(FileError) -> String? {
        switch transition {
        case .bootstrap(let gate, let hasForceFlag): try prepareLog(gate, nil, hasForceFlag: hasForceFlag)
        case .join(let gate, let hasForceFlag): try prepareLog(gate, .learner, hasForceFlag: hasForceFlag)
        case .restart(let isForced): try prepareRestart(isForced: isForced)
        case .setAside(let note):
            try write(.standing, note)
            return try setAside()
        case .discard:
            for directory in directories { try removeOwnFiles(in: directory) }
            try remove(.standing)
        case .vacate(let record):
            let copy = try disk.exists(layout.member) ? setAside() : nil
            _ = try keepCopies()
            if let record { try disk.replaceContents(of: record, with: Bytes()) }
            return copy
        case .install(let staged):
            try disk.syncDirectory(staged.member)
            try disk.rename(staged.member, to: layout.member)
            try disk.syncDirectory(layout.path)
        }
        return nil
    }

    private func prepareLog(_ gate: Gate, _ standing: StandingNote?, hasForceFlag: Bool) throws(FileError) {
        try write(.gate, gate)
        try write(.standing, standing)
        try markForced(hasForceFlag)
    }

    private func prepareRestart(isForced: Bool) throws(FileError) {
        let found = try read(.standing)
        if case .founder(let voters) = found {
            try write(.gate, Gate(.founded, voters: voters))
            try remove(.standing)
        }
        // The operator wants a cluster of one, but not one without a password.
        if isForced, let gate = self[.gate] {
            try write(.gate, Gate(.founded, voters: 1, needsRoot: gate.needsRoot, needsAuthentication: gate.needsAuthentication))
        }
        if isForced ? found != .superseded && found != .removed : found == .saidToBeRemoved(nil) { try remove(.standing) }
    }

    /// Spares the databases that a repair has kept, which may be older than the files that are given up.
    func removeOwnFiles(in directory: String) throws(FileError) {
        guard try disk.exists(directory) else { return }
        for name in try ownNames(in: directory) where !"\(layout.member)/\(name)".hasPrefix(layout.keptDatabasePrefix) {
            try disk.remove("\(directory)/\(name)")
        }
        try disk.syncDirectory(directory)
    }

    /// Removes what an automatic restore leaves before it commits, because `etcdutl snapshot restore` would refuse the directory.
    package func removeLeftovers() throws(FileError) {
        try disk.removeTree(unfinishedDatabase)
        for path in [layout.snapshots, layout.defaultWAL, layout.member] where !disk.isLinkOrMountPoint(path) {
            if try disk.exists(path), try disk.list(path).isEmpty { try? disk.remove(path) }
        }
    }

    /// Creates the first log, after the notes that describe it.
    /// - Parameters:
    ///   - known: see `Note.joined`.
    ///   - entries: appear together with the log. A member that crashes would otherwise have a log, and no cluster.
    package func createLog(
        _ identity: LogMetadata, origin: ClusterOrigin?, known: Set<MemberID>? = nil, entries: [Entry] = [],
        hardState: HardState = HardState(), options: WriteAheadLog.Options
    ) throws -> WriteAheadLog {
        try write(.origin(cluster: identity.clusterID, member: identity.memberID), origin)
        try write(.joined, known)
        return try WriteAheadLog.create(
            disk, layout.wal, metadata: identity.encoded(), entries: entries, hardState: hardState, options: options)
    }
}
