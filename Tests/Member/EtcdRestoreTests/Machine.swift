// A simulated disk with the same keys in a snapshot file, in a backup, and in a stopped member whose database lags behind its log.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdRestore
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWAL
import EtcdWireFormat
import Testing

@testable import EtcdReplica

struct Machine {
    enum Way: CaseIterable { case file, backup, survivor, ownData, automatic }
    enum Start: Equatable {
        case empty, old, new
        case refused(StartObstacle)
    }

    static let entries = (2...7).map { (index: LogIndex) in
        let put = PutRequest(key: Bytes("k\(index)"), value: Bytes(String(repeating: "v", count: 400)))
        return Entry(term: 2, index: index, data: InternalRaftRequest(header: RequestHeader(id: index), body: .put(put)).encoded())
    }
    static let gate = Gate(restoredWith: 3)
    private static let listed = [(name: "a", peerURLs: ["http://a:2380"])]

    var disk = SimulatedDisk(seed: 1, faults: DiskFaults(tearsSectors: false))
    let way: Way
    let layout: DataDirectory
    var files: MemberDirectory { MemberDirectory(layout, disk) }
    private var backup: BackupDirectory { BackupDirectory("backup", fileSystem: disk) }

    init(_ way: Way, wal: String = "", mounts: [String] = []) throws {
        self.way = way
        layout = DataDirectory("d", wal: wal)
        for path in mounts { try disk.mount(path) }
        try writeBackupAndFile()
        if way == .ownData { try writeMember(layout) }
        if way == .survivor { try writeMember(DataDirectory("other")) }
        disk = disk.copy()
    }

    private func settings(_ directory: DataDirectory, token: String) -> BootstrapSettings {
        var settings = BootstrapSettings(
            name: "a", directory: directory, firstCluster: .new(members: Self.listed, token: token), forcesNewCluster: false,
            electionTicks: 10, preVote: true, snapshotCount: 100, catchUpEntries: 10, quotaBytes: 1, learnersMax: 1, minimumLeaseTTL: 2,
            seed: 1, unsafeNoSync: false)
        settings.logSegmentSizeBytes = 1024
        settings.databaseGrowStepBytes = 16 << 10
        return settings
    }

    private func writeBackupAndFile() throws {
        let source = BackupSource(clusterID: 9, memberID: 1)
        try backup.create()
        var log = try backup.beginLog(after: .newChain(source, term: 1, mark: BackupMark(time: 1, index: 1, revision: 1)))
        var committer = try Committer(path: "snapshot.db", fileSystem: disk, options: settings(layout, token: "").databaseOptions)
        var replay = try LogReplay(committer.beginRead(), clusterID: 9, localID: 1)
        try replay.apply(Entry(term: 1, index: 1))
        for entry in Self.entries {
            let mark = BackupMark(time: Int64(entry.index), index: entry.index, revision: Int64(entry.index))
            try log.append([EncodedEntry(entry)])
            try log.mark(mark)
            try replay.apply(entry)
            replay.committed(try committer.commit(replay.takeBatches(isLast: true)))
            guard entry.index == 3 else { continue }
            let image = DatabaseImage(of: committer.beginRead())
            var snapshot = try backup.beginSnapshot(of: source, at: mark)
            try snapshot.append(Bytes(image.read(from: 0, count: Int(image.sizeBytes))))
            try snapshot.endDatabase()
            while try !snapshot.checkNext() {}
            _ = try snapshot.publish(in: &log)
        }
        try log.sync()
        committer.close()
    }

    private mutating func writeMember(_ directory: DataDirectory) throws {
        let settings = settings(directory, token: "old")
        _ = try Bootstrap(settings, fileSystem: disk) { _ in }.run()
        disk = disk.copy()
        var log = try WriteAheadLog.open(disk, directory.wal, at: WALSnapshot(index: 0, term: 0), options: settings.logOptions)
        for entry in Self.entries { try log.save([entry], HardState(term: 2, vote: 0, commit: entry.index)) }
        try log.close()
        #expect(try WALDirectory(disk, directory.wal).segments.count > 2)
    }

    private func cluster(_ token: String) throws -> NewCluster { try NewCluster(Self.listed, token: token, localName: "a") }

    func stage() throws -> StagedMember {
        let host = SilentHost(disk)
        let source: RestoreSource =
            switch way {
            case .file: .file("snapshot.db", check: { _ in })
            case .backup, .automatic: .backup(try backup.plan(for: .newest, backup.catalog()), in: backup)
            case .survivor: .survivors(try Recovery([DataDirectory("other")], host).state)
            case .ownData: .survivors(try Recovery([files.dataToRecover(mayWrite: true)!], host).state)
            }
        var restore = Restore(try cluster("new"), random: 77)
        restore.bump = RevisionBump(amount: 100)
        restore.databaseOptions = settings(layout, token: "").databaseOptions
        restore.logOptions = settings(layout, token: "").logOptions
        return try restore.stage(source, way == .ownData ? .replacing : way == .automatic ? .automatic : .intoVacancy, in: layout, host)
    }

    func restore() throws { try stage().commit(gate: Self.gate, hasForceFlag: true) }

    /// Throws if the member finds damage, or runs with only a part of a state.
    func start(isAutomatic: Bool) throws -> Start {
        var settings = settings(layout, token: "empty")
        if isAutomatic { (settings.isAutomatic, settings.firstCluster) = (true, nil) }
        do {
            switch try Bootstrap(settings, fileSystem: disk, record: { _ in }).run() {
            case .ready(let member): return try judge(member)
            case .held(let hold):
                switch hold {
                case .searching(nil), .evicted: return .empty
                default: throw BootstrapError("\(hold)")
                }
            }
        } catch let error as BootstrapError {
            guard case .obstacle(let obstacle) = error.refusal else { throw error }
            return .refused(obstacle)
        }
    }

    private func judge(_ member: consuming BootstrappedMember) throws -> Start {
        if !member.wasInitialized { return .empty }
        let end = member.replica.logStanding.position.logEnd
        if try member.clusterID == cluster("old").identity.clusterID, end.index == 7 { return .old }
        let view = member.replica.apply.state.view
        let origin = member.replica.origin
        guard try member.clusterID == cluster("new").identity.clusterID, end.index == 1, view.latestRevision == 107,
            try Self.entries.allSatisfy({ try view.pair(Bytes("k\($0.index)")) != nil }),
            origin == ClusterOrigin(77), files[.gate] == Self.gate, try files.has(.forced)
        else { throw BootstrapError("a mixture runs: entry \(end.index), revision \(view.latestRevision)") }
        return .new
    }
}
