// Opens the log of a restart. Opening cuts off what follows its end, and with it the signs that the member may have lost what it has
// acknowledged. So a log in doubt stays as it is, until a `VoteFloor` is saved.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdWAL

extension Bootstrap {
    var doubts: DoubtRules { DoubtRules(settings: settings, files: files) }
    var voteFloor: VoteFloor? { settings.doubtPolicy.floor }

    /// - Parameters:
    ///   - ahead: the database's last entry, if the log lacks it.
    ///   - hasChecksum: whether the key index vouches for `ahead`.
    ///   - hasDatabase: whether a database says who the members are.
    ///   - hadDatabase: whether one was lost: its file is gone or empty, or the key index shows that it has applied a request.
    ///   - applied: returns the members, and the last entry that they include.
    func openLog(
        _ scanned: WALContents, at snapshot: WALSnapshot, _ retention: EntryRetention, ahead: EntryPosition?, hasChecksum: Bool = false,
        hasDatabase: Bool, hadDatabase: Bool = false,
        applied: (WALContents) throws(BootstrapError) -> (members: Membership, index: LogIndex)
    ) throws(BootstrapError) -> StartOutcome<WriteAheadLog> {
        let failure: String = "failed to read WAL, cannot be repaired"
        let sign: String? = try mapLogError(failure) { () throws(WALError) in
            try WriteAheadLog.signOfLoss(fileSystem, settings.walDirectory, scanned, options: settings.logOptions)
        }
        let hasFloor: Bool = try attempt { try files.has(.voteFloor) }
        let found: String? = sign ?? ahead.map { "the database has applied entry \($0.index), which the log lacks" }
        if let floorToSave = settings.doubtPolicy.floorToSave {
            try attempt { try files.write(.voteFloor, floorToSave) }
        } else if found != nil || hasFloor {
            let contents: WALContents = try mapLogError(failure) { () throws(WALError) in
                try WriteAheadLog.read(fileSystem, settings.walDirectory, at: snapshot, retention: retention)
            }
            let last: Entry? = contents.entries.last
            let logEnd: EntryPosition = EntryPosition(term: last?.term ?? snapshot.term, index: last?.index ?? snapshot.index)
            let end: EntryPosition = ahead ?? logEnd
            let isBelowFloor: Bool = files[.voteFloor].map { !$0.isReached(by: contents.hardState, end) } ?? false
            if let cause = found ?? doubts.causeOfFloor(isBelow: isBelowFloor) {
                let (members, index): (Membership, LogIndex) = try applied(contents)
                let standing: LogStanding = LogStanding(
                    VoteFloor(term: max(contents.hardState.term, end.term), logEnd: end), isInDoubt: true, members,
                    unapplied: contents.entries.drop { $0.index <= index })
                var doubt: DoubtfulLog = DoubtfulLog(cause: cause, membership: members, standing: standing)
                doubt.origin = files[.origin(cluster: members.clusterID, member: members.localID)]
                if ahead != nil, !hasChecksum, settings.repairsDatabase {
                    doubt.logPosition = VoteFloor(term: max(contents.hardState.term, logEnd.term), logEnd: logEnd)
                }
                if doubts.waits(doubt, isBelowFloor: isBelowFloor) { return .held(.inDoubt(doubt)) }
                if !hasDatabase, try attempt({ try doubts.mayHaveLostVoters(doubt, hadDatabase: hadDatabase) }) {
                    throw BootstrapError("\(cause), so the log may lack entries that added other voters", damage: .log)
                }
                record(.logInDoubt(cause))
            }
        }
        let log: WriteAheadLog = try mapLogError(failure) { () throws(WALError) in
            try WriteAheadLog.open(
                fileSystem, settings.walDirectory, at: snapshot, options: settings.logOptions, keepsCopy: sign != nil, retention: retention)
        }
        // Opening has made the log durable that replaces the floor.
        if hasFloor, voteFloor == nil { try attempt { try files.remove(.voteFloor) } }
        return .ready(log)
    }

    /// What opening has read, and how it has repaired the log.
    func takeContents(of log: inout WriteAheadLog) throws(BootstrapError) -> WALContents {
        guard let contents = log.takeContents() else { throw BootstrapError("failed to read WAL") }
        if let damage = contents.tornTail { record(.repairedLog("\(damage)")) }
        if contents.lacksCopy { record(.logNotCopied) }
        return contents
    }

    /// One flipped bit in the database's index would otherwise make the member skip entries, or win an election with invented ones.
    func setDistrustedDatabaseAside() throws(BootstrapError) {
        guard case .distrustsDatabase(let floor) = settings.doubtPolicy else { return }
        try attempt {
            // The floor comes first, because the database may be the only sign that the log has lost entries.
            try files.write(.voteFloor, floor)
            guard try fileSystem.exists(settings.databasePath) else { return }
            let index: LogIndex = try storedIndex()
            try keyIndexFile.forget(through: 0)
            record(.distrustedDatabase(path: try repairFiles.keepDatabase(index: index)))
        }
    }
}
