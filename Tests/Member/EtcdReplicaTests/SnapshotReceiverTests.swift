// Tests that a received database gets its file name only after it is complete and durable.

import EtcdBBolt
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import Testing

@Suite("Snapshot receiver")
struct SnapshotReceiverTests {
    private func message(index: LogIndex) -> Message {
        Message(type: .snapshot, snapshot: Snapshot(metadata: SnapshotMetadata(confState: ConfState(), index: index, term: 2)))
    }

    /// A database whose root is its last page.
    private func image(bucket: Bytes = "other") throws -> [UInt8] {
        let disk = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: disk)
        let transaction = try database.beginWrite()
        try transaction.createBucketIfMissing(bucket).put("k", Bytes([0xFF]))
        try transaction.commit()
        return try disk.open("db", .read).read(count: Int(database.statistics.sizeBytes), at: 0)
    }

    @Test("a database that the member could not use never gets its name", arguments: ["key", "lease", "authUsers", "page"])
    func damaged(part: String) throws {
        let disk = SimulatedDisk(seed: 7)
        try disk.createDirectory("/snap", mode: 0o700)
        var image = try image(bucket: Bytes(part))
        if part == "page" { image[image.count - 4096 + 9] ^= 1 }
        #expect(throws: FileError.self) {
            var file = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 500), number: 1)
            try file.append(Bytes(image))
            try file.finish()
        }
        #expect(try disk.list("/snap").isEmpty)
    }

    @Test("the file gets its name only when it is complete, and then survives a power failure")
    func file() throws {
        let disk = SimulatedDisk(seed: 7)
        try disk.createDirectory("/snap", mode: 0o700)
        try disk.syncDirectory("/")
        var file = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 500), number: 1)
        let image = try image()
        try file.append(Bytes(Array(image[..<3000])))
        try file.append(Bytes(Array(image[3000...])))
        #expect(try !disk.exists("/snap/00000000000001f4.snap.db"))
        try file.finish()
        let contents = try disk.possibleCrash(seed: 11).contents(of: "/snap/00000000000001f4.snap.db")
        #expect(contents.array == image)
        let other = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 501), number: 2)
        other.abandon(disk)
        #expect(try disk.list("/snap") == ["00000000000001f4.snap.db"])
    }

    @Test("a database that cannot be made durable is removed")
    func failure() throws {
        let disk = SimulatedDisk(seed: 7)
        try disk.createDirectory("/snap", mode: 0o700)
        var file = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 500), number: 1)
        try file.append(Bytes(try image()))
        disk.plan(DiskFaults(failingSynchronization: disk.synchronizationCount + 1))
        do {
            try file.finish()
            Issue.record("the failed synchronization was not reported")
        } catch {
            #expect(try disk.list("/snap").isEmpty)
        }
    }
}
