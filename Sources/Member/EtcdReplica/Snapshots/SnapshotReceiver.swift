// Receives the database of a leader's snapshot. It is written beside the current one under a temporary name, and renamed to
// `<index>.snap.db` only when it is complete, checked and durable. Only then may Raft get the snapshot's message. A copy for a
// repair gets a name of its own, see `RepairFiles`.
//
// A receiver that is dropped without `finish` or `abandon` leaves a `tmp` file, which the next start removes.

package import EtcdBase
package import EtcdFileIO
package import EtcdRaftMessages
import EtcdWAL

package struct SnapshotReceiver: ~Copyable {
    private let fileSystem: any FileSystem
    private let files: SnapshotFiles
    private let temporary: String
    private let file: any File
    private let index: LogIndex
    /// The final path of a copy; nil for a leader's snapshot.
    private let copyPath: String?
    private var writer: SequentialWriter

    /// The bytes received so far.
    package var sizeBytes: UInt64 { writer.sizeBytes }

    /// - Parameters:
    ///   - directory: the member's snapshot directory.
    ///   - message: the message that precedes the database.
    ///   - number: distinguishes databases that are received at the same time.
    package init(_ fileSystem: any FileSystem, directory: String, for message: Message, number: UInt64) throws(FileError) {
        self.fileSystem = fileSystem
        files = SnapshotFiles(fileSystem, directory: directory)
        temporary = files.temporaryPath(number: number)
        index = message.snapshot?.metadata.index ?? 0
        copyPath = RepairCopy(message).map(RepairFiles(fileSystem, snapshotDirectory: directory).received)
        file = try fileSystem.open(temporary, .createOrTruncate)
        writer = SequentialWriter(file)
    }

    package mutating func append(_ bytes: Bytes) throws(FileError) {
        try writer.append(bytes)
    }

    /// Makes the database durable under its final name. Removes it if this fails, because the leader then sends it again.
    package consuming func finish() throws(FileError) {
        defer { file.close() }
        do throws(FileError) {
            try writer.finish()
            if let copyPath {
                try fileSystem.rename(temporary, to: copyPath)
            } else {
                try ReceivedDatabase.check(temporary, fileSystem)
                try files.installDatabase(from: temporary, index: index)
            }
        } catch {
            try? fileSystem.remove(temporary)
            throw error
        }
    }

    /// Removes the incomplete database, because the sender has disconnected.
    package consuming func abandon(_ fileSystem: any FileSystem) {
        file.close()
        try? fileSystem.remove(temporary)
    }
}
