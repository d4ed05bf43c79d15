// Decides when changes of the key index wait for old views of it, which keep the replaced leaves in memory.

import EtcdBase

package struct IndexCopies: Sendable {
    /// A view that a slow client or a hanging disk keeps for longer must not stop the member for good.
    private static let waitMax: Duration = .seconds(15)

    /// Nil without a limit of memory.
    package var bytesMax: Int?
    private var fullSince: Instant?
    private var hasWaitedTooLong: Bool = false

    package func areTooMany(bytes: @autoclosure () -> Int) -> Bool {
        guard let bytesMax, !hasWaitedTooLong else { return false }
        return bytes() > bytesMax
    }

    /// Whether the threads that hold views should work without pauses.
    package func areMany(bytes: Int) -> Bool { bytes > (bytesMax ?? .max) / 2 }

    mutating func tick(bytes: Int, now: Instant) {
        fullSince = bytes > bytesMax ?? .max ? fullSince ?? now : nil
        hasWaitedTooLong = fullSince.map { now - $0 > Self.waitMax } ?? false
    }
}
