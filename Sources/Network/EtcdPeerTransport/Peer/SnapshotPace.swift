// Leaves time for the leader's other work while it sends a snapshot.

import EtcdAdmission
import NIOCore

/// Pauses the transfer for a fifth of the time. The network and the disk are then free for messages to other members and for other
/// reads.
struct SnapshotPace {
    /// The minimum time between two pauses. After less time, the pause would be too short for timers, which have a precision of a
    /// millisecond.
    private static let sliceMin = TimeAmount.milliseconds(20)
    /// The minimum number of bytes between two pauses. After fewer bytes, the pause would end before the system has sent the bytes
    /// that it still holds.
    private static let sliceBytesMin = 16 * PeerLimit.snapshotUnsent
    private static let pauseMax = TimeAmount.seconds(Int64(Limits.backgroundPauseSeconds))

    private var resumed: NIODeadline
    private var bytes = 0

    init(now: NIODeadline) { resumed = now }

    /// To be called after each piece.
    /// - Returns: the pause before the next piece; nil if it can be sent at once.
    mutating func pause(after pieceBytes: Int, now: NIODeadline) -> TimeAmount? {
        bytes += pieceBytes
        let busy = now - resumed
        if busy < Self.sliceMin || bytes < Self.sliceBytesMin { return nil }
        let pause = min(TimeAmount.nanoseconds(busy.nanoseconds / Int64(Limits.snapshotWorkPerPause)), Self.pauseMax)
        resumed = now + pause
        bytes = 0
        return pause
    }
}
