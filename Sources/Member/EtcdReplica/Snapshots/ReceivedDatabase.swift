// Checks another member's database before it replaces this member's. The sender may be Go etcd, which checks nothing.

import EtcdBBolt
import EtcdFileIO
import EtcdMVCC
import EtcdStateMachine

enum ReceivedDatabase {
    /// Throws if the member could not load the file, or not commit to it. Changed values show only in a comparison.
    static func check(_ path: String, _ fileSystem: any FileSystem) throws(FileError) {
        var options: DatabaseOptions = DatabaseOptions()
        (options.readOnly, options.reservedMapBytes) = (true, 0)
        do {
            let database: Database = try Database.open(path, fileSystem: fileSystem, options: options)
            defer { database.close() }
            let reader: ReadTransaction = database.beginRead()
            _ = try reader.unusedPages {}
            try reader.checkRows()
            let limits: StateMachineLimits = StateMachineLimits(quotaBytes: 0, learnersMax: .max)
            _ = try StateMachine.load(reader, clusterID: 0, localID: 0, minimumTTL: 0, limits: limits) { _, _ in [] }
        } catch {
            throw FileError(operation: "check", path: "the received database", number: 0, reason: "\(error)")
        }
    }
}
