import EtcdBase
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdMetrics
@testable import EtcdServer

@Suite("Work on the member's event loop")
struct WorkScheduleTests {
    @Test("work that is already scheduled is not scheduled again, until it runs")
    func once() {
        let eventLoop = EmbeddedEventLoop()
        let schedule = WorkSchedule(eventLoop)
        var runs: [String] = []
        schedule.add(.iteration) {
            runs.append("first")
            schedule.add(.iteration) { runs.append("third") }
        }
        schedule.add(.iteration) { runs.append("second") }
        schedule.add(.applying) { runs.append("other work") }
        #expect(runs.isEmpty)
        eventLoop.run()
        #expect(runs == ["first", "other work", "third"])
    }

    @Test("work can wait for a time, or until the event loop has served its sockets")
    func delay() {
        let eventLoop = EmbeddedEventLoop()
        let schedule = WorkSchedule(eventLoop)
        var runs: [String] = []
        schedule.add(.compactionSlice, .after(.milliseconds(10))) { runs.append("slice") }
        schedule.add(.applying, .afterSockets) { runs.append("applying") }
        eventLoop.run()
        #expect(runs.isEmpty)
        eventLoop.advanceTime(by: .milliseconds(1))
        #expect(runs == ["applying"])
        eventLoop.advanceTime(by: .milliseconds(9))
        #expect(runs == ["applying", "slice"])
    }

    @Test("timers that begin at different times are due together, and one may cancel the rest")
    func commonTimes() {
        let eventLoop = EmbeddedEventLoop()
        let schedule = WorkSchedule(eventLoop)
        var times: [UInt64] = []
        schedule.every(.milliseconds(100)) { if times.count == 2 { schedule.cancelTimers() } }
        schedule.every(.nanoseconds(.max)) { times.append(0) }
        eventLoop.advanceTime(by: .milliseconds(130))
        schedule.every(.milliseconds(100)) { times.append(eventLoop.now.uptimeNanoseconds / 1_000_000) }
        eventLoop.advanceTime(by: .seconds(1))
        #expect(times == [200, 300])
    }

    @Test("a timer does not make up for the times that it has missed")
    func missedTimes() {
        let eventLoop = EmbeddedEventLoop()
        let schedule = WorkSchedule(eventLoop)
        var times: [UInt64] = []
        schedule.every(.milliseconds(100)) {
            times.append(eventLoop.now.uptimeNanoseconds / 1_000_000)
            if times.count == 1 { eventLoop.advanceTime(by: .milliseconds(350)) }
        }
        eventLoop.advanceTime(by: .milliseconds(650))
        schedule.cancelTimers()
        #expect(times == [100, 500, 600])
    }

    @Test("a tick counts as late even if the one before was as late, and if others were left out")
    func lateTicks() {
        var metrics = MemberMetrics()
        var expected = metrics.tickDelay
        let start = Instant(nanoseconds: 0)
        for (due, now, late) in [(100, 180, 0.08), (200, 280, 0.08), (300, 300, 0), (700, 700, 0.3)] {
            metrics.recordTick(at: start + .milliseconds(now), due: start + .milliseconds(due), interval: .milliseconds(100))
            expected.observe(late)
        }
        #expect(metrics.tickDelay.counts == expected.counts)
    }

    @Test("timers run until they are cancelled")
    func timers() {
        let eventLoop = EmbeddedEventLoop()
        let schedule = WorkSchedule(eventLoop)
        var ticks = 0
        schedule.every(.seconds(1)) { ticks += 1 }
        eventLoop.advanceTime(by: .seconds(3))
        #expect(ticks == 3)
        schedule.cancelTimers()
        eventLoop.advanceTime(by: .seconds(3))
        #expect(ticks == 3)
    }
}
