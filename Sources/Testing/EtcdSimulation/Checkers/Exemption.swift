// What the checkers let pass, because the promises leave it out. A run records those that it has used, and each series has ceilings.

package enum Exemption: String, Sendable, CaseIterable {
    /// The state of an unproven member has differed from a sound member's at the same entry; see `HarmMarks.isUnproven`.
    case unprovenMember
    /// Most voters are unproven, so they may confirm wrong data, and outvote a sound member.
    case wrongMajority
    /// The keys of a confirmed member have come to differ, because its leases were wrong.
    case wrongLeases
    /// A confirmed member has wrong password hashes, and withholds copies because of them.
    case disputedPasswords
    /// A harmed revision of a compaction leaves rows behind, which the member can tell from compacted ones only after the compaction.
    case harmedCompaction
    /// A damaged member still advises a backup, just after all sound voters have needed its snapshot.
    case outdatedAdvice
    /// A member goes on without a deleted segment, which a new segment and a snapshot have made obsolete.
    case obsoleteSegment
    /// No checksum covers the peer URLs in a database.
    case harmedPeerURL
    /// `Durability` forgets the promises of a member whose log was harmed.
    case lostRecords
    /// The checkers that follow one history are off.
    case severalClusters

    // These end the run.

    /// Nothing tells a changed storage version from a real one.
    case harmedVersion
    /// No sound majority can contradict a harmed database that is ahead of its log, at an index and term that no batch has given it.
    case believedDatabase
    /// Too many logs or databases are lost for the cluster to heal.
    case needsBackup
    /// A new member's log begins after the end of the others' backups, and only an operator can give up the entries after that gap.
    case gapInBackup
}

extension Violation {
    /// Ends a run that no promise covers any more. It does not count as a failure.
    static func end(_ exemption: Exemption) -> Violation { Violation(checker: "exemption", text: exemption.rawValue, exemption: exemption) }
}
