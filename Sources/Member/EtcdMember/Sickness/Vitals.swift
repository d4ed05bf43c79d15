// What a member tells each other one about its speed and its links, twice in an election timeout.

import EtcdBase
import EtcdWireFormat

struct Vitals: Equatable {
    /// Below this, a difference between members is no reason for an election.
    static let slownessMin: Duration = .milliseconds(20)
    private static let slownessFactor: Int = 4

    /// The recent medians of the log's syncs, and of the time for which work has waited for the member's thread; nil if unknown.
    var sync: Duration?
    var lateness: Duration?
    /// Whether its log hangs, so that it gives no vote.
    var isStalled: Bool = false
    /// Whether a write of its database has lately taken so long that the next one may count as hanging.
    var hasSlowDatabase: Bool = false
    var isFitToLead: Bool = true
    var applied: LogIndex = 0
    /// What its volumes can still hold; nil if it does not know.
    var roomBytes: Int?
    /// The members that it has not heard for two election timeouts.
    var unheard: Set<MemberID> = []
    /// Those with which it has exchanged vitals without a break for a while.
    var steady: Set<MemberID> = []
    /// The sender's clock in nanoseconds, if it wants an `Echo`.
    var sentAt: UInt64?
    /// The time that the last `Echo` of each member has taken, with the waits for a processor at both ends.
    var roundTrips: [MemberID: Duration] = [:]

    var isStarved: Bool { lateness ?? .zero > Self.slownessMin }

    func isStarved(beside other: Vitals) -> Bool { Self.isSlow(lateness, beside: other.lateness) }

    static func isSlow(_ time: Duration?, beside other: Duration?) -> Bool {
        guard let time, let other else { return false }
        return time > slownessMin && time > other * slownessFactor
    }
}

extension Vitals {
    var encoded: Bytes {
        var writer = WireWriter()
        if let sync { writer.explicit(1, UInt64(clamping: sync.wholeNanoseconds)) }
        if let lateness { writer.explicit(2, UInt64(clamping: lateness.wholeNanoseconds)) }
        writer.field(3, isStalled)
        writer.field(4, !isFitToLead)
        writer.explicit(5, applied)
        for id in unheard.sorted() { writer.explicit(6, id) }
        for id in steady.sorted() { writer.explicit(7, id) }
        writer.field(8, hasSlowDatabase)
        if let sentAt { writer.explicit(9, sentAt) }
        for (id, time) in roundTrips.sorted(by: { $0.key < $1.key }) {
            writer.explicit(10, id)
            writer.explicit(11, UInt64(clamping: time.wholeNanoseconds))
        }
        if let roomBytes { writer.explicit(13, UInt64(roomBytes)) }
        return writer.bytes
    }

    init(decoding bytes: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(bytes)
        var target: MemberID = 0
        while let field = try reader.next() {
            switch field.number {
            case 1: sync = .nanoseconds(Int64(clamping: try reader.uint64(field)))
            case 2: lateness = .nanoseconds(Int64(clamping: try reader.uint64(field)))
            case 3: isStalled = try reader.bool(field)
            case 4: isFitToLead = try !reader.bool(field)
            case 5: applied = try reader.uint64(field)
            case 6: unheard.insert(try reader.uint64(field))
            case 7: steady.insert(try reader.uint64(field))
            case 8: hasSlowDatabase = try reader.bool(field)
            case 9: sentAt = try reader.uint64(field)
            case 10: target = try reader.uint64(field)
            case 11: roundTrips[target] = .nanoseconds(Int64(clamping: try reader.uint64(field)))
            case 13: roomBytes = Int(clamping: try reader.uint64(field))
            default: try reader.skip(field)
            }
        }
    }

    /// The immediate answer to vitals with `sentAt`. It travels like vitals, and has only a field that they lack.
    struct Echo: Equatable {
        let sentAt: UInt64

        init(sentAt: UInt64) { self.sentAt = sentAt }

        init?(decoding bytes: Bytes) {
            var reader = WireReader(bytes)
            guard let field = try? reader.next(), field.number == 12, let time = try? reader.uint64(field) else { return nil }
            sentAt = time
        }

        var encoded: Bytes {
            var writer = WireWriter()
            writer.explicit(12, sentAt)
            return writer.bytes
        }
    }
}
