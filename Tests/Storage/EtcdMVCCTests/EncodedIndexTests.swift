// Tests the encoded key index with damaged blocks, and with a database that it does not belong to. `StoreModelTests` compares restored
// stores with a model.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Encoded key index")
struct EncodedIndexTests {
    /// A store with deleted keys, leases, long histories and an unfinished compaction, and its encoded index.
    private struct Encoded: ~Copyable {
        let committer: Committer
        let blocks: [Bytes]

        init(prefix: String = "key") throws {
            var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
            var backend = try Backend(reader: committer.beginRead())
            var store = Store()
            for round in 0..<8 {
                store.begin()
                for key in 0..<40 where (key + round) % 3 > 0 {
                    store.put(Bytes("\(prefix)-\(key)"), value: "v", lease: key % 5 == 0 ? 7 : 0, to: &backend)
                }
                if round % 2 == 1 { _ = store.deleteRange(KeyRange(key: Bytes("\(prefix)-\(round)")), in: &backend) }
                _ = store.end()
            }
            try store.compact(5, in: &backend)
            _ = store.compactionSlice(KeyIndex.Slice(keys: 30, rows: 30), removing: 2, in: &backend)
            if let batch = backend.seal() { _ = try committer.commit([batch]) }
            var blocks: [Bytes] = []
            store.encodeIndex(blockBytes: 300, lease: { $0.count == 5 ? 7 : nil }) {
                blocks.append($0)
                return true
            }
            self.committer = committer
            self.blocks = blocks
        }
    }

    private struct Restored {
        let attachments: [LeaseAttachment]
        let index: KeyIndex
        let unconfirmed: [ClosedRange<Int64>]
    }

    private static func restored(_ blocks: [Bytes], _ reader: ReadTransaction, isComplete: Bool = true, isBehind: Bool = false) throws
        -> Restored?
    {
        var store = Store()
        var rest = blocks[...]
        guard let attachments = try store.restore(reader, isComplete: isComplete, isBehind: isBehind, index: { rest.popFirst() }) else {
            let (count, revision) = (store.index.count, store.currentRevision)
            #expect(count == 0 && revision == 1, "a refused index has changed the store")
            return nil
        }
        return Restored(attachments: attachments, index: store.index, unconfirmed: store.unconfirmedRevisions)
    }

    @Test("damaged blocks are refused, or give an index that satisfies the invariants")
    func damage() throws {
        let encoded = try Encoded()
        let (blocks, reader) = (encoded.blocks, encoded.committer.beginRead())
        #expect(blocks.count > 3)
        let sound = try #require(try Self.restored(blocks, reader))
        #expect(sound.index.count == 40 && sound.attachments.allSatisfy { $0.lease == 7 && $0.key.count == 5 })
        var random = SeededRandom(seed: 9)
        var refused = 0
        for _ in 0..<5000 {
            var damaged = blocks
            let number = Int.random(in: 0..<blocks.count, using: &random)
            var bytes = blocks[number].array
            for _ in 0..<Int.random(in: 1...2, using: &random) {
                switch Int.random(in: 0..<5, using: &random) {
                case 0: bytes.removeLast(min(bytes.count, Int.random(in: 1...20, using: &random)))
                case 1: bytes.insert(UInt8.random(in: 0...255, using: &random), at: Int.random(in: 0...bytes.count, using: &random))
                case 2: damaged.swapAt(number, Int.random(in: 0..<blocks.count, using: &random))
                default:
                    guard !bytes.isEmpty else { continue }
                    bytes[Int.random(in: 0..<bytes.count, using: &random)] ^= 1 << UInt8.random(in: 0..<8, using: &random)
                }
            }
            damaged[number] = Bytes(bytes)
            if let found = try Self.restored(damaged, reader) {
                #expect(found.index.checkInvariants() == [])
            } else {
                refused += 1
            }
        }
        #expect(refused > 1000)
    }

    @Test("an index with missing blocks, or for another database, is refused")
    func otherDatabases() throws {
        let encoded = try Encoded()
        for count in 0..<encoded.blocks.count {
            let found = try Self.restored(Array(encoded.blocks[..<count]), encoded.committer.beginRead())
            #expect(found == nil, "\(count) blocks")
        }
        let other = try Encoded(prefix: "yek")
        #expect(try Self.restored(encoded.blocks, other.committer.beginRead()) == nil)
        let empty = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 2))
        #expect(try Self.restored(encoded.blocks, empty.beginRead()) == nil)
    }

    /// A store with a key, and its encoded index. `change` then changes the store.
    private static func restoredAfter(
        isBehind: Bool = false, _ change: (inout Store, inout Backend) throws -> Void
    ) throws -> Restored? {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for key in ["a", "b", "c"] as [Bytes] { put(key, lease: 7, &store, &backend) }
        var blocks: [Bytes] = []
        store.indexSnapshot.encode {
            blocks.append($0)
            return true
        }
        try change(&store, &backend)
        while store.isCompacting { _ = store.compactionSlice(in: &backend) }
        if let batch = backend.seal() { _ = try committer.commit([batch]) }
        return try restored(blocks, committer.beginRead(), isComplete: false, isBehind: isBehind)
    }

    private static func put(_ key: Bytes, lease: LeaseID = 0, _ store: inout Store, _ backend: inout Backend) {
        store.begin()
        store.put(key, value: "v", lease: lease, to: &backend)
        _ = store.end()
    }

    private static func delete(_ key: Bytes, _ store: inout Store, _ backend: inout Backend) {
        store.begin()
        _ = store.deleteRange(KeyRange(key: key), in: &backend)
        _ = store.end()
    }

    @Test("an old index is completed from newer rows: new, changed and deleted keys, and their leases")
    func newerRows() throws {
        let completed = try Self.restoredAfter { store, backend in
            Self.put("b", lease: 8, &store, &backend)
            Self.delete("c", &store, &backend)
            Self.put("d", lease: 9, &store, &backend)
            Self.put("e", lease: 9, &store, &backend)
            Self.put("e", &store, &backend)
        }
        let found = try #require(completed)
        #expect(found.index.count == 5 && found.index.liveCount == 4)
        #expect(found.attachments.sorted { $0.key < $1.key }.map(\.key) == ["a", "b", "d"])
        #expect(found.attachments.sorted { $0.key < $1.key }.map(\.lease) == [7, 8, 9])
        #expect(found.index.checkInvariants() == [])
    }

    @Test("if the database has applied more than the index, its last revision is unconfirmed, because damage may hide later rows")
    func hiddenRows() throws {
        #expect(try Self.restoredAfter { _, _ in }?.unconfirmed == [])
        #expect(try Self.restoredAfter(isBehind: true) { _, _ in }?.unconfirmed == [4...4])
        #expect(try Self.restoredAfter(isBehind: true) { store, backend in Self.put("d", &store, &backend) }?.unconfirmed == [5...5])
    }

    @Test("a gap in the journal leaves the last revision unconfirmed, although the file has no later row", arguments: [false, true])
    func gapInJournal(hasGap: Bool) throws {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var blocks: [Bytes] = []
        var batches: [SealedBatch] = []
        for key in ["a", "b", "c"] as [Bytes] {
            Self.put(key, &store, &backend)
            if let batch = backend.seal() { batches.append(batch) }
            guard key == "a" else { continue }
            store.indexSnapshot.encode {
                blocks.append($0)
                return true
            }
        }
        _ = try committer.commit([batches[0]])
        var (index, journal) = (blocks[...], hasGap ? [encodeJournal(of: [batches[2]])] : [])
        var restored = Store()
        let found = try restored.restore(
            committer.beginRead(), isComplete: false, index: { index.popFirst() }, journal: { journal.popLast() })
        let unconfirmed = restored.unconfirmedRevisions
        #expect(found != nil && unconfirmed == (hasGap ? [2...2] : []))
    }

    @Test("an old index loses the keys that a later compaction has removed together with their tombstones")
    func compactions() throws {
        // Revision 4 is the newest of the index.
        for revision in 2...7 as ClosedRange<Int64> {
            let found = try Self.restoredAfter { store, backend in
                Self.put("b", &store, &backend)
                Self.delete("c", &store, &backend)
                Self.put("b", &store, &backend)
                try store.compact(revision, in: &backend)
            }
            #expect(found?.index.liveCount == 2 && found?.attachments.map(\.key) == ["a"], "compaction at \(revision)")
            #expect(found?.index.checkInvariants() == [])
        }
    }

    @Test("a journal is loaded without the rows that compactions have removed meanwhile", arguments: [0, 3, Int.max])
    func longJournal(slicesOfLastCompaction: Int) throws {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var (blocks, journal): ([Bytes], [Bytes]) = ([], [])
        store.indexSnapshot.encode {
            blocks.append($0)
            return true
        }
        func commit() throws {
            guard let batch = backend.seal() else { return }
            journal.append(encodeJournal(of: [batch]))
            _ = try committer.commit([batch])
            backend = try Backend(reader: committer.beginRead())
        }
        for round in 0..<8 {
            store.begin()
            for key in 0..<1000 {
                store.put(Bytes("\(round)/\(key)" + String(repeating: "k", count: 1000)), value: "", lease: 7, to: &backend)
            }
            _ = store.deleteRange(KeyRange(key: "0", end: Bytes("\(round)")), in: &backend)
            _ = store.end()
            try commit()
            Self.put("other", &store, &backend)
            try store.compact(store.currentRevision, in: &backend)
            for _ in 0..<(round < 7 ? .max : slicesOfLastCompaction) {
                if store.compactionSlice(in: &backend, rowsMax: 900) != nil { break }
            }
            try commit()
            Self.put("other", &store, &backend)
            try commit()
        }
        let reader = committer.beginRead()
        var (index, rest) = (blocks[...], journal[...])
        let summary = try #require(index.popFirst()?.withUnsafeBytes { IndexSummary($0) })
        let empty = DecodedIndex(summary, { index.popFirst() })
        var decoded = try #require(empty)
        let isSound = decoded.addJournal({ rest.popFirst() }, Compactions(reader, try StoredMeta(reader)))
        #expect(isSound && decoded.index.count < 4000)

        (index, rest) = (blocks[...], journal[...])
        var restored = Store()
        let attached = try restored.restore(
            reader, isComplete: false, isContinued: true, index: { index.popFirst() }, journal: { rest.popFirst() })
        let isSame = restored.hasSameKeys(as: store)
        #expect(attached?.count == 1000 && isSame)
        while restored.isCompacting { _ = restored.compactionSlice(in: &backend) }
        try commit()
        var rows = 0
        try committer.beginRead().forEachRow(after: nil) { _, _ in
            rows += 1
            return true
        }
        #expect(rows == 1002)
    }

    @Test("versions that no key has are refused, because the next put would cause an overflow")
    func versions() throws {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        // Only the first keys are compared with the database.
        for key in 10..<40 { Self.put(Bytes("key-\(key)"), &store, &backend) }
        if let batch = backend.seal() { _ = try committer.commit([batch]) }
        var blocks: [Bytes] = []
        store.indexSnapshot.encode {
            blocks.append($0)
            return true
        }
        let keys = blocks[1].array
        #expect(keys.suffix(2) == [1, 0], "the block ends with the version and the lease of the last key")
        let largest = [UInt8](repeating: 0xFF, count: 8) + [0x7F]
        for (version, isValid) in [([1], true), ([2], true), ([0], false), (largest, false)] as [([UInt8], Bool)] {
            let changed = Bytes(Array(keys.dropLast(2)) + version + [0])
            let restored = try Self.restored([blocks[0], changed], committer.beginRead())
            #expect((restored != nil) == isValid, "version \(version)")
        }
    }

    @Test("an empty store is restored from its only block")
    func emptyStore() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        let store = Store()
        var blocks: [Bytes] = []
        store.encodeIndex(lease: { _ in nil }) {
            blocks.append($0)
            return true
        }
        let restored = try Self.restored(blocks, committer.beginRead())
        #expect(blocks.count == 1 && restored?.index.count == 0)
    }
}
