// Tests that a received database gets its file name only after it is complete and durable.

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

    @Test("the file gets its name only when it is complete, and then survives a power failure")
    func file() throws {
        let disk = SimulatedDisk(seed: 7)
        try disk.createDirectory("/snap", mode: 0o700)
        try disk.syncDirectory("/")
        var file = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 500), number: 1)
        try file.append(Bytes([UInt8](repeating: 7, count: 3000)))
        try file.append(Bytes([UInt8](repeating: 8, count: 3000)))
        #expect(try !disk.exists("/snap/00000000000001f4.snap.db"))
        try file.finish()
        let contents = try disk.possibleCrash(seed: 11).contents(of: "/snap/00000000000001f4.snap.db")
        #expect(contents.array == [UInt8](repeating: 7, count: 3000) + [UInt8](repeating: 8, count: 3000))
        let other = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 501), number: 2)
        other.abandon(disk)
        #expect(try disk.list("/snap") == ["00000000000001f4.snap.db"])
    }

    @Test("a database that cannot be made durable is removed")
    func failure() throws {
        let disk = SimulatedDisk(seed: 7)
        try disk.createDirectory("/snap", mode: 0o700)
        var file = try SnapshotReceiver(disk, directory: "/snap", for: message(index: 500), number: 1)
        try file.append(Bytes([UInt8](repeating: 7, count: 3000)))
        disk.plan(DiskFaults(failingSynchronization: disk.synchronizationCount + 1))
        do {
            try file.finish()
            Issue.record("the failed synchronization was not reported")
        } catch {
            #expect(try disk.list("/snap").isEmpty)
        }
    }
}
