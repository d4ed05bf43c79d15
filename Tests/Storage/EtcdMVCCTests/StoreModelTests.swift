import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

/// Small pages, so that a few hundred rows need a tree with several levels.
private func smallOptions() -> DatabaseOptions {
    var options = DatabaseOptions()
    options.pageSize = 1024
    options.reservedMapBytes = 1 << 22
    options.growStepBytes = 1 << 15
    return options
}

/// The storage of a member: the objects that the applier and the backend writer own.
private struct Member: ~Copyable {
    let disk: SimulatedDisk
    var committer: Committer
    var backend: Backend
    var store: Store
    /// Batches that are sealed, but not committed yet.
    var waiting: [SealedBatch] = []
    var attachments: [LeaseAttachment] = []
    /// Whether the encoded index that was passed to `init` could be used.
    let hasUsedIndex: Bool

    /// - Parameters:
    ///   - index: an encoded index; nil to restore all rows.
    ///   - isComplete: whether the database has not changed since the index was encoded.
    init(_ disk: SimulatedDisk, index: [Bytes]? = nil, isComplete: Bool = false) throws {
        let committer = try Committer(path: "db", fileSystem: disk, options: smallOptions())
        let backend = try Backend(reader: committer.beginRead())
        var store = Store()
        var attachments: [LeaseAttachment]?
        if let index {
            var blocks = index[...]
            attachments = try store.restore(backend.fileReader, isComplete: isComplete, index: { blocks.popFirst() })
        }
        let hasUsedIndex = attachments != nil
        if hasUsedIndex {
            var other = Store()
            _ = try other.restore(backend.fileReader)
            let isSame = store.hasSameKeys(as: other)
            #expect(isSame, "the encoded index differs from the rows")
        } else {
            attachments = try store.restore(backend.fileReader, StoredKeys(backend.fileReader, rowsPerChunk: 7))
        }
        self.disk = disk
        self.committer = committer
        self.backend = backend
        self.store = store
        self.attachments = attachments ?? []
        self.hasUsedIndex = hasUsedIndex
    }

    mutating func seal() {
        if let batch = backend.seal() { waiting.append(batch) }
    }

    mutating func commit(_ count: Int) throws {
        let batches = Array(waiting.prefix(count))
        waiting.removeFirst(batches.count)
        let result = try committer.commit(batches)
        backend.committed(through: result.through, reader: result.reader)
    }

    /// Commits everything. Returns the encoded index.
    mutating func finishWork(_ leases: [Bytes: LeaseID]) throws -> [Bytes] {
        seal()
        try commit(.max)
        var blocks: [Bytes] = []
        store.encodeIndex(blockBytes: 100, lease: { leases[Bytes(copying: $0)] }) {
            blocks.append($0)
            return true
        }
        return blocks
    }

    var canSaveIndex: Bool { !hasCompactedRows }
    var hasCompactedRows: Bool { store.isCompacting || backend.hasUncommittedRemovals }
    var view: StoreView { store.currentView(backend) }
}

@Suite("Store compared with a model")
struct StoreModelTests {
    private struct PinnedView {
        var view: StoreView
        var model: HistoryModel
    }

    private static func key(_ random: inout SeededRandom) -> Bytes {
        Bytes("key-\(Int.random(in: 0..<40, using: &random))")
    }

    private static func range(_ random: inout SeededRandom) -> KeyRange {
        let key = key(&random)
        switch Int.random(in: 0..<5, using: &random) {
        case 0: return KeyRange(key: key)
        case 1: return KeyRange(key: key, end: [0])
        case 2: return KeyRange(key: [0], end: [0])
        default: return KeyRange(key: key, end: Self.key(&random))
        }
    }

    private static func changes(_ random: inout SeededRandom) -> [HistoryModel.Change] {
        var keys: Set<Bytes> = []
        var changes: [HistoryModel.Change] = []
        // As in etcd's transactions, no key is put twice, or both put and deleted.
        let isDeleting = Int.random(in: 0..<4, using: &random) == 0
        for _ in 0..<Int.random(in: 1...4, using: &random) {
            let key = key(&random)
            guard keys.insert(key).inserted else { continue }
            if isDeleting {
                changes.append(.delete(Int.random(in: 0..<12, using: &random) == 0 ? range(&random) : KeyRange(key: key)))
            } else {
                let size = Int.random(in: 0..<30, using: &random) == 0 ? 3000 : Int.random(in: 0...40, using: &random)
                let value = Bytes([UInt8](repeating: UInt8.random(in: 97...122, using: &random), count: size))
                changes.append(.put(key, value, LeaseID(max(0, Int.random(in: -3...3, using: &random)))))
            }
        }
        return changes
    }

    private static func request(_ random: inout SeededRandom, _ model: HistoryModel) -> RangeRequest {
        let range = range(&random)
        var request = RangeRequest(key: range.key, rangeEnd: range.end)
        func oneIn(_ number: Int) -> Bool { Int.random(in: 0..<number, using: &random) == 0 }
        func revision() -> Int64 { Int64.random(in: max(1, model.compacted - 2)...model.current + 2, using: &random) }
        if oneIn(2) { request.revision = revision() }
        if oneIn(2) { request.limit = Int64.random(in: -1...12, using: &random) }
        if oneIn(3) { request.sortOrder = SortOrder(rawValue: Int.random(in: 0...2, using: &random)) }
        if oneIn(3) { request.sortTarget = SortTarget(rawValue: Int.random(in: 0...4, using: &random)) }
        request.keysOnly = oneIn(4)
        request.countOnly = oneIn(8)
        if oneIn(6) { request.minModRevision = revision() }
        if oneIn(6) { request.maxModRevision = revision() }
        if oneIn(6) { request.minCreateRevision = revision() }
        if oneIn(6) { request.maxCreateRevision = revision() }
        return request
    }

    private static func expectSameResponses(_ view: StoreView, _ model: HistoryModel, _ random: inout SeededRandom, _ count: Int) {
        for _ in 0..<count {
            let request = request(&random, model)
            let expected: Result<RangeResponse, MVCCError>, actual: Result<RangeResponse, MVCCError>
            do throws(MVCCError) { expected = .success(try model.range(request)) } catch { expected = .failure(error) }
            do throws(MVCCError) {
                let response = try view.range(request)
                #expect(response.revision == model.current)
                actual = .success((try? RangeResponse(decoding: response.body)) ?? RangeResponse(count: -1))
            } catch {
                actual = .failure(error)
            }
            #expect(actual == expected, "\(request)")
            guard request.sortTarget == .key, let whole = try? view.range(request).body else { continue }
            var cost = ReadCost(allowance: ResponseAllowance(bytes: .random(in: 0...200, using: &random), allowsPieces: true))
            let first = try? view.range(request, head: nil, cost: &cost)
            let rest = try? first?.rest?.pieces(on: view, bytesMax: .random(in: 1...200, using: &random))
            #expect(
                first?.messageBytes == whole.count && ([first?.body ?? ""] + (rest ?? [])).flatMap(\.array) == whole.array, "\(request)")
        }
    }

    private static func expectSameEvents(_ view: StoreView, _ model: HistoryModel, _ random: inout SeededRandom) throws {
        let requests = (0...Int.random(in: 0...3, using: &random)).map { _ in
            HistoryRequest(
                range: range(&random), from: Int64.random(in: max(1, model.compacted)...model.current + 1, using: &random),
                wantsPrevious: Bool.random(using: &random), skipsPuts: Int.random(in: 0..<5, using: &random) == 0,
                skipsDeletes: Int.random(in: 0..<5, using: &random) == 0, allowsPieces: Bool.random(using: &random))
        }
        let events = try view.catchUp(requests, bytesMax: Bool.random(using: &random) ? 500 : 1 << 20).events
        #expect(events == requests.map(model.events), "\(requests)")
    }

    private static func expectSameHash(_ view: StoreView, _ model: HistoryModel, _ random: inout SeededRandom) throws {
        let revision = Int64.random(in: max(1, model.compacted)...model.current, using: &random)
        for revision in [0, revision] {
            let upTo = revision == 0 ? model.current : revision
            let expected = HashKVResult(hash: model.hashKV(upTo), compactRevision: model.compacted, revision: upTo)
            #expect(try view.hashKV(revision) == expected)
            var scan = try HashKVScan(view, revision: revision)
            var result: HashKVResult?
            while result == nil { result = try scan.step(rowsMax: Int.random(in: 1...20, using: &random)) }
            #expect(result == expected)
        }
    }

    @Test("after random operations and crashes, reads and hashes match the model", arguments: 0..<4 as Range<UInt64>)
    func random(group: UInt64) throws {
        let completed = try (1...3).map { try Self.run(seed: 3 * group + $0) }
        #expect(completed.contains { $0 > 0 }, "no saved index was used after a crash")
    }

    /// Checks the next part of a sound file.
    /// - Returns: nil at the end of the file.
    private static func next(after last: StoreCheck?, _ member: borrowing Member, _ random: inout SeededRandom) throws -> StoreCheck? {
        var check = StoreCheck(member.view, hasCompactedRows: member.hasCompactedRows, after: last)
        check.sliceBytes = Int.random(in: 1...4000, using: &random)
        check.slicesMax = Int.random(in: 1...4, using: &random)
        try check.checkPart(isLastOfState: true) {}
        return check.isFinished ? nil : check
    }

    /// - Returns: how many times a member has started after a crash with an index that it had saved while it ran.
    private static func run(seed: UInt64) throws -> Int {
        var random = SeededRandom(seed: seed)
        var member = try Member(SimulatedDisk(seed: seed))
        var model = HistoryModel()
        var index: LogIndex = 0
        /// The expected state of the store at each consistent index.
        var past: [LogIndex: HistoryModel] = [0: model]
        var pinnedViews: [PinnedView] = []
        /// The last index that the running member has saved, and the last entry that it includes.
        var saved: (index: LogIndex, blocks: [Bytes]?) = (0, nil)
        var completed = 0
        /// The step in which the machine crashes, soon after an index was saved.
        var crash: Int?
        /// A check of the running member's file, which continues between the operations.
        var check: StoreCheck?

        for step in 0..<500 {
            let operation = step == crash ? 92 : Int.random(in: 0..<100, using: &random)
            switch operation {
            case 0..<50:
                index += 1
                let changes = Self.changes(&random)
                let expected = model.apply(changes)
                member.store.begin()
                var deleted: [[Bytes]] = []
                for change in changes {
                    switch change {
                    case .put(let key, let value, let lease):
                        member.store.put(key, value: value, lease: lease, to: &member.backend)
                        // A read within the transaction sees its own write.
                        let view = member.view
                        #expect(try view.pair(key).map { try KeyValue(decoding: $0).value } == value)
                    case .delete(let range): deleted.append(member.store.deleteRange(range, in: &member.backend))
                    }
                }
                let made = member.store.end()
                #expect(deleted == expected)
                #expect(made.map(\.revision.sub) == (0..<made.count).map(Int64.init))
                #expect(made.allSatisfy { $0.revision.main == model.current })
                member.backend.setConsistentIndex(index, term: 1)
                past[index] = model
            case 50..<58:
                let at = Int64.random(in: model.current - 12...model.current + 1, using: &random)
                index += 1
                let expected: MVCCError? =
                    at <= model.compacted ? .compacted : (at > model.current ? .futureRevision : nil)
                do throws(MVCCError) {
                    try member.store.compact(at, in: &member.backend)
                    #expect(expected == nil)
                    model.compact(at)
                } catch {
                    #expect(error == expected)
                }
                member.backend.setConsistentIndex(index, term: 1)
                past[index] = model
            case 58..<70:
                let slice = KeyIndex.Slice(
                    keys: Int.random(in: 1...20, using: &random), rows: Int.random(in: 1...10, using: &random))
                let rowsPerRange = seed % 2 == 0 ? .max : slice.keys
                _ = member.store.compactionSlice(slice, removing: slice.rows, rowsPerRange: rowsPerRange, in: &member.backend)
            case 70..<80: member.seal()
            case 80..<86: try member.commit(Int.random(in: 1...max(1, member.waiting.count), using: &random))
            case 86..<90: pinnedViews.append(PinnedView(view: member.view, model: model))
            case 90..<92:
                let result = try member.committer.defragment()
                member.backend.committed(through: result.through, reader: result.reader)
            case 92..<94:
                // The machine crashes. A real member would apply the entries that were not committed again from its log. Here
                // they are lost. So an encoded index with lost entries is useless.
                let disk = member.disk.crash(seed: random.next())
                pinnedViews = []
                let stored = try Committer(path: "db", fileSystem: disk.copy(), options: smallOptions()).beginRead()
                if try StoredMeta(stored).consistentIndex < saved.index { saved.blocks = nil }
                member = try Member(disk, index: saved.blocks)
                if member.hasUsedIndex { completed += 1 }
                saved.blocks = nil
                index = member.backend.consistentIndex
                model = past[index] ?? model
                #expect(member.backend.fileReader.check() == [])
                #expect(
                    Dictionary(uniqueKeysWithValues: member.attachments.map { ($0.key, $0.lease) }) == model.leases)
            case 94..<96:
                // The member stops, and starts again with its encoded index.
                let blocks = try member.finishWork(model.leases)
                pinnedViews = []
                member = try Member(member.disk.copy(), index: blocks, isComplete: true)
                let hasUsedIndex = member.hasUsedIndex
                #expect(hasUsedIndex)
                #expect(
                    Dictionary(uniqueKeysWithValues: member.attachments.map { ($0.key, $0.lease) }) == model.leases)
            case 96..<100 where member.canSaveIndex:
                // The member saves its index while it runs. The database has the last entry, because saving takes longer than a commit.
                member.seal()
                try member.commit(.max)
                var blocks: [Bytes] = []
                member.store.indexSnapshot.encode(blockBytes: 100) {
                    blocks.append($0)
                    return true
                }
                saved = (index, blocks)
                crash = step + Int.random(in: 1...6, using: &random)
            default: break
            }
            if (92..<96).contains(operation) { check = nil }
            if Bool.random(using: &random) { check = try Self.next(after: check, member, &random) }
            if pinnedViews.count > 3 { pinnedViews.removeFirst() }
            #expect(member.store.currentRevision == model.current)
            #expect(member.store.compactRevision == model.compacted)
            Self.expectSameResponses(member.view, model, &random, 2)
            for pinned in pinnedViews { Self.expectSameResponses(pinned.view, pinned.model, &random, 1) }
            if Int.random(in: 0..<10, using: &random) == 0 {
                try Self.expectSameHash(member.view, model, &random)
                // A generator of its own leaves the operations of each seed as they are.
                var other = SeededRandom(seed: seed &+ UInt64(step))
                for _ in 0..<5 { try Self.expectSameEvents(member.view, model, &other) }
                for pinned in pinnedViews { try Self.expectSameHash(pinned.view, pinned.model, &random) }
            }
        }
        #expect(member.view.index.checkInvariants() == [])
        // Finishes all compactions and commits everything. The file must then contain exactly the rows of the model.
        while member.store.isCompacting { _ = member.store.compactionSlice(in: &member.backend) }
        member.seal()
        try member.commit(.max)
        var rows: [Bytes] = []
        try member.view.rows.forEachRow(from: RevisionKey(Revision(main: 0))) { _, key, _ in
            rows.append(Bytes(copying: key))
            return true
        }
        #expect(rows == model.rows.map(\.keyBytes))
        return completed
    }
}
