// Tests that no read returns anything but what was written, whatever happens to the file.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Checksums of rows")
struct RowChecksumTests {
    /// A store of several pages, with transactions, deletions and a compaction.
    private final class Sample {
        let disk = SimulatedDisk(seed: 1)
        var committer: Committer
        var backend: Backend
        var store = Store()

        init(value: String = "value") throws {
            let committer = try Committer(path: "db", fileSystem: disk)
            backend = try Backend(reader: committer.beginRead())
            self.committer = committer
            backend.put(.lease, key: "lease", value: "time to live")
            for round in 0..<30 {
                store.begin()
                for number in 0...round % 3 {
                    let text = "\(value)-\(round)-" + String(repeating: "x", count: 90)
                    store.put(Bytes("key-\((round * 3 + number) % 31)"), value: Bytes(text), lease: 0, to: &backend)
                }
                if round % 4 == 3 { _ = store.deleteRange(KeyRange(key: Bytes("key-\(round - 3)")), in: &backend) }
                _ = store.end()
            }
            try compact(13)
        }

        func commit() throws {
            let result = try committer.commit(backend.seal().map { [$0] } ?? [])
            backend.committed(through: result.through, reader: result.reader, sums: result.sums)
        }

        func compact(_ revision: Int64) throws {
            try store.compact(revision, in: &backend)
            while store.isCompacting { _ = store.compactionSlice(in: &backend) }
            try commit()
        }

        /// Looks up bucket `key` anew, as each commit does.
        func view() throws -> StoreView {
            try commit()
            return store.currentView(backend)
        }

        /// Changes one row in the file, but not in the index.
        func overwrite(_ revision: Revision, _ change: (inout KeyValue) -> Void) throws {
            let row = try backend.fileReader.bucket(Bucket.key.name)?.get(RevisionKey(revision).bytes)
            var pair = try KeyValue(decoding: try #require(row))
            change(&pair)
            backend.putRevision(RevisionKey(revision), value: pair.encoded())
            try commit()
        }

        var blocks: [Bytes] {
            var blocks: [Bytes] = []
            store.encodeIndex(lease: { _ in nil }) {
                blocks.append($0)
                return true
            }
            return blocks
        }
    }

    /// The response to each kind of read; nil for one that has found damage.
    private static func responses(_ view: StoreView) throws -> [Bytes?] {
        let all = RangeRequest(key: [0], rangeEnd: [0])
        var (old, sorted) = (all, all)
        (old.revision, sorted.sortTarget) = (13, .value)
        var compare = Compare()
        (compare.key, compare.rangeEnd, compare.target, compare.result, compare.targetUnion) = ("k", "l", .value, .greater, .value("value"))
        let watch = HistoryRequest(range: all.range, from: 13, wantsPrevious: true, skipsPuts: false, skipsDeletes: false)
        var reads: [() throws -> Bytes?] = [all, old, sorted].map { request in { try view.range(request).body } }
        reads += (0..<31).map { number in { try view.rangeSingle(RangeRequest(key: Bytes("key-\(number)")), head: .revisionOnly)?.body } }
        reads.append { try view.history([watch])[0].events }
        reads.append {
            var cost = ReadCost()
            return try view.holds(compare, cost: &cost) ? "holds" : "fails"
        }
        return try reads.map { read in
            do { return try read() } catch let error as MVCCError where error.isDamage { return nil }
        }
    }

    private static func passesCheck(_ view: StoreView) -> Bool {
        var check = StoreCheck(view, hasCompactedRows: false)
        return (try? check.checkPart(isLastOfState: false) {}) != nil && check.isFinished
    }

    @Test("the checksums need no memory")
    func sizes() { #expect(MemoryLayout<RevisionMark>.stride == 16 && MemoryLayout<KeyHistory>.stride == 40) }

    @Test("after each of 1,000 flipped bits, reads are right or fail, and a file that passes the check has the right rows")
    func flips() throws {
        let sample = try Sample()
        let result = try sample.committer.defragment()
        sample.backend.committed(through: result.through, reader: result.reader, sums: result.sums)
        let expected = try Self.responses(try sample.view())
        let (hash, lease) = (try sample.view().hashKV(0), try result.reader.rows(of: .lease).map(\.value))
        #expect(try Self.passesCheck(sample.view()) && !expected.contains(nil))
        // Most bytes of the file are unused, or in the middle of a value.
        let file = try sample.disk.contents(of: "db").array
        let used = (8192..<Int(result.reader.sizeBytes)).filter { offset in
            file[offset - 7...offset].contains { $0 != 0 } && file[offset - 1] != UInt8(ascii: "x")
        }
        var random = SeededRandom(seed: 38)
        var (failedReads, failedChecks) = (0, 0)
        for _ in 0..<1000 {
            let (offset, bit) = (UInt64(try #require(used.randomElement(using: &random))), Int.random(in: 0..<8, using: &random))
            let place: Comment = "seed 38, bit \(bit) of byte \(offset)"
            #expect(sample.disk.flipBit(of: "db", at: offset, bit: bit))
            let view = try sample.view()
            let found = try Self.responses(view)
            #expect(zip(found, expected).allSatisfy { $0 == nil || $0 == $1 }, place)
            if found.contains(nil) { failedReads += 1 }
            if Self.passesCheck(view) {
                #expect(try found == expected && view.hashKV(0) == hash && view.rows.reader.rows(of: .lease).map(\.value) == lease, place)
            } else {
                failedChecks += 1
            }
            #expect(sample.disk.flipBit(of: "db", at: offset, bit: bit))
        }
        #expect(failedReads > 500 && failedChecks > failedReads)
    }

    @Test("a watcher notices each lost row, also the last one of a revision", arguments: [false, true])
    func lostRows(isReloaded: Bool) throws {
        var keys: [RevisionKey] = []
        try Sample().view().forEachStoredRow { key, _ in if key.revision.main > 13 { keys.append(key) } }
        #expect(keys.contains { $0.revision.sub > 1 } && keys.contains(where: \.isTombstone))
        for key in keys.prefix(12) + keys.suffix(3) {
            let sample = try Sample()
            if isReloaded {
                var store = Store()
                _ = try store.restore(sample.backend.fileReader)
                sample.store = store
            }
            sample.backend.removeRevision(key)
            let view = try sample.view()
            // A watcher that skips the puts gets the later rows from the index.
            for skipsPuts in [false, true] {
                let watch = HistoryRequest(
                    range: KeyRange(prefix: ""), from: 14, wantsPrevious: false, skipsPuts: skipsPuts, skipsDeletes: false)
                #expect(throws: MVCCError.corruptRow(key.revision)) { try view.history([watch]) }
            }
            #expect(view.damagedRows().map(\.rowKey) == [key])
        }
    }

    @Test("a hash is that of the file, and records the damage")
    func hashes() throws {
        let sample = try Sample()
        let sound = try sample.view().hashKV(0)
        #expect(sample.store.damage == nil)
        try sample.overwrite(Revision(main: 31)) { $0.value = "wrong" }
        #expect(try sample.view().hashKV(0) != sound && sample.store.damage != nil)
        #expect(try sample.view().damagedRows().map(\.key) == ["key-25"])
    }

    private static func restored(_ blocks: [Bytes], for sample: Sample) throws -> (view: StoreView, unconfirmed: Int)? {
        var store = Store()
        var rest = blocks[...]
        let reader = sample.backend.fileReader
        guard try store.restore(reader, isComplete: false, isSameHistory: false, index: { rest.popFirst() }) != nil else { return nil }
        return (store.currentView(sample.backend), store.unconfirmedRowCount)
    }

    @Test("without proof from the log, checksums outlast later writes and compactions, but not another history")
    func laterStates() throws {
        let sample = try Sample()
        let blocks = sample.blocks
        #expect(try Self.restored(blocks, for: try Sample(value: "other")) == nil)
        for key in ["key-26", "key-27"] as [Bytes] {
            sample.store.begin()
            _ = sample.store.deleteRange(KeyRange(key: key), in: &sample.backend)
            sample.store.put("new", value: "v", lease: 0, to: &sample.backend)
            _ = sample.store.end()
        }
        try sample.compact(33)
        try sample.overwrite(Revision(main: 31)) { $0.key = "key-99" }
        let (view, unconfirmed) = try #require(try Self.restored(blocks, for: sample))
        #expect(view.damagedRows().map(\.key) == ["key-25"] && unconfirmed == 2)
        #expect(!view.contains("key-26") && !view.contains("key-99") && view.contains("new"))
    }

    @Test("a tombstone that Go etcd has removed at the compact revision is no damage")
    func removedTombstone() throws {
        let sample = try Sample()
        let blocks = sample.blocks
        sample.backend.removeRevision(RevisionKey(Revision(main: 13, sub: 3), isTombstone: true))
        let watch = HistoryRequest(range: KeyRange(key: "other"), from: 13, wantsPrevious: false, skipsPuts: false, skipsDeletes: false)
        let running = try sample.view()
        #expect(throws: MVCCError.corruptRow(Revision(main: 13, sub: 3))) { try running.history([watch]) }
        #expect(try Self.restored(blocks, for: sample)?.view.history([watch]).first?.next == 32)
    }

    @Test("rows without a known checksum count as unconfirmed until they are compacted or confirmed")
    func unconfirmedRows() throws {
        let sample = try Sample()
        #expect(sample.store.unconfirmedRowCount == 0 && sample.store.unconfirmedRevision == nil)
        var store = Store()
        _ = try store.restore(sample.backend.fileReader)
        sample.store = store
        sample.store.begin()
        sample.store.put("new", value: "v", lease: 0, to: &sample.backend)
        _ = sample.store.end()
        try sample.compact(32)
        let live = try sample.view().liveCount(KeyRange(key: "key", end: "kez"))
        #expect(sample.store.unconfirmedRowCount == live)
        #expect(try Self.restored(sample.blocks, for: sample)?.unconfirmed == live)
        sample.store.confirmRows(through: 30)
        #expect(sample.store.unconfirmedRevision == 31)
        sample.store.confirmRows(through: 31)
        #expect(sample.store.unconfirmedRowCount == 0 && sample.store.unconfirmedRevision == nil)
    }
}
