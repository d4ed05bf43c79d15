// Limits how long a full snapshot keeps a state of the database.

package import EtcdBBolt
package import EtcdBase
package import EtcdMVCC
import Synchronization

/// A reader of the database that another thread can take away. Until then, the database cannot use its old pages again, and its file
/// grows with each write. The thread for backups may hang while it writes, so the member's thread calls `revokeIfSlow`.
package final class RevocableReader: Sendable {
    /// The longest time in which the copy may make no progress.
    private static let pauseMax = Duration.seconds(60)

    private struct State {
        var reader: ReadTransaction? { didSet { check = nil } }
        /// Nil if nothing is left to check.
        var check: StoreCheck?
        /// How often the reader was used.
        var uses = 0
        /// The value of `uses` at the last check, and the time of the first check that found it.
        var seen: (uses: Int, since: Instant)
    }

    /// The size of the state that is read, in bytes.
    let sizeBytes: UInt64
    /// The copy ends when the database has more bytes than this.
    private let databaseBytesMax: UInt64
    private let state: Mutex<State>

    /// - Parameters:
    ///   - check: compares the state of `reader` with its checksums.
    ///   - quotaBytes: the quota of the database; 0 for none.
    package init(_ reader: ReadTransaction, check: StoreCheck? = nil, quotaBytes: UInt64, now: Instant) {
        let size = reader.sizeBytes
        sizeBytes = size
        // Half of the room below the quota remains for the writes after the copy.
        databaseBytesMax = size + (quotaBytes > size ? (quotaBytes - size) / 2 : size)
        state = Mutex(State(reader: reader, check: check, seen: (0, now)))
    }

    /// - Throws: `BackupInterruption.tooSlow` after the reader was taken away.
    func read<Result>(_ body: (ReadTransaction) throws -> Result) throws -> Result {
        let reader = state.withLock { state in
            state.uses += 1
            return state.reader
        }
        guard let reader else { throw BackupInterruption.tooSlow }
        return try body(reader)
    }

    /// Checks the next part of the database.
    /// - Returns: whether all of it is checked.
    /// - Throws: `BackupInterruption.corrupt` if it is damaged.
    func checkPart() throws -> Bool {
        guard var check = state.withLock({ $0.check }) else { return true }
        try read { _ in
            do throws(MVCCError) { try check.checkPart(isLastOfState: false) {} } catch { throw BackupInterruption.corrupt }
        }
        state.withLock { $0.check = check.isFinished || $0.reader == nil ? nil : check }
        return check.isFinished
    }

    /// To be called when the whole database is copied.
    func release() { state.withLock { $0.reader = nil } }

    /// Takes the reader away if the copy makes no progress, or if the database has grown too much meanwhile.
    /// - Parameter databaseBytes: the current size of the database.
    /// - Returns: whether the reader is still in use.
    package func revokeIfSlow(now: Instant, databaseBytes: UInt64) -> Bool {
        state.withLock { state in
            if state.uses != state.seen.uses { state.seen = (state.uses, now) }
            if now - state.seen.since >= Self.pauseMax || databaseBytes > databaseBytesMax { state.reader = nil }
            return state.reader != nil
        }
    }
}
