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

    @Test("several callers get a window that fits the duration of a write", arguments: [(0.0003, 2), (0.005, 16), (0.1, 128)])
    func severalCallers(duration: Double, proposals: Int) {
        var window = LogWindow()
        for round in 0..<2 { _ = fill(&window, ["a", "b"], at: 1 + 0.2 * Double(round), taking: duration) }
        #expect(fill(&window, ["a", "b"], at: 2, taking: duration) == proposals * Self.proposalBytes)
    }

    @Test("the narrow window takes as many proposals as the typical write needs, although some are much faster")
    func unevenDisk() {
        var window = LogWindow()
        _ = fill(&window, ["a", "b"], at: 1, taking: 0.0003)
        for round in 1...100 { _ = fill(&window, ["a", "b"], at: 1 + 0.01 * Double(round), taking: round == 1 ? 0.0003 : 0.005) }
        window.sparseCallerWrote(isAdmitted: true)
        var count = 0
        while window.hasCapacity {
            window.add(UInt64(count), bytes: 100)
            count += 1
        }
        #expect((190...200).contains(count))
    }

    @Test("writes that wait behind others do not enlarge the window, but a disk that has become slower does")
    func slowerDisk() {
        var window = LogWindow()
        // The first multiple of ten seconds is at 8 by the clock.
        window.unixOffset = 1_000_000_002_000_000_000
        for seconds in [1, 1.5] { _ = fill(&window, ["a", "b"], at: seconds, taking: 0.0003) }
        for second in 2...8 { #expect(fill(&window, ["a", "b"], at: Double(second), taking: 0.005) == LogWindow.bytesMin) }
        #expect(fill(&window, ["a", "b"], at: 9, taking: 0.005) == 16 * Self.proposalBytes)
    }
}
