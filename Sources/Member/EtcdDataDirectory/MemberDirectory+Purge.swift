// Deletes what a running member no longer needs.

package import EtcdBase
package import EtcdFileIO
import EtcdWAL

extension MemberDirectory {
    package enum Surplus: CaseIterable, Sendable {
        case snapshots, segments
        /// Those of a leader that were never installed, because the member had all their entries by then. They are not counted, because
        /// several may wait to be installed, for example during a defragmentation.
        case databases
    }

    /// - Parameter kept: how many of the newest files stay; 0 for all.
    /// - Returns: the names of the deleted files.
    package func purge(_ surplus: Surplus, kept: (snapshots: Int, segments: Int), applied: LogIndex) throws(FileError) -> [String] {
        switch surplus {
        case .snapshots:
            try FilePurge(directory: layout.snapshots, suffix: ".snap", keep: kept.snapshots, respectsLocks: false).step(disk).removed
        case .segments: try FilePurge(directory: layout.wal, suffix: ".wal", keep: kept.segments, respectsLocks: true).step(disk).removed
        case .databases: try SnapshotFiles(disk, directory: layout.snapshots).removeDatabases(before: applied)
        }
    }
}
