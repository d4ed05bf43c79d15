// A call of etcdutl as the host of a restore: the real disk, a line of progress, and the flags for locks and keys.

package import EtcdBBolt
package import EtcdBackup
import EtcdBase
package import EtcdCommandLineKit
package import EtcdFileIO
package import EtcdRestore
import EtcdS3

extension Invocation: RestoreHost {
    package var disk: any FileSystem { POSIXFileSystem() }

    package func showing<Result>(_ label: String, total: UInt64, _ step: (@escaping Advance) throws -> Result) rethrows -> Result {
        let progress = Progress()
        let line = progress.show(label, total: total)
        defer { line.end() }
        return try step(progress.advance)
    }

    package func lockShared(_ path: String) throws(BBoltError) -> SharedLock? {
        try LockWait(self).run { () throws(BBoltError) in try SharedLock.take(path) }
    }

    package func backupKey() throws -> BackupKey? { try BackupKey(file: string(BackupCommands.keyFlag.name)) }

    package func handOver(_ path: String, toOwnerOf directories: [String]) {
        // A new volume may still belong to root.
        let owners = directories.compactMap(FileOwner.init(of:))
        if FileOwner.isRoot { owners.first { !$0.isRootUser }?.take(path) }
    }
}
