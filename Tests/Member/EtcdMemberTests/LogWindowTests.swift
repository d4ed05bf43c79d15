import EtcdBase
import Testing

@testable import EtcdMember

@Suite("The proposals that a member has on their way through the log")
struct LogWindowTests {
    private static let proposalBytes = 64 << 10

    /// Lets the callers write in turn until the window is full, and then applies everything.
    /// - Returns: the bytes that the window has taken.
    private func fill(_ window: inout LogWindow, _ callers: [String], at seconds: Double, taking duration: Double) -> Int {
        var count = 0
        while true {
            for caller in callers { window.arrived(from: CallerName(user: nil, address: caller), now: .seconds(seconds)) }
            guard window.hasCapacity else { break }
            window.add(UInt64(count), bytes: Self.proposalBytes)
            count += 1
        }
        for id in 0..<count { window.remove(UInt64(id), bytes: Self.proposalBytes, now: .seconds(seconds + duration)) }
        return count * Self.proposalBytes
    }

    @Test("a single caller has the largest window, also some time after others have stopped writing")
    func singleCaller() {
        var window = LogWindow()
        // The member's own proposals have no address.
        #expect(fill(&window, ["a", ""], at: 1, taking: 0.0001) == LogWindow.bytesMax)
        #expect(fill(&window, ["b", "a"], at: 2, taking: 0.0001) == LogWindow.bytesMin)
        #expect(fill(&window, ["a"], at: 31, taking: 0.0001) == LogWindow.bytesMin)
        #expect(fill(&window, ["a"], at: 32.1, taking: 0.0001) == LogWindow.bytesMax)
    }

    /// Lets two callers write fifty batches to a log that needs `latency` seconds for each, besides the time for its bytes.
    /// - Returns: the duration of the last batch.
    private func settle(_ window: inout LogWindow, from start: Double, latency: Double, bytesPerSecond: Double) -> Double {
        var (now, duration) = (start, 0.0)
        for _ in 0..<50 {
            var trial = window
            duration = latency + Double(fill(&trial, ["a", "b"], at: now, taking: 0)) / bytesPerSecond
            _ = fill(&window, ["a", "b"], at: now, taking: duration)
            now += duration
        }
        return duration
    }

    @Test("with several callers, a write waits a few milliseconds, whatever the disk's rate", arguments: [100e6, 400e6, 1200e6])
    func severalCallers(bytesPerSecond: Double) {
        var window = LogWindow()
        #expect((0.005...0.009).contains(settle(&window, from: 1, latency: 0.0003, bytesPerSecond: bytesPerSecond)))
    }

    @Test("with distant members, a write waits about as long as it travels")
    func distantMembers() {
        var window = LogWindow()
        #expect((0.06...0.07).contains(settle(&window, from: 1, latency: 0.03, bytesPerSecond: 100e6)))
    }

    @Test("writes that wait behind others do not enlarge the window, but a disk that has become slower does")
    func slowerDisk() {
        var window = LogWindow()
        // The first multiple of ten seconds is at 8 by the clock.
        window.unixOffset = 1_000_000_002_000_000_000
        _ = settle(&window, from: 1, latency: 0.0003, bytesPerSecond: 100e6)
        #expect(settle(&window, from: 2, latency: 0.03, bytesPerSecond: 100e6) < 0.033)
        #expect(settle(&window, from: 8, latency: 0.03, bytesPerSecond: 100e6) > 0.06)
    }
}
