// The facts with which the table of advice is asked.

package import EtcdBase

/// What decides about the remedy for a member, and what its commands need. Unknown values appear as placeholders in capitals.
package struct Circumstances: Sendable, Equatable {
    /// What the other voters could do for the member.
    package enum Others: Sendable, CaseIterable {
        /// The member is the only voter.
        case absent
        /// Nobody has asked them.
        case unknown
        /// Too few respond to remove the member, to go on without it, or to add its successor.
        case tooFew
        /// All are known to be damaged.
        case damaged
        case sound

        /// - Parameters:
        ///   - voters: the other voters.
        ///   - isSilentVoter: whether the member counts for the quorum that has to remove it, but does not take part.
        package init(_ voters: [(responds: Bool, isDamaged: Bool)], isSilentVoter: Bool = false) {
            let hasQuorum: Bool = 2 * voters.count(where: \.responds) > voters.count + 1
            if voters.isEmpty {
                self = .absent
            } else if voters.allSatisfy(\.isDamaged) {
                self = .damaged
            } else {
                // A cluster takes no new member while a voter is silent, so that one has to be replaced first.
                let takesSuccessor: Bool = isSilentVoter ? hasQuorum : voters.allSatisfy(\.responds)
                self = takesSuccessor && voters.contains { $0.responds && !$0.isDamaged } ? .sound : .tooFew
            }
        }
    }

    package enum Process: Sendable, Equatable, CaseIterable {
        /// Or nothing else is known.
        case running
        /// It runs, and has the database open, but the file is no longer in the data directory.
        case holdsUnlinkedDatabase
        /// A tool has read its files.
        case stopped
        case cannotStart
        /// Only `--auto-repair=false` keeps it from starting, or the cluster from electing a leader.
        case needsRepair
        /// The member was added, and has never run.
        case neverStarted
    }

    /// The paths on the member's machine. Empty ones are not set.
    package struct Paths: Sendable, Equatable {
        package var data: String = "DIRECTORY"
        package var database: String = "DATABASE"
        package var wal: String = ""
        package var backup: String = ""
        package var backupKey: String = ""
        package var spool: String = ""
        /// Whether `backup` is a bucket that needs `--backup-instance-role`.
        package var usesInstanceRole: Bool = false
        /// The further flags that reading the bucket needs, and those for writing to it.
        package var bucketFlags: [String: String] = [:]
        package var uploadFlags: [String: String] = [:]
        package var process: String = "/proc/PID"

        package init() {}
    }

    package var name: String
    package var id: MemberID
    package var peerURLs: [String]
    package var others: Others
    package var isReadReplica: Bool = false
    /// Whether the member's own repair runs, or can still be expected.
    package var repairsItself: Bool = false
    /// The difference between the other members for which they give this member no copy.
    package var sourcesDispute: Finding.Code?
    package var process: Process = .running
    /// Whether the member is known not to answer at the URLs that the finding is about.
    package var isUnreachable: Bool = false
    /// Whether the other learners leave a place for the member's successor, which begins as one.
    package var hasLearnerPlace: Bool = true
    /// False if the database is known to be lost, too.
    package var hasDatabase: Bool = true
    /// False if the log is known not to begin with the cluster's first entry.
    package var mayHaveAllEntries: Bool = true
    package var paths: Paths = Paths()
    /// The newest revision of the keys.
    package var revision: Int64?
    /// The histories in the backup that keep a restore from taking the member's.
    package var rivals: [String] = []

    package init(name: String, id: MemberID = 0, peerURLs: [String] = [], others: Others) {
        self.name = name
        self.id = id
        self.peerURLs = peerURLs
        self.others = others
    }

    /// For findings about the whole store.
    package init(revision: Int64?) {
        self.init(name: "", others: .unknown)
        self.revision = revision
    }

    /// A learner that has not started may belong to another replacement, which has to end first.
    /// - Parameter limit: `--max-learners`; nil if it is unknown.
    package static func hasLearnerPlace(startedLearners started: [Bool], limit: Int?) -> Bool {
        started.count < limit ?? .max && !started.contains(false)
    }
}
