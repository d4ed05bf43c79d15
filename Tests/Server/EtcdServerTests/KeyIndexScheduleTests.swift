import EtcdBase
import Testing

@testable import EtcdServer

@Suite("When a running member saves its key index")
struct KeyIndexScheduleTests {
    private static func time(_ seconds: Int64) -> Instant { Instant(nanoseconds: 0) + .seconds(seconds) }

    private static func isDue(_ schedule: KeyIndexSchedule, at seconds: Int64, journalBytes: UInt64? = 1 << 30, keys: Int = 0) -> Bool {
        schedule.isDue(journalBytes: journalBytes, keyCount: keys, now: time(seconds))
    }

    @Test("at most every five minutes, if the journal is long or lacks commits")
    func schedule() {
        var schedule = KeyIndexSchedule(now: Self.time(0))
        #expect(!Self.isDue(schedule, at: 59) && Self.isDue(schedule, at: 60))
        schedule.ended(now: Self.time(60))
        #expect(!Self.isDue(schedule, at: 359) && Self.isDue(schedule, at: 360))
        #expect(!Self.isDue(schedule, at: 900, journalBytes: 1 << 20) && Self.isDue(schedule, at: 900, journalBytes: 2 << 20))
        #expect(!Self.isDue(schedule, at: 900, journalBytes: 2 << 20, keys: 1_000_000))
        #expect(Self.isDue(schedule, at: 900, journalBytes: nil, keys: 1_000_000))
    }
}
