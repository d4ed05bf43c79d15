// Fills a new database file in a tool, which has no applier and no backend writer.

package import EtcdBBolt
package import EtcdBase
package import EtcdFileIO

package struct NewDatabase: ~Copyable {
    /// The size of the rows in one commit.
    private static let commitBytes: Int = 16 << 20

    private var committer: Committer
    private var backend: Backend

    package init(path: String, fileSystem: any FileSystem) throws(BBoltError) {
        var options: DatabaseOptions = DatabaseOptions()
        options.noSync = true
        let committer: Committer = try Committer(path: path, fileSystem: fileSystem, options: options)
        backend = try Backend(reader: committer.beginRead())
        self.committer = committer
    }

    package mutating func put(_ bucket: Bucket, key: Bytes, value: Bytes) { backend.put(bucket, key: key, value: value) }

    package mutating func putRevision(_ key: RevisionKey, value: Bytes) throws(BBoltError) {
        backend.putRevision(key, value: value)
        if backend.uncommittedBytes >= Self.commitBytes { try commit() }
    }

    /// Commits the last rows. The file is not synced yet.
    package consuming func finish() throws(BBoltError) -> Committer {
        try commit()
        return committer
    }

    private mutating func commit() throws(BBoltError) {
        let result: CommitResult = try committer.commit(backend.seal().map { [$0] } ?? [])
        backend.committed(through: result.through, reader: result.reader)
    }
}
