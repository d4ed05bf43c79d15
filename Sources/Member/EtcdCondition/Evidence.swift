// What the detectors of a member report. They decide nothing themselves.

package import EtcdBase

/// How a member's data differ from those of a majority of the voters.
package struct MemberCorruption: Sendable, Equatable {
    /// The majority had other keys at this revision.
    package let revision: Int64
    /// Whether the majority had another revision after the same entry, and nothing shows that it ever had this member's. The two may
    /// come from different restores.
    package let hasOtherRevision: Bool

    package init(revision: Int64, hasOtherRevision: Bool = false) {
        self.revision = revision
        self.hasOtherRevision = hasOtherRevision
    }

    /// The majority had other users or roles. No hash of keys can disprove that, so its revision is one that no store reaches.
    package static let users: MemberCorruption = MemberCorruption(revision: .max)

    package var isOfUsers: Bool { revision == Self.users.revision }

    package var cause: String {
        "its " + (isOfUsers ? "users and roles" : "keys at revision \(revision)") + " differ from those of a majority"
    }
}

/// The texts name no key, because everybody may read them.
package enum Evidence: Sendable, Equatable {
    /// A row does not match its checksum, or a page is malformed.
    case damaged(String)
    /// The database could not be loaded at the start. The state is an empty one.
    case unloadable(String)
    /// A commit has met a damaged page, so the database accepts no more changes.
    case unwritable(String)
    /// The same, because the open file is no longer in the data directory, and cannot be written back.
    case unlinked(String)
    /// A damaged row decides the effect of this entry.
    case unappliable(LogIndex, String)
    /// Whether no row has a checksum that was made from the file and that no majority has confirmed since.
    case rows(areConfirmed: Bool)
    /// The same for authentication, users and roles.
    case users(areConfirmed: Bool)
    /// A majority has the same keys, but runs releases that cannot compare users and roles.
    case usersIncomparable

    case outvoted(MemberCorruption)
    /// The same, after this member has skipped an entry. Checksums say nothing about what was never written.
    case missedEntry(MemberCorruption)
    /// A majority has the same keys at this revision. `Int64.max` stands for the newest keys together with the users and roles.
    case agreed(revision: Int64)
    /// A voter with other data than this leader, while no majority says who is right.
    case rival(MemberID?)
    /// The last comparison has found a difference that does not make this member corrupt.
    case mismatch(Finding.Code?)
    /// Whether this member is the only voter, and so the majority.
    case voters(isAlone: Bool)
    /// Whether the alarm CORRUPT names this member.
    case alarm(isOn: Bool)

    /// Whether another member's copy is on its way, which has to contain everything that is applied.
    case copy(isAwaited: Bool)
    /// Another member's database has replaced this one.
    case replaced
}
