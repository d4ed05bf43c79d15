import EtcdAdmission
import EtcdBase
import Testing

@Suite("The size of the log's slots")
struct LogCapacityTests {
    private func time(_ seconds: Double) -> Instant { Instant(nanoseconds: UInt64(seconds * 1e9)) }

    @Test("there are several callers for some time after two have met")
    func contention() {
        var contention = Contention()
        // The member's own proposals have no address.
        let shared = [("a", 1), ("", 1), ("b", 2), ("a", 2), ("a", 31), ("a", 32.1)].map { address, seconds in
            contention.arrived(CallerName(user: nil, address: address), now: time(seconds))
            return contention.exists(at: time(seconds))
        }
        #expect(shared == [false, false, true, true, true, false])
    }

    /// Writes fifty batches to a log that needs `latency` seconds for each, besides the time for its bytes.
    /// - Returns: the duration of the last batch.
    private func settle(_ window: inout LogCapacity, from start: Double, latency: Double, bytesPerSecond: Double) -> Double {
        var (now, duration) = (start, 0.0)
        for _ in 0..<50 {
            let bytes = window.bytes(at: time(now))
            window.began(1, now: time(now))
            duration = latency + Double(bytes) / bytesPerSecond
            now += duration
            window.ended(1, used: bytes, now: time(now))
        }
        return duration
    }

    @Test("with several callers, a write waits a few milliseconds, whatever the disk's rate", arguments: [100e6, 400e6, 1200e6])
    func severalCallers(bytesPerSecond: Double) {
        var window = LogCapacity()
        #expect((0.005...0.009).contains(settle(&window, from: 1, latency: 0.0003, bytesPerSecond: bytesPerSecond)))
    }

    @Test("with distant members, a write waits about as long as it travels")
    func distantMembers() {
        var window = LogCapacity()
        #expect((0.06...0.07).contains(settle(&window, from: 1, latency: 0.03, bytesPerSecond: 100e6)))
    }

    @Test("writes that wait behind others do not enlarge the window, but a disk that has become slower does")
    func slowerDisk() {
        var window = LogCapacity()
        // The first multiple of ten seconds is at 8 by the clock.
        window.unixOffset = 1_000_000_002_000_000_000
        _ = settle(&window, from: 1, latency: 0.0003, bytesPerSecond: 100e6)
        #expect(settle(&window, from: 2, latency: 0.03, bytesPerSecond: 100e6) < 0.033)
        #expect(settle(&window, from: 8, latency: 0.03, bytesPerSecond: 100e6) > 0.06)
    }
}
