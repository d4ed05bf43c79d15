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
        location: String, key: BackupKey?, access: BucketAccess, variables: [String: String] = [:],
        warn: @escaping S3Store.Warning = { _, _ in }
    ) throws(BucketURL.Problem) {
        guard let url = try BucketURL(location) else {
            self.init(location, fileSystem: POSIXFileSystem(), key: key)
            return
        }
        var environment: [String: String] = ProcessEnvironment.variables.merging(variables) { $1 }
        // A token belongs to its key, and the variable for S3 would come before the given server.
        for (given, dependent) in [("AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"), ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3")]
        where variables[given] != nil {
            environment[dependent] = variables[dependent]
        }
        self.init(S3Store(url, environment: environment, access: access, warn: warn), key: key)
    }
}

extension BackupKey {
    /// - Returns: nil if the path is empty.
    package init?(file path: String) throws {
        if path.isEmpty { return nil }
        try self.init(contents: POSIXFileSystem().read(path), path: path) { (0..<BackupKey.byteCount).map { _ in .random(in: 0...255) } }
    }
}
