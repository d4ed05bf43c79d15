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
    var isStalled: Bool = false
    var isFitToLead: Bool = true
    var applied: LogIndex = 0
    /// The members that it has not heard for two election timeouts.
    var unheard: Set<MemberID> = []
    /// Those with which it has exchanged vitals without a break for a while.
    var steady: Set<MemberID> = []

    func isSlow(beside other: Vitals) -> Bool { Self.isSlow(sync, beside: other.sync) || Self.isSlow(lateness, beside: other.lateness) }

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
        return writer.bytes
    }

    init(decoding bytes: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            switch field.number {
            case 1: sync = .nanoseconds(Int64(clamping: try reader.uint64(field)))
            case 2: lateness = .nanoseconds(Int64(clamping: try reader.uint64(field)))
            case 3: isStalled = try reader.bool(field)
            case 4: isFitToLead = try !reader.bool(field)
            case 5: applied = try reader.uint64(field)
            case 6: unheard.insert(try reader.uint64(field))
            case 7: steady.insert(try reader.uint64(field))
            default: try reader.skip(field)
            }
        }
    }
}
