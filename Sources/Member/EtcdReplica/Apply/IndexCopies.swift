// Decides when changes of the key index wait for old views of it, which keep the replaced leaves and lists in memory.

import EtcdBase

package struct IndexCopies: Sendable {
    private struct Wait: Sendable {
        /// A view that a slow client or a hanging disk keeps for longer must not stop the member for good.
        private static let durationMax: Duration = .seconds(15)

        private var since: Instant?
        private(set) var isTooLong: Bool = false

        mutating func tick(isNeeded: Bool, now: Instant) {
            since = isNeeded ? since ?? now : nil
            isTooLong = since.map { now - $0 > Self.durationMax } ?? false
        }
    }

    /// Nil without a limit of memory.
    package var bytesMax: Int?
    private var writes: Wait = Wait()
    private var compaction: Wait = Wait()

    package func areTooMany(bytes: @autoclosure () -> Int) -> Bool {
        guard let bytesMax, !writes.isTooLong else { return false }
        return bytes() > bytesMax
    }

    /// Whether the threads that hold views should work without pauses.
    package func areMany(bytes: Int) -> Bool { bytes > (bytesMax ?? .max) / 2 }

    /// A compaction waits before the writes do, so that it is not the reason why they wait.
    package func holdCompaction(bytes: Int) -> Bool { areMany(bytes: bytes) && !compaction.isTooLong || areTooMany(bytes: bytes) }

    mutating func tick(bytes: Int, now: Instant) {
        writes.tick(isNeeded: bytes > bytesMax ?? .max, now: now)
        compaction.tick(isNeeded: areMany(bytes: bytes), now: now)
    }
}
