// Tests which files the member deletes from time to time.

import EtcdDataDirectory
import EtcdFileIO
import EtcdServerConfiguration
import EtcdServerLog
import EtcdSimulatedDisk
import EtcdWAL
import Synchronization
import Testing

@testable import EtcdServer

@Suite("Housekeeper")
struct HousekeeperTests {
    @Test("databases from a leader are deleted once the member has applied more without them")
    func unusedDatabases() throws {
        let disk = SimulatedDisk(seed: 1)
        try disk.createDirectory("d/member/snap", mode: 0o700)
        for name in ["db", "0000000000000010.snap.db", "0000000000000020.snap.db"] {
            try disk.open("d/member/snap/" + name, .createNew).close()
        }
        Housekeeper.purge(MemberDirectory(DataDirectory("d"), disk), kept: (0, 0), applied: 0x20, try ServerLogger(destinations: []))
        #expect(try disk.list("d/member/snap") == ["0000000000000020.snap.db", "db"])
    }

    @Test("databases from a leader are kept until they are installed, however few files are to be kept")
    func databasesToBeInstalled() throws {
        let configuration = ServerConfiguration()
        let (disk, snapshots) = (SimulatedDisk(seed: 1), configuration.snapshotDirectory)
        try disk.createDirectory(snapshots, mode: 0o700)
        try disk.createDirectory(configuration.effectiveWALDirectory, mode: 0o700)
        let databases = ["0000000000000010.snap.db", "0000000000000020.snap.db"]
        let files = ["0000000000000001-0000000000000010.snap", "0000000000000001-0000000000000020.snap"]
        for name in databases + files { try disk.open("\(snapshots)/\(name)", .createNew).close() }
        Housekeeper.purge(MemberDirectory(configuration.layout, disk), kept: (1, 1), applied: 1, try ServerLogger(destinations: []))
        #expect(try disk.list(snapshots) == [files[1], databases[0], databases[1]].sorted())
    }

    @Test("the log warns when four fifths of the file descriptors are used")
    func openFiles() throws {
        let lines = Mutex<[String]>([])
        let logger = try ServerLogger(
            destinations: [.custom { line in lines.withLock { $0.append(String(decoding: line, as: UTF8.self)) } }])
        OpenFiles.warnIfNearLimit(used: 799, limit: 1000, logger)
        OpenFiles.warnIfNearLimit(used: 800, limit: 1000, logger)
        let written = lines.withLock { $0 }
        #expect(written.count == 1 && written.joined().contains("\"msg\":\"80% of file descriptors are used\",\"used\":800,\"limit\":1000"))
    }

    @Test("any number of files can be kept")
    func limits() throws {
        var configuration = ServerConfiguration()
        configuration.raft.maxWALs = .max
        configuration.raft.maxSnapshots = .max
        _ = Housekeeper(configuration, try ServerLogger(destinations: [])) { _, _ in }
    }
}
