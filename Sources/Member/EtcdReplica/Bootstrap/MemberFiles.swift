// The files of a member with `--initial-cluster-state=auto` or `join`. Gathers the facts for `StartDecision`, and carries it out.

import EtcdBBolt
import EtcdBackend
package import EtcdBase
package import EtcdCondition
package import EtcdFileIO
package import EtcdMembership
import EtcdMessages
import EtcdStateMachine
import EtcdWAL
import EtcdWireFormat

/// How far a start gets without the other members.
package enum StartOutcome<Host> {
    case running(Host)
    /// - Parameter damage: why the files must be set aside before the member joins; nil if there are none.
    case searching(damage: String?)
    /// - Parameter claim: nil if the member has applied its removal.
    case stayingOut(claim: RemovalClaim?)
    /// The start has to be repeated with the policy that `LogDoubt` finds.
    case inDoubt(DoubtfulLog)
}

/// All functions block.
package struct MemberFiles: Sendable {
    let directory: DataDirectory
    let files: any FileSystem

    package init(_ directory: DataDirectory, _ files: any FileSystem) {
        self.directory = directory
        self.files = files
    }

    // MARK: The start

    /// - Parameters:
    ///   - didSetAside: gets the path of the copy of a learner that was removed.
    ///   - bootstrap: runs `Bootstrap`.
    package func start<Host>(
        _ settings: BootstrapSettings, didSetAside: (String) -> Void, bootstrap: (BootstrapSettings) throws -> Host
    ) throws -> StartOutcome<Host> {
        let found: StandingNote? = try note()
        if case .founder(let voters) = found {
            try write(gate: Gate(.founded, voters: voters))
            try removeNote()
        }
        // The operator wants a cluster of one, but not one without a password.
        if settings.forcesNewCluster, let gate = Gate(json: gateNote.contents) {
            try write(gate: Gate(.founded, voters: 1, needsRoot: gate.needsRoot, needsAuthentication: gate.needsAuthentication))
        }
        if settings.forcesNewCluster ? found != .superseded && found != .removed : found == .saidToBeRemoved(nil) { try removeNote() }
        var situation: StartSituation = settings.situation(hasLog: try hasLog)
        (situation.mode, situation.note) = (.automatic, try note())
        var failure: BootstrapError?
        if case .damaged(let reason) = situation.note {
            failure = BootstrapError(reason, damage: .log)
        } else if !situation.hasLog, let used = try hasUsedDatabase ? directory.database : directory.remnantOfLog(files) {
            let reason = "\(used) has data, but \(directory.wal) has no WAL. If it is elsewhere, set --wal-dir"
            failure = BootstrapError(reason, damage: .log)
        } else if [.run, .forceNewCluster].contains(StartDecision(situation)) {
            var settings: BootstrapSettings = settings
            if settings.doubtPolicy == .ask, situation.note == .learner { settings.doubtPolicy = .askAsVoter }
            do {
                return .running(try bootstrap(settings))
            } catch let error as BootstrapError {
                if let doubt = error.doubt { return .inDoubt(doubt) }
                if error.damage == nil { throw error }
                failure = error
            }
        }
        situation.damage = failure?.damage
        switch StartDecision(situation) {
        case .stayOut:
            guard case .saidToBeRemoved(let claim) = situation.note else { return .stayingOut(claim: nil) }
            return .stayingOut(claim: claim)
        case .refuse where situation.note == .removed: throw BootstrapError.forcedRemovedMember
        case .joinAnew: return .searching(damage: failure?.description)
        case .setAside: didSetAside(try setAside(as: .evicted))
        case .discard: try directory.discard(files)
        case .search: break
        // `Bootstrap` has tried what it can.
        case .refuse, .repair, .run, .forceNewCluster, .foundCluster, .joinCluster: if let failure { throw failure }
        }
        return .searching(damage: nil)
    }

    private var hasLog: Bool { get throws(FileError) { try WALDirectory.holdsLog(files, directory.wal) } }

    /// Whether a directory without data has got a restore's, and the restore has ended.
    package var isRestored: Bool {
        get throws(FileError) { try hasLog ? !files.exists(join(directory.path, DataDirectory.stagingName)) : false }
    }

    /// Whether the directory has no member's data, and no tool is restoring any into it.
    package var isVacant: Bool {
        get throws(FileError) {
            let uses: [Bool] = try [hasLog, hasUsedDatabase, directory.remnantOfLog(files) != nil]
            return try uses.contains(true) ? false : !files.exists(join(directory.path, DataDirectory.stagingName))
        }
    }

    /// A database that cannot be read may have applied something, unless a crash has interrupted its creation.
    private var hasUsedDatabase: Bool {
        get throws(FileError) {
            guard try files.exists(directory.database) else { return false }
            // Damage can hide the index, and a new member must not begin with what is left.
            let isUsed: Bool? = readDatabase { reader in
                try StoredMeta(reader).consistentIndex != 0 || !reader.check().isEmpty || reader.hasKeys
            }
            if let isUsed { return isUsed }
            guard let file = try? files.open(directory.database, .read) else { return true }
            defer { file.close() }
            return (try? Database.isUninitialized(file, file.size(), DatabaseOptions())) != true
        }
    }

    /// Nil if the database cannot be read.
    package var storedConsistentIndex: UInt64? { readDatabase { try StoredMeta($0).consistentIndex } }

    /// How many members the database lists. Nil if it cannot be read, or has none.
    package var storedMemberCount: Int? { readDatabase { try MembershipRows($0).members.count }.flatMap { $0 > 0 ? $0 : nil } }

    /// The IDs in the log, with the members in the database if that can be read. Nil without a log that tells them.
    package var storedMembership: Membership? {
        guard let bytes = try? WriteAheadLog.metadata(files, directory.wal), let log = try? LogMetadata(decoding: bytes) else { return nil }
        return readDatabase { try Membership(clusterID: log.clusterID, localID: log.memberID, rows: MembershipRows($0)) }
            ?? Membership(clusterID: log.clusterID, localID: log.memberID)
    }

    private func readDatabase<Value>(_ body: (ReadTransaction) throws -> Value) -> Value? {
        var options = DatabaseOptions()
        options.readOnly = true
        guard (try? directory.checkMarkedDatabase(files)) != nil,
            let database = try? Database.open(directory.database, fileSystem: files, options: options)
        else { return nil }
        defer { database.close() }
        return try? body(database.beginRead())
    }

    /// Whether the operator has deleted the data. A mount point can only be emptied.
    package func areDeleted() throws(FileError) -> Bool {
        let rest: [String] = files.isLinkOrMountPoint(directory.member) ? [directory.standingNote, directory.database] : [directory.member]
        for path in rest where try files.exists(path) { return false }
        return try !hasLog
    }

    /// The operator may have deleted the whole data directory.
    package func createDirectory() throws(FileError) { try files.createDirectory(directory.path, mode: 0o700) }

    // MARK: The note

    package func note() throws -> StandingNote? {
        guard try files.exists(directory.standingNote) else { return nil }
        var contents: Bytes = Bytes()
        do throws(FileError) { contents = try files.contents(of: directory.standingNote) } catch { if !error.isUnreadable { throw error } }
        if let note = StandingNote(decoding: contents) { return note }
        let problem: String = "\(directory.standingNote) is damaged or of a newer release; delete it to start with the data as they are"
        if (try? JSONValue(parsing: contents))?["version"]?.unsigned ?? 0 > StandingNote.version { throw BootstrapError(problem) }
        // It may have said that the log is damaged. If it told of a removal, the voters do not let the member join again.
        return .damaged(reason: problem)
    }

    /// A crash leaves the old note or the new one.
    package func write(_ note: StandingNote) throws(FileError) { try write(note.encoded, to: directory.standingNote) }

    private func write(_ contents: Bytes, to path: String) throws(FileError) {
        try files.createDirectory(directory.member, mode: 0o700)
        try files.syncDirectory(directory.path)
        try files.replaceContents(of: path, with: contents)
    }

    package func removeNote() throws(FileError) { try directory.removeStandingNote(files) }

    package func originNote(cluster: ClusterID, member: MemberID) -> OriginNote {
        OriginNote(directory, files, cluster: cluster, member: member)
    }

    private var gateNote: CheckedNote { CheckedNote(\.gateNote, in: directory, files) }
    package var flagsNote: CheckedNote { CheckedNote(\.flagsNote, in: directory, files) }

    /// - Parameter damaged: stands for a note that cannot be read.
    package func gate(otherwise damaged: Gate) throws(FileError) -> Gate? {
        try gateNote.exists ? Gate(json: gateNote.contents) ?? damaged : nil
    }
    package func write(gate: Gate?) throws(FileError) { try gateNote.write(gate?.json) }

    /// Whether the last start had `--force-new-cluster`, too.
    package var wasForced: Bool { get throws(FileError) { try files.exists(directory.forceMark) } }

    package func markForced(_ isForced: Bool) throws(FileError) {
        guard isForced else { return try directory.remove(note: directory.forceMark, files) }
        if try !wasForced { try write(Bytes(), to: directory.forceMark) }
    }

    // MARK: Copies

    /// The note comes first, so that a start after a crash does not use what is left.
    /// - Returns: the path of the copy.
    package func setAside(as note: StandingNote) throws(FileError) -> String {
        try write(note)
        return try directory.setAside(files)
    }

    package func newestCopy() throws(FileError) -> String? { try directory.newestCopy(files) }
    package func removeOlderCopies() throws(FileError) -> [String] { try directory.removeOlderCopies(files) }
}

extension ReadTransaction {
    fileprivate var hasKeys: Bool {
        get throws(BBoltError) {
            var cursor = try bucket(Bucket.key.name)?.cursor()
            return try cursor?.first() == true
        }
    }
}
