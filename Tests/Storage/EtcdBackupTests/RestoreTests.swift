// The proof of the backups: a recorded history is restored to random moments and revisions, and equals what it was.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdRaftMessages
import EtcdRestore
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

/// A member that applies random requests and writes a backup.
private struct RecordedHistory {
    static let entryCount: LogIndex = 600

    let disk: SimulatedDisk
    let directory: BackupDirectory
    /// The state after each entry; the first one is that of a new member.
    private(set) var states = [HistoryModel()]
    /// The marks in the log, and those of the full snapshots.
    private(set) var marks: [BackupMark] = []
    private var random: SeededRandom

    static var options: DatabaseOptions {
        var options = DatabaseOptions()
        options.growStepBytes = 64 << 10
        return options
    }

    init(seed: UInt64) throws {
        random = SeededRandom(seed: seed)
        disk = SimulatedDisk(seed: seed)
        directory = try BackupDirectory(disk)
        try disk.createDirectory("member", mode: 0o700)
        var committer = try Committer(path: "member/db", fileSystem: disk, options: Self.options)
        var applier = Applier(state: try Self.load(committer.beginRead()), localPrefix: 0)
        var log = try directory.newLog()
        var time = second
        try writeSnapshot(committer.beginRead(), time, in: &log)
        for index in 1...Self.entryCount {
            let entry = nextEntry(index)
            while case .unfinished = try applier.apply(entry, now: Instant(nanoseconds: 0)) {}
            try log.append([entry])
            repeat {
                applier.compactionSlice()
                applier.seal()
                let batches = applier.outbox.batches
                applier.outbox = ApplyOutbox()
                if !batches.isEmpty { applier.committed(try committer.commit(batches)) }
            } while applier.isCompacting
            time += Int64.random(in: 1...second, using: &random)
            switch Int.random(in: 0..<60, using: &random) {
            case 0: applier.committed(try committer.defragment())
            case 1: try writeSnapshot(committer.beginRead(), time, in: &log)
            case 2, 3:
                _ = try log.finish()
                log = try directory.beginLog(after: log.position)
            case 4..<20:
                marks.append(BackupMark(time: time, index: index, revision: states[Int(index)].revision))
                try log.mark(marks[marks.count - 1])
            default: continue
            }
        }
        try log.sync()
        committer.close()
    }

    static func load(_ reader: ReadTransaction) throws -> StateMachine {
        try StateMachine.load(
            reader, clusterID: source.clusterID, localID: source.memberID, minimumTTL: 2,
            limits: StateMachineLimits(quotaBytes: 0, learnersMax: 1))
    }

    private mutating func nextEntry(_ index: LogIndex) -> Entry {
        var state = states[states.count - 1]
        let body = state.next(&random)
        states.append(state)
        guard let body else { return Entry(term: 2, index: index) }
        return Entry(term: 2, index: index, data: InternalRaftRequest(header: RequestHeader(id: index), body: body).encoded())
    }

    private mutating func writeSnapshot(_ reader: ReadTransaction, _ time: Int64, in log: inout BackupLogWriter) throws {
        let index = try StoredMeta(reader).consistentIndex
        let mark = BackupMark(time: time, index: index, revision: states[Int(index)].revision)
        marks.append(mark)
        var snapshot = try directory.beginSnapshot(of: source, at: mark)
        let image = DatabaseImage(of: reader)
        for offset in stride(from: 0, to: image.sizeBytes, by: 100_000) {
            try snapshot.append(Bytes(image.read(from: offset, count: 100_000)))
        }
        try snapshot.endDatabase()
        while try !snapshot.checkNext() {}
        _ = try snapshot.publish(in: &log)
    }

    /// Restores a state, and reads it from the restored database.
    /// - Parameter missing: the number of planned entries that the files lack.
    func restored(_ target: RestoreTarget, missing: LogIndex = 0) throws -> (index: LogIndex, state: HistoryModel) {
        var catalog = try directory.catalog()
        var plan = try directory.checkedPlan(for: target, &catalog)
        plan.lastIndex += missing
        try disk.removeTree("restored")
        try disk.createDirectory("restored", mode: 0o700)
        let replay = try RestoreSource.backup(plan, in: directory).write(to: "restored/db", options: Self.options, SilentHost(disk))

        let database = try Database.open("restored/db", fileSystem: disk, options: Self.options)
        defer { database.close() }
        let machine = try Self.load(database.beginRead())
        var state = HistoryModel()
        state.revision = machine.latestRevision
        for number in 0..<HistoryModel.keyCount {
            let key = HistoryModel.key(number)
            state.pairs[key] = try machine.view.pair(key).map { try KeyValue(decoding: $0) }
        }
        state.leases = Set(machine.lessor.leases.keys)
        for (id, lease) in machine.lessor.leases {
            #expect(Set(lease.keys) == Set(state.pairs.values.filter { $0.lease == id }.map(\.key)))
        }
        return (replay.appliedIndex, state)
    }
}

@Suite("Restoring a recorded history")
struct RestoreTests {
    @Test("restores to 50 random moments and revisions equal the history", arguments: [1, 2] as [UInt64])
    func moments(seed: UInt64) throws {
        let history = try RecordedHistory(seed: seed)
        var random = SeededRandom(seed: seed)
        for _ in 0..<13 {
            let time = Int64.random(in: history.marks[0].time...history.marks[history.marks.count - 1].time, using: &random)
            let (index, state) = try history.restored(.time(time))
            #expect(index == history.marks.filter { $0.time <= time }.map(\.index).max(), "\(time)")
            #expect(state == history.states[Int(index)], "\(time)")

            let revision = Int64.random(in: 1...history.states[history.states.count - 1].revision, using: &random)
            let reached = try history.restored(.revision(revision))
            #expect(
                reached.state.revision == revision && reached.state == history.states[Int(reached.index)], "revision \(revision)")
        }
        let newest = try history.restored(.newest)
        #expect(newest.index == RecordedHistory.entryCount && newest.state == history.states[Int(newest.index)])
        #expect(throws: BackupError.self) { try history.restored(.newest, missing: 1) }
    }
}
