// Opens the log of a restart. Opening cuts off what follows its end, and with it the signs that the member may have lost what it has
// acknowledged. So a log in doubt stays as it is, until a `VoteFloor` is saved.

package import EtcdBase
import EtcdCondition
package import EtcdDataDirectory
import EtcdFileIO
package import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdWAL

/// What a start does with a log in doubt.
package enum DoubtPolicy: Sendable, Equatable {
    /// Start with a warning.
    case ignore
    /// Change nothing, so that the caller can ask the other voters, if there are any.
    case ask
    /// The same, except for a learner, because this one has never asked for a vote.
    case askAsVoter
    case settled(VoteFloor)
    /// Members of Go etcd do not tell their logs. So the member runs without a vote until it has heard `unheard`, or has caught up.
    case provisional(VoteFloor, unheard: Set<MemberID>)
    /// As `settled`, and a sound majority has everything that was committed. So the database is set aside, instead of replacing the log.
    case distrustsDatabase(VoteFloor)
}

/// A member that has not started, because its log is in doubt.
package struct DoubtfulLog: Sendable {
    /// Names no path, because everybody may read it.
    package let cause: String
    package let membership: Membership
    package var origin: ClusterOrigin?
    package let standing: LogStanding
    /// The position of the log alone, if the database is ahead of it, no checksum shows that it really is, and a repair could replace it.
    package var logPosition: VoteFloor?
}

extension Bootstrap {
    /// - Parameters:
    ///   - ahead: the database's last entry, if the log lacks it.
    ///   - hasChecksum: whether the key index vouches for `ahead`.
    ///   - hasDatabase: whether a database says who the members are.
    ///   - applied: returns the members, and the last entry that they include.
    func openLog(
        _ scanned: WALContents, at snapshot: WALSnapshot, _ retention: EntryRetention, ahead: EntryPosition?, hasChecksum: Bool = false,
        hasDatabase: Bool, applied: (WALContents) throws(BootstrapError) -> (members: Membership, index: LogIndex)
    ) throws(BootstrapError) -> StartOutcome<WriteAheadLog> {
        let failure: String = "failed to read WAL, cannot be repaired"
        let sign: String? = try mapLogError(failure) { () throws(WALError) in
            try WriteAheadLog.signOfLoss(fileSystem, settings.walDirectory, scanned, options: settings.logOptions)
        }
        let hasFloor: Bool = try attempt { try files.has(.voteFloor) }
        let found: String? = sign ?? ahead.map { "the database has applied entry \($0.index), which the log lacks" }
        if let floorToSave {
            try attempt { try files.write(.voteFloor, floorToSave) }
        } else if found != nil || hasFloor {
            let contents: WALContents = try mapLogError(failure) { () throws(WALError) in
                try WriteAheadLog.read(fileSystem, settings.walDirectory, at: snapshot, retention: retention)
            }
            let last: Entry? = contents.entries.last
            let logEnd: EntryPosition = EntryPosition(term: last?.term ?? snapshot.term, index: last?.index ?? snapshot.index)
            let end: EntryPosition = ahead ?? logEnd
            let isBelowFloor: Bool = files[.voteFloor].map { !$0.isReached(by: contents.hardState, end) } ?? false
            if let cause = found ?? doubtOfFloor(isBelow: isBelowFloor) {
                let (members, index): (Membership, LogIndex) = try applied(contents)
                let standing: LogStanding = LogStanding(
                    VoteFloor(term: max(contents.hardState.term, end.term), logEnd: end), isInDoubt: true, members,
                    unapplied: contents.entries.drop { $0.index <= index })
                var doubt: DoubtfulLog = DoubtfulLog(cause: cause, membership: members, standing: standing)
                doubt.origin = files[.origin(cluster: members.clusterID, member: members.localID)]
                if ahead != nil, !hasChecksum, settings.repairsDatabase {
                    doubt.logPosition = VoteFloor(term: max(contents.hardState.term, logEnd.term), logEnd: logEnd)
                }
                if waits(doubt, isBelowFloor: isBelowFloor) { return .held(.inDoubt(doubt)) }
                if !hasDatabase, try mayHaveLostVoters(doubt) {
                    throw BootstrapError("\(cause), so the log may lack the entries that added the other voters", damage: .log)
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

    /// A member that has published its client URLs has run before. Without a log, it has lost all that it ever acknowledged.
    func doubtOfEmptiedMember(in cluster: ExistingCluster) -> DoubtfulLog? {
        let members: Membership = Membership(clusterID: cluster.id, localID: cluster.localID, members: cluster.members)
        let nothing: VoteFloor = VoteFloor(term: 0, logEnd: EntryPosition(term: 0, index: 0))
        let standing: LogStanding = LogStanding(position: nothing, isInDoubt: true, voters: members.voters, removed: [])
        let doubt: DoubtfulLog = DoubtfulLog(
            cause: "the cluster knows this member, but it has no data", membership: members, origin: cluster.origin, standing: standing)
        guard members.local?.clientURLs.isEmpty == false, asks(doubt), members.voters.contains(where: { $0.id != cluster.localID }) else {
            return nil
        }
        return doubt
    }

    var voteFloor: VoteFloor? {
        switch settings.doubtPolicy {
        case .settled(let floor), .provisional(let floor, _), .distrustsDatabase(let floor): floor
        case .ignore, .ask, .askAsVoter: nil
        }
    }

    var floorToSave: VoteFloor? { if case .provisional = settings.doubtPolicy { voteFloor?.unreachable } else { voteFloor } }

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

    /// The first entries of a founder's log describe a cluster of one. With only those, it would serve beside its real cluster.
    private func mayHaveLostVoters(_ doubt: DoubtfulLog) throws(BootstrapError) -> Bool {
        guard settings.listsOthers, !settings.forcesNewCluster, doubt.standing.voters.map(\.id) == [doubt.membership.localID] else {
            return false
        }
        return try attempt { try !files.has(.gate) }
    }

    /// - Parameter isBelowFloor: the floor shows that there are other voters, even if the log names none yet.
    private func waits(_ doubt: DoubtfulLog, isBelowFloor: Bool) -> Bool {
        // An operator who gives up the other voters wants these data as they are.
        guard !settings.forcesNewCluster, asks(doubt) else { return false }
        let others: [MemberID] = doubt.standing.voters.map(\.id).filter { $0 != doubt.membership.localID }
        // The lost entries may have added a third voter. If there is none, the second one is needed for a quorum in any case.
        return others.isEmpty ? isBelowFloor : !settings.lostVoters.isSuperset(of: others)
    }

    private func asks(_ doubt: DoubtfulLog) -> Bool {
        guard settings.doubtPolicy == .ask || settings.doubtPolicy == .askAsVoter else { return false }
        // Any other learner may have lost its promotion.
        let hasNeverAsked: Bool = settings.doubtPolicy == .askAsVoter || settings.isAutomatic && files[.standing] == .learner
        return !hasNeverAsked || doubt.standing.voters.contains { $0.id == doubt.membership.localID }
    }

    private func doubtOfFloor(isBelow: Bool) -> String? {
        if files[.voteFloor] == nil { return "the file that records how far the log has to catch up is damaged" }
        return isBelow ? "the log has not caught up since it was cut" : nil
    }
}

extension VoteFloor {
    fileprivate func isReached(by state: HardState, _ end: EntryPosition) -> Bool {
        end >= logEnd && (state.term > term || state.term == term && state.vote != 0)
    }
}
