// When a member looks at its backup, and how far. Buckets charge for each page of a listing, and the newest logs and all snapshots are
// usually on the last one. So while all is well, most looks at a larger bucket leave the other pages out.

import EtcdBackup
import EtcdBase

struct LookSchedule {
    private static let looksPerRound: Int = 6
    /// Looks that need more pages than usual come less often.
    private static let restPerPage: Duration = .seconds(45)
    /// The further pages of a round's first look are paid for by the rest of the round.
    private static let credit: Duration = restPerPage * 2

    /// Nil before the first call of the host.
    var next: Instant?
    private var paidUntil: Instant = Instant(nanoseconds: 0)
    private var narrowLooksLeft: Int = 0
    /// The member's last entry at the recent looks, the oldest first.
    private(set) var indexes: [LogIndex]

    init(at index: LogIndex) { indexes = [index] }

    var isWideLookDue: Bool { narrowLooksLeft == 0 }

    /// - Parameter isUrgent: whether somebody may be waiting for a finding to end.
    mutating func looked(_ glance: BackupGlance, at index: LogIndex, now: Instant, interval: Duration, isUrgent: Bool) {
        indexes = indexes.suffix(Self.looksPerRound - 1) + [index]
        if glance.isWhole || isUrgent {
            narrowLooksLeft = 0
            next = now + interval
            return
        }
        narrowLooksLeft = (isWideLookDue ? Self.looksPerRound : narrowLooksLeft) - 1
        paidUntil = max(paidUntil, now) + Self.restPerPage * glance.requestCount
        next = now + max(interval, paidUntil - now - Self.credit)
    }
}
