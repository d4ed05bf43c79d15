// What forbids a start, although no file is damaged.

import EtcdBase
import EtcdCondition
package import EtcdFileIO

package enum StartObstacle: Sendable, Equatable {
    case unfinishedRestore
    /// `recover` has begun to set the member's data aside.
    case unfinishedRecovery
    /// The log of a restore lies in `member/wal`, and `--wal-dir` names another directory. An old log there would apply the entries again
    /// that the restore was meant to undo, and would bring back the old cluster's IDs.
    case unusedLog(isBesideOther: Bool)
    /// Forbids only a bootstrap, after which clients would find all keys gone.
    case dataNearby(NearbyData)
    /// The directory is that of a v2 proxy.
    case proxy(isBesideMember: Bool)
    case newerNote(String)

    /// The message of the last line in the log.
    package var headline: String {
        switch self {
        case .unfinishedRestore, .unfinishedRecovery: "refusing to start on an unfinished restore"
        case .unusedLog(false): "refusing to start a restored member without its log"
        case .unusedLog(true): "refusing to start a restored member with an old log"
        case .dataNearby: "refusing to start empty beside existing data"
        case .proxy(true): "invalid datadir; both member and proxy directories exist"
        case .proxy(false): "v2 http proxy has already been deprecated in 3.6"
        case .newerNote: "bootstrap failed"
        }
    }

    package func text(_ layout: DataDirectory) -> String {
        let inside = layout.defaultWAL
        let logs = "\(inside) has the log of a restore, but --wal-dir=\(layout.wal) has"
        return switch self {
        case .unfinishedRestore:
            "a restore into \(layout.path) has not finished, as \(DataDirectory.stagingName) shows; " + Remedy.advice(.unfinishedRestore)
        case .unfinishedRecovery: "a recovery of \(layout.path) has not finished; repeat `etcdutl recover`, which finds the old data"
        case .unusedLog(false): "\(logs) none; move the files of \(inside) there, or start without --wal-dir"
        case .unusedLog(true):
            "\(logs) another log, which would undo the restore; move the files of \(layout.wal) away and put the files of \(inside) in "
                + "their place, or start without --wal-dir. "
                + "If \(layout.wal) began as a copy of the restored log, move \(inside) away instead"
        case .dataNearby(let data): "the data directory \(layout.path) has no member, but " + data.text
        case .proxy: headline
        case .newerNote(let path): Remedy.advice(.unreadableNote(path))
        }
    }
}

/// Another data directory, directly above or below the member's.
package struct NearbyData: Sendable, Equatable {
    package let path: String
    let isSearchable: Bool

    package var text: String {
        let moved: String = isSearchable ? DataDirectory(path).member : path
        return "\(path) has etcd's data. To use them, set --data-dir=\(path.shellWord), or data-dir in the configuration file. "
            + "To start empty, stop any member that uses them, run `mv \(moved.shellWord) \((moved + ".old").shellWord)`, "
            + "and start this member again"
    }
}
