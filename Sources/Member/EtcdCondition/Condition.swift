// What is known about a member's database and its agreement with the others, and what the member may therefore do.

package import EtcdBase

/// Only `record` changes it.
package struct Condition: Sendable, Equatable {
    package enum Act: Sendable, CaseIterable {
        /// Show its state to anybody, even its users or its members.
        case showState
        /// Answer with keys. A damaged file allows it: all members may have one, and the checksums keep wrong rows from clients.
        case read
        /// Decide who may do what. With other users, it would admit strangers, and acknowledge writes that the others refuse.
        case authorize
        case apply
        /// Remove compacted rows, and shrink the file. Both rewrite old pages, and a damaged one would stop all writes.
        case compact
        /// A leader's snapshots spread its data, and a member that replaces it could not start with them.
        case lead
        /// Copy or hash the whole file. A follower would have its damage without knowing, and the two could outvote a sound member.
        case copyFile
        /// Pass its data for right: in a backup, as a new voter, or against another member.
        case vouch
        /// Send a copy for another member's repair.
        case giveCopy
        /// Replace its database with another member's copy.
        case takeCopy
        /// Write a new file of checksums.
        case saveChecksums
        /// Use the stored checksums at the next start.
        case keepChecksums
    }

    /// Ordered by how little of the database can be used.
    private enum Usability: Comparable {
        case writable, readable, nothing
    }

    /// The first damage that was found in the database.
    package private(set) var damage: String?
    /// The first entry that the damage keeps from being applied, if one is known.
    package private(set) var unappliableIndex: LogIndex?
    package private(set) var corruption: MemberCorruption?
    /// A voter with other data, while no majority says who is right.
    package private(set) var rival: MemberID?
    /// A difference from other members that forbids nothing.
    package private(set) var mismatch: Finding.Code?
    /// Missing evidence never counts as good evidence.
    package private(set) var hasConfirmedRows: Bool = false
    package private(set) var hasConfirmedUsers: Bool = false
    package private(set) var awaitsCopy: Bool = false
    /// Whether only the open file still has the database.
    package private(set) var isUnlinked: Bool = false
    private var usability: Usability = .writable
    private var hasMissedEntry: Bool = false
    private var areUsersIncomparable: Bool = false
    private var isOnlyVoter: Bool = false
    private var hasAlarm: Bool = false

    package init() {}

    package mutating func record(_ evidence: Evidence) {
        switch evidence {
        case .damaged(let problem): found(problem, .writable)
        case .unloadable(let problem): found(problem, .nothing)
        case .unwritable(let problem): found(problem, .readable)
        case .unlinked(let problem):
            found(problem, .readable)
            isUnlinked = true
        case .unappliable(let index, let problem):
            found(problem, .readable)
            unappliableIndex = unappliableIndex ?? index
        case .rows(let areConfirmed): hasConfirmedRows = areConfirmed
        case .users(let areConfirmed): hasConfirmedUsers = areConfirmed
        case .usersIncomparable: areUsersIncomparable = true
        case .outvoted(let found): differs(found)
        case .missedEntry(let found):
            differs(found)
            hasMissedEntry = true
        // Equal keys say nothing about later revisions, or about users and roles.
        case .agreed(let revision): if revision >= corruption?.revision ?? 0 { forgetComparisons() }
        case .rival(let id): rival = id
        case .mismatch(let code): mismatch = corruption == nil ? code : nil
        case .voters(let isAlone):
            if isAlone, !isOnlyVoter { forgetComparisons() }
            isOnlyVoter = isAlone
        case .alarm(let isOn): hasAlarm = isOn
        case .copy(let isAwaited): awaitsCopy = isAwaited
        case .replaced: self = Condition()
        }
    }

    private mutating func found(_ problem: String, _ left: Usability) { (damage, usability) = (damage ?? problem, max(usability, left)) }

    private mutating func differs(_ found: MemberCorruption) {
        corruption = MemberCorruption(
            revision: found.isOfUsers ? found.revision : corruption?.revision ?? found.revision,
            hasOtherRevision: found.hasOtherRevision || corruption?.hasOtherRevision == true)
        (rival, mismatch) = (nil, nil)
    }

    private mutating func forgetComparisons() { (corruption, rival, mismatch, hasMissedEntry) = (nil, nil, nil, false) }

    package func allows(_ act: Act) -> Bool {
        switch act {
        case .showState: usability != .nothing
        case .read, .saveChecksums: corruption == nil
        case .authorize: corruption?.isOfUsers != true
        case .apply: usability == .writable && !awaitsCopy
        case .copyFile, .compact: damage == nil
        case .vouch: damage == nil && corruption == nil
        // A follower with this member's snapshot would decide a dispute by copying one side.
        case .lead: isUnsuspected && (isConfirmed || rival == nil)
        case .giveCopy: isUnsuspected && isConfirmed
        case .takeCopy: damage != nil || yieldsToMajority
        // Checksums that have found the cause are right. Without confirmed ones, a start would give way to a majority that may be wrong.
        // Other users say nothing against the checksums of rows.
        case .keepChecksums: damage != nil || !yieldsToMajority || corruption?.isOfUsers == true
        }
    }

    /// Two members with the same damage outvote a sound one, so a majority never overrules confirmed checksums. And another revision may
    /// belong to another history, which no copy must replace.
    private var yieldsToMajority: Bool {
        guard let corruption, !corruption.hasOtherRevision else { return false }
        return corruption.isOfUsers ? !hasConfirmedUsers : !hasConfirmedRows
    }

    /// Whether a checksum or a majority speaks for all data that the voters can compare.
    package var isConfirmed: Bool { hasConfirmedRows && (hasConfirmedUsers || areUsersIncomparable && mismatch != .dataUndecided) }

    /// Whether nothing speaks against the data. They may still lack a confirmation.
    package var isUnsuspected: Bool { allows(.vouch) && allows(.apply) && !hasAlarm }

    /// What is wrong with the data; nil if nothing is known.
    package var cause: String? { damage ?? corruption?.cause }

    /// The kind of `cause`.
    package var code: Finding.Code? {
        if damage != nil { return usability == .nothing ? .databaseUnusable : .databaseDamaged }
        guard corruption != nil else { return nil }
        return yieldsToMajority || hasMissedEntry ? .dataDiffer : .dataDisputed
    }
}
