import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Long work gives old views of the key index up")
final class BackgroundViewsTests {
    private var backend: Backend
    private var store = Store()

    init() throws {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        backend = try Backend(reader: committer.beginRead())
        rewrite()
        let result = try committer.commit(backend.seal().map { [$0] } ?? [])
        backend.committed(through: result.through, reader: result.reader, sums: result.sums)
    }

    private func rewrite() {
        store.begin()
        for number in 0..<3000 { store.put(Bytes("k\(number)"), value: Bytes([UInt8](repeating: 1, count: 1000)), lease: 0, to: &backend) }
        _ = store.end()
    }

    @Test("a hash keeps none while it reads the rows, even if its job is kept")
    func hash() throws {
        let expected = try store.currentView(backend).hashKV(2, isCompaction: true)
        let job = CompactionHash(at: 2, before: store.currentView(backend))
        rewrite()
        #expect(store.retiredBytes > 0)
        var (hash, retired) = (job, [Int]())
        #expect(try hash.step(rowsMax: .max) { retired.append(store.retiredBytes) } == expected)
        #expect(retired == [0, 0])
        withExtendedLifetime(job) {}
    }

    @Test("a part of the check ends when writes have copied too much, and the check goes on in a new view", arguments: [false, true])
    func check(isLimited: Bool) throws {
        var check = StoreCheck(store.currentView(backend), hasCompactedRows: false)
        (check.sliceBytes, check.copiedBytesMax) = (100_000, isLimited ? 1000 : .max)
        var hasWritten = false
        try check.checkPart(isLastOfState: true) { if !exchange(&hasWritten, with: true) { rewrite() } }
        #expect(check.isFinished == !isLimited)
        check = StoreCheck(store.currentView(backend), hasCompactedRows: false, after: check)
        try check.checkPart(isLastOfState: true) {}
        #expect(check.isFinished && store.retiredBytes == 0)
    }
}
