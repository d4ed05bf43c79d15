import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Rescuing keys from a damaged file")
struct KeyRescueTests {
    private static let pageSize = 4096
    private static let all = KeyRange(key: [0], end: [0])

    /// A store that was compacted and not defragmented. Each value names its key and its revision.
    private struct Sample {
        var image: [UInt8]
        var values: [Int64: Bytes] = [:]
        var live: [Bytes: Int64] = [:]
        var checksums: StoredChecksums = [:]

        init(_ random: inout SeededRandom, valueBytesMax: Int) throws {
            let disk = SimulatedDisk(seed: 1)
            var committer = try Committer(path: "db", fileSystem: disk)
            var backend = try Backend(reader: committer.beginRead())
            var store = Store()
            for step in 1...600 {
                let key = Bytes("key-\(Int.random(in: 0..<150, using: &random))")
                store.begin()
                if Int.random(in: 0..<4, using: &random) == 0 {
                    _ = store.deleteRange(KeyRange(key: key), in: &backend)
                    live[key] = nil
                } else {
                    let filling = String(repeating: "x", count: .random(in: 0...valueBytesMax, using: &random))
                    let value = Bytes("\(key) \(store.currentRevision + 1) \(filling)")
                    store.put(key, value: value, lease: 0, to: &backend)
                    (values[store.currentRevision + 1], live[key]) = (value, store.currentRevision + 1)
                }
                for change in store.end() {
                    let row = RevisionKey(change.revision, isTombstone: change.isDelete)
                    checksums[row] = change.row.withUnsafeBytes { RevisionMark(row, row: $0).checksum }
                }
                if step == 560 { try store.compact(store.currentRevision - 60, in: &backend) }
                if store.isCompacting { _ = store.compactionSlice(in: &backend) }
                guard step % 20 == 0, let batch = backend.seal() else { continue }
                let result = try committer.commit([batch])
                backend.committed(through: result.through, reader: result.reader)
            }
            committer.close()
            image = try disk.contents(of: "db").array
        }
    }

    private func rescue(_ image: [UInt8], _ checksums: StoredChecksums = [:]) throws -> KeyRescue {
        let file = try SimulatedDisk(seed: 1).open("db", .createNew)
        try file.write(Bytes(image), at: 0)
        return KeyRescue(try PageSalvage(file), keys: Self.all, checksums: checksums)
    }

    private func pages(of row: KeyRescue.Row) -> ClosedRange<Int> {
        Int(row.place.lowerBound) / Self.pageSize...Int(row.place.upperBound - 1) / Self.pageSize
    }

    @Test("values are real, stale ones come with a warning, and intact keys are current", arguments: [false, true])
    func damage(hasChecksums: Bool) throws {
        var seen = (uncertain: 0, stale: 0, behindBranches: 0)
        for seed in UInt64(1)...4 {
            var random = SeededRandom(seed: seed)
            // Only a checksum shows damage in the later pages of a large value.
            let sample = try Sample(&random, valueBytesMax: hasChecksums ? 6000 : 300)
            let sound = try rescue(sample.image)
            #expect(Dictionary(uniqueKeysWithValues: sound.rows.map { ($0.key, $0.rowKey.revision.main) }) == sample.live)
            #expect(sound.lostRevisions == nil && !sound.rows.contains { $0.isUncertain })
            let starts = stride(from: 0, to: sample.image.count, by: Self.pageSize).filter { sample.image[$0 + 8] != 0 }
            let branches = starts.filter { sample.image[$0 + 8] == 1 }.map { $0 / Self.pageSize }
            let count = (starts.last ?? 0) / Self.pageSize + 1
            for round in 0..<12 {
                var image = Array(sample.image.prefix((count + 2) * Self.pageSize))
                var harmed = Set((0..<round % 4).map { _ in Int.random(in: 0..<count, using: &random) } + (round % 2 == 0 ? branches : []))
                for page in harmed {
                    let bytes = (0..<Self.pageSize).map { _ in round % 3 == 0 ? 0 : UInt8.random(in: 0...255, using: &random) }
                    image.replaceSubrange(page * Self.pageSize..<(page + 1) * Self.pageSize, with: bytes)
                }
                if round >= 9 {
                    image = Array(image.prefix(.random(in: count * Self.pageSize / 2..<count * Self.pageSize, using: &random)))
                    harmed.formUnion(image.count / Self.pageSize...count + 2)
                }
                let rescued = try rescue(image, hasChecksums ? sample.checksums : [:])
                for row in rescued.rows {
                    let pair = try KeyValue(decoding: Bytes(Array(image[Int(row.place.lowerBound)..<Int(row.place.upperBound)])))
                    #expect(pair.key == row.key && pair.value == sample.values[pair.modRevision], "seed \(seed), round \(round)")
                    if row.isUncertain { seen.uncertain += 1 }
                    guard sample.live[row.key] != pair.modRevision, !row.isUncertain else { continue }
                    seen.stale += 1
                    #expect(rescued.lostRevisions?.upperBound ?? 0 > pair.modRevision, "seed \(seed), round \(round)")
                    // With all leaves, only the mark can tell a user which keys to distrust.
                    #expect(harmed != Set(branches), "seed \(seed), round \(round)")
                }
                let found = Set(rescued.rows.map(\.rowKey))
                for row in sound.rows {
                    let first = (starts.last { $0 <= row.place.lowerBound && sample.image[$0 + 8] == 2 } ?? 0) / Self.pageSize
                    guard harmed.isDisjoint(with: first...pages(of: row).upperBound) else { continue }
                    #expect(found.contains(row.rowKey), "seed \(seed), round \(round)")
                    if round == 0 { seen.behindBranches += 1 }
                }
            }
        }
        #expect(seen.uncertain > 0 && seen.stale > 0 && seen.behindBranches > 0)
    }

    @Test("the checksums of another database are ignored")
    func foreignChecksums() throws {
        var random = SeededRandom(seed: 1)
        let sample = try Sample(&random, valueBytesMax: 10)
        let rescued = try rescue(sample.image, sample.checksums.mapValues { ~$0 })
        #expect(rescued.rows.count == sample.live.count && !rescued.rows.contains { $0.isChecked })
    }
}
