// Slows down work on another thread that nobody waits for.

import Dispatch
import EtcdAdmission
import EtcdThreads
import Synchronization

/// Pauses the calling thread in proportion to the time that it has worked.
final class BackgroundPace: Sendable {
    private static let pauseMax = Duration.seconds(Limits.backgroundPauseSeconds)
    private let pauseFactor: Int
    private let isStopping: Flag
    private let hurries: Flag
    /// When the thread continued after the last pause; nil before the first one.
    private let resumed = Mutex<UInt64?>(nil)

    /// - Parameters:
    ///   - pauseFactor: how many times longer than the work each pause is.
    ///   - isStopping: set when somebody waits for the end of the work. There are no more pauses then.
    ///   - hurries: set for a while, if the work keeps memory that the member needs, or a client waits for it.
    init(pauseFactor: Int = Limits.backgroundPausePerWork, until isStopping: Flag, unless hurries: Flag = Flag()) {
        self.hurries = hurries
        self.pauseFactor = pauseFactor
        self.isStopping = isStopping
    }

    func pause() {
        if isStopping.isSet { return }
        let now = DispatchTime.now().uptimeNanoseconds
        if !hurries.isSet, let resumed = resumed.withLock({ $0 }) {
            sleepThread(min(Duration.nanoseconds(Int64(now - resumed)) * pauseFactor, Self.pauseMax))
        }
        resumed.withLock { $0 = DispatchTime.now().uptimeNanoseconds }
    }
}
