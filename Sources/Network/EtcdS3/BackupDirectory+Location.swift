// Opens a backup wherever it is.

package import EtcdBackup
import EtcdFileIO
import EtcdThreads

extension BackupDirectory {
    /// For one operation that reads or prunes.
    /// - Parameters:
    ///   - location: a path, or the URL of a bucket.
    ///   - variables: take the place of those of this process.
    package init(
        location: String, key: BackupKey?, usesInstanceRole: Bool, variables: [String: String] = [:]
    ) throws(BucketURL.Problem) {
        guard let url = try BucketURL(location) else {
            self.init(location, fileSystem: POSIXFileSystem(), key: key)
            return
        }
        let environment: [String: String] = ProcessEnvironment.variables.merging(variables) { $1 }
        self.init(S3Store(url, environment: environment, usesInstanceRole: usesInstanceRole), key: key)
    }
}
