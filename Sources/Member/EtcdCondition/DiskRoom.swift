// Whether a member has the room to join anew. Without it, the cluster would lose a voter, and get a learner that never catches up.

package struct DiskRoom: Sendable, Equatable {
    package struct Volume: Sendable, Equatable {
        let path: String
        let device: UInt64
        let freeBytes: UInt64

        package init(path: String, device: UInt64, freeBytes: UInt64) {
            self.path = path
            self.device = device
            self.freeBytes = freeBytes
        }
    }

    private let database: Volume?
    private let log: Volume?
    private let logBytes: UInt64
    private let reservedBytes: UInt64
    private let oldDatabaseBytes: UInt64

    /// - Parameters:
    ///   - database: nil if the file system does not report its size, and so for `log`.
    ///   - logBytes: what a new log allocates.
    ///   - reservedBytes: what a received database must leave free.
    package init(database: Volume?, log: Volume?, logBytes: UInt64, reservedBytes: UInt64, oldDatabaseBytes: UInt64) {
        self.database = database
        self.log = log
        self.logBytes = logBytes
        self.reservedBytes = reservedBytes
        self.oldDatabaseBytes = oldDatabaseBytes
    }

    /// What is missing, as a sentence; nil if everything fits.
    /// - Parameter databaseBytes: the size of the cluster's database; nil if the members run a release that does not tell it.
    package func shortage(databaseBytes: UInt64?, for purpose: String = "joining anew") -> String? {
        // The size comes from another process, and the sum must not overflow.
        let copyBytes: UInt64 = min(databaseBytes ?? oldDatabaseBytes, .max / 2) + reservedBytes
        let needs: [(Volume?, UInt64)] = [(database, copyBytes + (database?.device == log?.device ? logBytes : 0)), (log, logBytes)]
        for case (let volume?, let bytes) in needs where volume.freeBytes < bytes {
            return "waiting for room: the disk of \(volume.path) has \(volume.freeBytes / 1_000_000) MB free, and \(purpose) needs "
                + "\((bytes + 999_999) / 1_000_000) MB; free space on it, or enlarge it"
        }
        return nil
    }
}
