import EtcdBase
import Testing

@testable import EtcdMemberTasks

@Suite struct RepeatFilterTests {
    @Test("a wait deserves a warning after 30 seconds, also if its reason changes", arguments: [1000, 20])
    func overdue(secondsPerReason: Int) {
        var filter = RepeatFilter()
        var lines: [Int: Bool] = [:]
        for second in 0..<50 {
            let now = Instant(nanoseconds: 0) + .seconds(100 + second)
            if filter.admits("reason \(second / secondsPerReason)", now: now) { lines[second] = filter.isOverdue(now: now) }
        }
        #expect(lines == (secondsPerReason == 20 ? [0: false, 20: false, 40: true] : [0: false, 30: true]))
    }
}
