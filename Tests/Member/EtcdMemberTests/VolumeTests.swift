import EtcdBase
import EtcdCondition
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("A member on a small volume")
struct VolumeTests {
    private func room(
        free: Int, total: Int = 4096, logFree: Int? = nil, database: Int = 100, log: Int = 128, kept: Int = 1, needsSegment: Bool = false,
        quota: Int = 2000
    ) -> VolumeRoom {
        VolumeRoom(
            freeBytes: free << 20, totalBytes: total << 20, logFreeBytes: logFree.map { $0 << 20 }, databaseBytes: database << 20,
            logBytes: log << 20, segmentBytes: 64 << 20, keptSegments: kept, needsSegment: needsSegment, quotaBytes: quota << 20)
    }

    @Test("the next segment counts only on the WAL's volume, and only if it is not allocated")
    func segments() {
        #expect(room(free: 30).bytes == 22 << 20 && room(free: 30, needsSegment: true).isFull)
        #expect(room(free: 30, logFree: 500, needsSegment: true).bytes == 22 << 20)
        #expect(!room(free: 500, logFree: 1).isFull && room(free: 500, logFree: 60, needsSegment: true).isFull)
    }

    @Test("allocating and purging segments changes neither the room nor the warning", arguments: [1, 2])
    func segmentsComeAndGo(kept: Int) {
        let share = (kept + 1) * 64
        for log in [1, 40, 64, 100, share] {
            let measured = room(free: 30 + share - log, log: log, kept: kept)
            #expect(measured.bytes == 22 << 20 && measured.isFilling, "with \(log) MiB in the WAL")
        }
        // Segments beyond the share may be impossible to purge.
        #expect(room(free: 30, log: share + 64, kept: kept).bytes == 22 << 20)
        #expect(room(free: 30 + 54, log: share + 10, kept: kept).bytes == 22 << 20)
    }

    @Test("a volume that can never hold two segments still takes writes")
    func tinyVolume() {
        #expect(room(free: 36, total: 100, database: 0, log: 64).bytes == 34 << 20)
    }

    @Test("there is a warning only if the volume ends before the quota")
    func warning() {
        #expect(!room(free: 200).isFilling && room(free: 90).isFilling)
        #expect(room(free: 400, database: 1500).isFilling && !room(free: 400, database: 1900).isFilling)
    }

    @Test("writes are refused only if the voters with room are no quorum")
    func quorum() {
        func fits(_ rooms: [Int?]) -> Bool {
            var monitor = VolumeMonitor()
            monitor.update(rooms: rooms, quorum: 2)
            return monitor.fits(100)
        }
        #expect(fits([0, 1000, 1000]) && fits([0, nil, nil]) && fits([0]))
        #expect(!fits([0, 0, 1000]) && !fits([0, nil, 200]) && !fits([0, 1000]))
    }

    @Test("a full member takes deletes, compactions and Kubernetes' record of them, and puts as soon as it has room")
    func refusal() throws {
        let host = try HostedMember()
        func isTaken(_ rpc: RPC, _ request: Bytes) throws -> Bool { try host.response(to: rpc, request) != nil }
        let put = PutRequest(key: "k", value: "v").encoded()
        #expect(try isTaken(.put, put))
        try host.run([.volumeMeasured(room(free: 7), hasOldSegments: true)])
        #expect(host.state?.findings.contains { $0.code == .volumeFull } == true)
        #expect(host.notices.contains { if case .snapshotSaved = $0 { true } else { false } })
        #expect(try !isTaken(.put, put) && !isTaken(.leaseGrant, LeaseGrantRequest(ttl: 10, id: 1).encoded()))
        #expect(
            try isTaken(.deleteRange, DeleteRangeRequest(key: "k").encoded()) && isTaken(.compact, CompactionRequest(revision: 3).encoded())
        )
        #expect(try isTaken(.txn, TxnRequest(success: [.put(PutRequest(key: "compact_rev_key", value: "3"))]).encoded()))
        try host.run([.volumeMeasured(room(free: 20), hasOldSegments: false)])
        #expect(try isTaken(.put, put) && host.state?.hasNoSpaceAlarm == false)
    }

    @Test("writes wait while earlier ones may have taken the room")
    func waiting() throws {
        let host = try HostedMember()
        try host.run([.volumeMeasured(room(free: 10), hasOldSegments: false)])
        let put = PutRequest(key: "k", value: Bytes([UInt8](repeating: 1, count: 500_000))).encoded()
        #expect(try host.response(to: .put, put) != nil)
        host.responses = []
        #expect(try host.response(to: .put, put) == nil && host.responses.isEmpty)
        try host.run([.seal] + Array(repeating: .runPeriodicTasks(unixOffset: 0), count: 3))
        #expect(host.responses.contains { if case .success = $0 { true } else { false } })
    }
}

@Suite("A file system that reports its free space late")
struct LateFreeSpaceTests {
    @Test("the growth of the member's files counts until the figure changes")
    func growth() {
        var space = LateFreeSpace()
        let measured = [(100, 10), (100, 40), (100, 5), (100, 200), (70, 200), (70, 201)]
        #expect(measured.map { space.freeBytes(reported: $0, ownBytes: $1) } == [100, 70, 100, 0, 70, 69])
    }
}
