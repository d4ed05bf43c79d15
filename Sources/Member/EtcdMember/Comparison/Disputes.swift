// Remembers which parts of this member's data other voters dispute. A copy would give this member's side a second vote, and so decide
// the dispute without knowing who is right.

import EtcdBase

struct Disputes: Sendable {
    private struct Part: Sendable {
        /// Whether the last majority had this member's value; nil if there was none.
        private var hasWon: Bool?
        /// The voters whose last answer had another value. Silence takes nothing back.
        private var rivals: Set<MemberID> = []

        var isDisputed: Bool { hasWon.map { !$0 } ?? !rivals.isEmpty }
        var isBacked: Bool { hasWon == true }

        mutating func record(_ verdict: Verdict, _ round: DigestRound) {
            rivals = rivals.filter { round.voters.contains($0) && !round.hasAnswered($0) }.union(verdict.opponents)
            if !verdict.isUndecided {
                hasWon = verdict == .agreed
            } else if round.hasOnlyCopy, verdict.opponents.isEmpty {
                hasWon = true
            }
        }
    }

    private var users: Part = Part()
    private var passwords: Part = Part()
    private var members: Part = Part()
    private var peerURLs: Part = Part()
    private var leases: Part = Part()
    /// After a start, nothing is known yet. A voter that lags gets these comparisons to catch up, but cannot put a repair off for ever.
    private var roundsLeft: Int = 3

    /// Why this member gives no copy; nil if no dispute is in the way.
    var obstacle: CopyAnswer? {
        if passwords.isDisputed { return .otherPasswords }
        if members.isDisputed || peerURLs.isDisputed { return .otherMembers }
        if leases.isDisputed { return .otherLeases }
        return users.isDisputed || roundsLeft > 0 ? .unconfirmed : nil
    }

    /// A wrong peer URL cuts the link to the voter that would dispute it. The asker is then the only witness, and without a database it
    /// takes no part in comparisons. Members that only one side lists are left out, because the other side may just be behind.
    func obstacle(ownURLs: [MemberID: Set<String>], askersURLs: [MemberID: Set<String>]) -> CopyAnswer? {
        let differ: Bool = ownURLs.contains { id, urls in askersURLs[id].map { $0 != urls } ?? false }
        return obstacle ?? (differ && !peerURLs.isBacked ? .otherMembers : nil)
    }

    mutating func record(_ round: DigestRound) {
        users.record(round.users, round)
        passwords.record(round.passwords, round)
        members.record(round.members, round)
        peerURLs.record(round.peerURLs, round)
        leases.record(round.leases, round)
        let isLagging: Bool = round.answers.values.contains { $0 == .refused(.later) || $0 == .refused(.unknown) }
        let isDecided: Bool = ![round.passwords, round.peerURLs, round.leases].contains(where: \.isUndecided)
        roundsLeft = isLagging && !isDecided ? max(0, roundsLeft - 1) : 0
    }
}
