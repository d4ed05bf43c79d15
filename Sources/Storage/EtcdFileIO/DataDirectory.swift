// The layout of a member's data directory.
//
// Go etcd logs a warning for each unknown file in `member/snap`, so lasting files of our own lie in `member`.

import EtcdBase

package struct DataDirectory: Sendable, Equatable {
    package static let memberName: String = "member"
    /// A restore builds `member` in this directory, and moves it up last.
    package static let stagingName: String = "restore.tmp"
    /// With a number, the name of data that were set aside.
    package static let copyPrefix: String = "member.aside."
    /// The same within a directory that has to stay in its place.
    package static let innerCopyPrefix: String = ".aside."

    package let path: String
    package let member: String
    package let snapshots: String
    package let wal: String

    /// - Parameter wal: the log's directory, if it is not the usual one.
    package init(_ path: String, wal: String = "") {
        self.path = path
        member = join(path, Self.memberName)
        snapshots = member + "/snap"
        self.wal = wal.isEmpty ? join(path, "member/wal") : wal.trimmingFinalSlashes
    }

    /// The layout of data that were set aside.
    package init(member: String, snapshots: String, wal: String) {
        path = member
        self.member = member
        self.snapshots = snapshots
        self.wal = wal
    }

    /// Where the log is without `--wal-dir`.
    package var defaultWAL: String { member + "/wal" }
    package var database: String { snapshots + "/db" }
    package var keyIndex: String { member + "/key-index" }

    /// A checked copy of another member's database, while the old one is moved aside.
    package var repairedDatabase: String { member + "/db.repaired" }
    /// With the index of the copy that replaced it, the path of a database that may be the last one with its data.
    package var keptDatabasePrefix: String { member + "/db.damaged-" }
}

/// Joins paths as Go does: without a doubled slash, and without `./` in front.
package func join(_ directory: String, _ rest: String) -> String {
    var directory = directory[...]
    while directory.hasPrefix("./") { directory = directory.dropFirst(2) }
    while directory.count > 1, directory.hasSuffix("/") { directory = directory.dropLast() }
    if directory.isEmpty || directory == "." { return rest }
    return directory == "/" ? "/" + rest : "\(directory)/\(rest)"
}
