// The files for which `--backup-command` has to run. It runs for one file after the other, in the order in which they were
// finished.

import EtcdBase
import EtcdThreads

/// Has no clock: `BackupCommandRunner` passes the time and runs the command.
struct BackupCommandQueue {
    /// The command is ended after this time. Copying a large snapshot to a distant store takes long.
    static let timeout = Duration.seconds(3600)

    /// The names of the files, the next one first.
    private(set) var names: [String] = []
    private var due = Instant(nanoseconds: 0)
    private var pause = RetryPause(Duration.seconds(1) ... .seconds(300))

    mutating func add(_ new: [String]) { names += new.filter { !names.contains($0) } }

    /// Drops files that do not exist any more.
    mutating func remove(_ old: [String]) { names.removeAll { old.contains($0) } }

    /// The file for which the command has to run now; nil if there is none.
    ///
    /// Drops files that are gone, because the command would fail for them again and again, and the other files would wait. Operators
    /// can remove files, and a member removes those of another one that has stopped.
    /// - Parameter exists: whether the file with this name exists.
    mutating func next(now: Instant, exists: (String) -> Bool = { _ in true }) -> String? {
        if now < due { return nil }
        names = Array(names.drop { !exists($0) })
        return names.first
    }

    mutating func succeeded(_ name: String) {
        names.removeAll { $0 == name }
        pause.succeeded()
    }

    /// Ends the pause after a failure.
    mutating func retryNow() { due = Instant(nanoseconds: 0) }

    /// Records that the command has failed for the first file. Returns the time until it runs again for this file.
    mutating func failed(now: Instant) -> Duration {
        let wait = pause.failed()
        due = now + wait
        return wait
    }
}
