// Lets the power fail at every operation of a workload, with several random outcomes for the unsynchronized writes. The log
// must then have every acknowledged record, and no record that was never appended.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdWAL

/// Saves entries, takes snapshots, starts new segments and purges old ones. Remembers which records were acknowledged.
private struct Workload {
    var records: [Appended] = []
    /// The number of records that were acknowledged as durable.
    var durable = 0
    var created = false
    var failure: WALError?

    static let options = WriteAheadLog.Options(segmentSizeBytes: 2048)
    static let configuration = ConfState(voters: [1, 2, 3])

    mutating func run(_ disk: SimulatedDisk, seed: UInt64, rounds: Int = 24) {
        do throws(WALError) {
            try runThrowing(disk, seed: seed, rounds: rounds)
        } catch {
            failure = error
        }
    }

    private mutating func runThrowing(_ disk: SimulatedDisk, seed: UInt64, rounds: Int) throws(WALError) {
        var random = SeededRandom(seed: seed)
        try prepareDirectories(disk)
        var log = try WriteAheadLog.create(disk, "data/member/wal", metadata: "meta", options: Self.options)
        created = true
        var index: UInt64 = 0
        var term: Term = 1
        for round in 1...rounds {
            if random.next() % 5 == 0 { term += 1 }
            // A new leader may replace entries that are not committed.
            if random.next() % 4 == 0 && index > 2 { index -= random.next() % 2 }
            for _ in 0..<1 + random.next() % 3 {
                var entries: [Entry] = []
                for _ in 0..<random.next() % 4 {
                    index += 1
                    entries.append(entry(index, term: term, text(Int(random.next() % 700), &random)))
                }
                let state = HardState(term: term, vote: term % 3 + 1, commit: index > 4 ? index - 4 : 0)
                records += entries.map { .entry($0) } + [.state(state)]
                log.append(entries, state)
            }
            if try log.commit().didSynchronize { durable = records.count }
            if round % 7 == 0, index > 10 {
                let snapshot = WALSnapshot(
                    index: index - 6,
                    term: self.term(of: index - 6),
                    confState: Self.configuration
                )
                records.append(.snapshot(snapshot))
                try log.saveSnapshot(snapshot)
                durable = records.count
                log.releaseSegments(before: snapshot.index)
                let purge = FilePurge(directory: "data/member/wal", suffix: ".wal", keep: 2, respectsLocks: true)
                do throws(FileError) {
                    _ = try purge.step(disk)
                } catch {
                    throw .file(error)
                }
                if round % 14 == 0 { try log.prepareNextSegment() }
            }
        }
        try log.close()
        durable = records.count
    }

    /// Makes the data directory durable. The log synchronizes only its own directory.
    private func prepareDirectories(_ disk: SimulatedDisk) throws(WALError) {
        do throws(FileError) {
            try disk.createDirectory("data/member", mode: 0o700)
            try disk.syncDirectory("")
            try disk.syncDirectory("data")
        } catch {
            throw .file(error)
        }
    }

    private func term(of index: LogIndex) -> Term {
        LogModel(records).entries.last { $0.index == index }?.term ?? 0
    }

    /// Restarts from the disk's contents after the crash, checks them, and appends to the log.
    func verify(_ disk: SimulatedDisk) throws {
        guard try WALDirectory.holdsLog(disk, "data/member/wal") else {
            #expect(!created)
            try WriteAheadLog.create(disk, "data/member/wal", metadata: "meta").close()
            return
        }
        let snapshots = try WriteAheadLog.validSnapshots(disk, "data/member/wal")
        let start = try #require(snapshots.last)
        var log = try WriteAheadLog.open(disk, "data/member/wal", at: start, options: Self.options)
        let taken = log.takeContents()
        let contents = try #require(taken)
        #expect(contents.metadata == "meta")
        let found = LogModel(contents)
        let possible = durable...records.count
        #expect(possible.contains { LogModel(records[..<$0], from: start.index) == found })
        let promised = records[..<durable].compactMap { record -> LogIndex? in
            if case .snapshot(let snapshot) = record { snapshot.index } else { nil }
        }
        #expect(start.index >= promised.max() ?? 0)

        let last = found.entries.last?.index ?? start.index
        let more = entry(last + 1, term: 99, "after the accident")
        let state = HardState(term: 99, vote: 1, commit: found.hardState.commit)
        try log.save([more], state)
        try log.close()
        let again = try WriteAheadLog.read(disk, "data/member/wal", at: start)
        #expect(again.entries == found.entries + [more])
        #expect(again.hardState == state)
        #expect(again.tornTail == nil)
    }
}

@Suite struct CrashTests {
    @Test func undisturbedWorkloadKeepsEverything() throws {
        let disk = SimulatedDisk(seed: 1)
        var workload = Workload()
        workload.run(disk, seed: 1)
        #expect(workload.failure == nil)
        #expect(workload.durable == workload.records.count)
        disk.startTrace()
        try workload.verify(disk.crash())
        #expect(disk.operationCount > 100)
    }

    /// The workload must include every kind of disk operation, so that the tests below interrupt each of them.
    @Test func workloadTakesEveryStep() {
        let disk = SimulatedDisk(seed: 1)
        disk.startTrace()
        var workload = Workload()
        workload.run(disk, seed: 1)
        let steps = Set(disk.trace.map { $0.prefix { $0 != " " } })
        #expect(
            steps == ["mkdir", "create", "truncate", "fallocate", "write", "fdatasync", "fsync", "rename", "remove"]
        )
    }

    @Test(arguments: [1, 2, 3, 4])
    func powerFailureAtEveryOperation(seed: UInt64) throws {
        let whole = SimulatedDisk(seed: seed)
        var complete = Workload()
        complete.run(whole, seed: seed)
        for operation in 1...whole.operationCount {
            let disk = SimulatedDisk(seed: seed, faults: DiskFaults(powerFailsAtOperation: operation))
            var workload = Workload()
            workload.run(disk, seed: seed)
            for rng in 0..<3 as Range<UInt64> { try workload.verify(disk.crash(seed: seed * 1000 + rng)) }
        }
    }

    /// The power fails again during recovery, at each of its operations.
    @Test func powerFailureDuringRecovery() throws {
        for first in 40..<70 {
            let disk = SimulatedDisk(seed: 5, faults: DiskFaults(powerFailsAtOperation: first))
            var workload = Workload()
            workload.run(disk, seed: 5)
            for second in 1..<40 {
                let between = disk.crash(seed: UInt64(first))
                between.plan(DiskFaults(powerFailsAtOperation: second))
                do {
                    let start = try #require(try WriteAheadLog.validSnapshots(between, "data/member/wal").last)
                    try WriteAheadLog.open(between, "data/member/wal", at: start, options: Workload.options).close()
                    break
                } catch is WALError {
                    try workload.verify(between.crash(seed: UInt64(second)))
                }
            }
        }
    }

    /// A power failure may also leave a sector partly written. The log must then open with every acknowledged record,
    /// or report where it is damaged.
    @Test func tornSectorsAreNeverMisread() throws {
        var refused = 0
        var opened = 0
        for operation in stride(from: 30, to: 150, by: 1) {
            let disk = SimulatedDisk(seed: 6, faults: DiskFaults(powerFailsAtOperation: operation, tearsSectors: true))
            var workload = Workload()
            workload.run(disk, seed: 6)
            for rng in 0..<4 as Range<UInt64> {
                do {
                    try workload.verify(disk.crash(seed: rng))
                    opened += 1
                } catch WALError.damaged {
                    refused += 1
                }
            }
        }
        #expect(opened > refused * 4, "opened \(opened), refused \(refused)")
    }

    /// A process that is killed between a write and its synchronization leaves records in memory only. The next process reads them, and
    /// tells other members that it has them.
    @Test func openedRecordsSurviveAPowerFailure() throws {
        let disk = SimulatedDisk(seed: 1)
        try WriteAheadLog.create(disk, "wal", metadata: "meta", options: Workload.options).close()
        var unsynchronized = Workload.options
        unsynchronized.unsafeNoSynchronization = true
        var killed = try WriteAheadLog.open(disk, "wal", at: origin, options: unsynchronized)
        let state = HardState(term: 1, vote: 1, commit: 0)
        try killed.save([entry(1)], state)
        try killed.close()

        let next = try WriteAheadLog.open(disk, "wal", at: origin, options: Workload.options)
        for seed in 0..<8 as Range<UInt64> {
            let left = try WriteAheadLog.read(disk.possibleCrash(seed: seed), "wal", at: origin)
            #expect(left.entries == [entry(1)])
            #expect(left.hardState == state)
        }
        try next.close()
    }

    @Test func failedSynchronizationEndsTheLog() throws {
        let whole = SimulatedDisk(seed: 1)
        var complete = Workload()
        complete.run(whole, seed: 1)
        for number in 1...whole.synchronizationCount {
            let disk = SimulatedDisk(seed: 1, faults: DiskFaults(failingSynchronization: number))
            var workload = Workload()
            workload.run(disk, seed: 1)
            guard case .file(let error)? = workload.failure else {
                Issue.record("synchronization \(number): \(String(describing: workload.failure))")
                continue
            }
            #expect(error.reason == "input/output error")
            try workload.verify(disk.crash())
        }
    }

    @Test func unusableLogTouchesTheDiskNoMore() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        try log.save([entry(1)], HardState(term: 1, vote: 1, commit: 0))
        disk.plan(DiskFaults(failingSynchronization: disk.synchronizationCount + 1))
        #expect(throws: WALError.self) { try log.save([entry(2)], HardState()) }
        let operations = disk.operationCount
        let cause = FileError(
            operation: "fdatasync",
            path: "wal/0000000000000000-0000000000000000.wal",
            number: 5,
            reason: "input/output error"
        )
        #expect(throws: WALError.unusable(because: cause)) { try log.save([entry(3)], HardState()) }
        #expect(throws: WALError.unusable(because: cause)) { try log.commit() }
        #expect(throws: WALError.unusable(because: cause)) { try log.synchronizeAll() }
        let preparation = log.nextPreparation
        #expect(preparation == nil)
        try log.close()
        #expect(disk.operationCount == operations)
    }

    @Test func failedWriteIsCutOff() throws {
        let whole = SimulatedDisk(seed: 2)
        var complete = Workload()
        complete.run(whole, seed: 2)
        for number in 1...whole.writeCount {
            let disk = SimulatedDisk(seed: 2, faults: DiskFaults(failingWrite: number))
            var workload = Workload()
            workload.run(disk, seed: 2)
            #expect(workload.failure != nil)
            // The first check is for a process that ends without a power failure, the second for a power failure.
            try workload.verify(disk.copy())
            try workload.verify(disk.crash())
        }
    }

    /// Each attempt takes all free space of the disk for a moment, which the database may need.
    @Test func onAFullDiskTheNextSegmentIsPreparedOnlyWhenItIsNeeded() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: Workload.options)
        disk.plan(DiskFaults(capacityBytes: 3000))
        #expect(throws: WALError.self) { try log.prepareNextSegment() }
        disk.startTrace()
        try log.prepareNextSegment()
        #expect(disk.trace.isEmpty)
        disk.plan(DiskFaults())
        try log.save([entry(1, Bytes([UInt8](repeating: 1, count: 2048)))], HardState(term: 1, vote: 1, commit: 0))
        #expect(try disk.list("wal").filter { $0.hasSuffix(".wal") }.count == 2)
        // Now there is space again.
        try log.prepareNextSegment()
        #expect(disk.trace.contains("fallocate wal/1.tmp"))
        try log.close()
    }

    @Test func theLogGoesOnIfAWholeSegmentDoesNotFit() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: Workload.options)
        disk.plan(DiskFaults(capacityBytes: 3000))
        let entries = [entry(1, Bytes([UInt8](repeating: 1, count: 2048))), entry(2, "small")]
        for one in entries { try log.save([one], HardState(term: 1, vote: 1, commit: 0)) }
        try log.close()
        #expect(try disk.list("wal").filter { $0.hasSuffix(".wal") }.count == 2)
        #expect(try WriteAheadLog.read(disk, "wal", at: WALSnapshot(index: 0, term: 0, confState: nil)).entries == entries)
    }

    @Test func fullDiskIsAnErrorThatSaysSo() throws {
        for capacity in stride(from: 1000, to: 12_000, by: 250) as StrideTo<UInt64> {
            let disk = SimulatedDisk(seed: 3, faults: DiskFaults(capacityBytes: capacity))
            var workload = Workload()
            workload.run(disk, seed: 3)
            guard case .file(let error)? = workload.failure else { continue }
            #expect(error.reason == "no space left on device")
            let later = disk.copy()
            later.plan(DiskFaults())
            try workload.verify(later)
        }
    }
}
