import EtcdBase
import Testing

@testable import EtcdMVCC

@Suite("The memory of the key index")
struct IndexMemoryTests {
    private static let count = 6400

    private static func key(_ number: Int, prefix: String = "") -> Bytes { Bytes("\(prefix)/jobs/\(1_000_000 + number)") }

    private static func index(_ numbers: some Sequence<Int>, prefix: String = "") -> KeyIndex {
        var index = KeyIndex()
        for number in numbers { index.update(key(number, prefix: prefix)) { $0 = KeyHistory(put: Revision(main: 2)) } }
        return index
    }

    enum Order: CaseIterable {
        case descending, descendingAfterAFullLeaf, descendingInGaps, severalAscending, fromBothEnds, random

        var numbers: [Int] {
            var random = SeededRandom(seed: 1)
            let all = 0..<count
            return switch self {
            case .descending: all.reversed()
            case .descendingAfterAFullLeaf: Array(0..<64) + (64..<count).reversed()
            case .descendingInGaps: all.filter { $0 / 64 % 2 == 0 } + all.filter { $0 / 64 % 2 == 1 }.reversed()
            case .severalAscending: all.map { $0 % 10 * (count / 10) + $0 / 10 }
            case .fromBothEnds: all.map { $0 % 2 == 0 ? $0 / 2 : count - 1 - $0 / 2 }
            case .random: all.shuffled(using: &random)
            }
        }
    }

    @Test("no order of keys takes much more memory than the ascending one", arguments: Order.allCases)
    func order(_ order: Order) {
        let index = Self.index(order.numbers)
        #expect(index.count == Self.count && index.checkInvariants() == [])
        #expect(index.memoryBytes < Self.index(0..<Self.count).memoryBytes * 125 / 100)
    }

    @Test("a delete adds no memory, however many revisions the key has", arguments: [1, 2, 3, 5])
    func deletes(revisions: Int64) {
        var index = Self.index(0..<100)
        for main in 3..<2 + revisions {
            for number in 0..<100 { index.update(Self.key(number)) { $0?.put(Revision(main: main)) } }
        }
        let before = index.memoryBytes
        for number in 0..<100 { index.update(Self.key(number)) { $0?.delete(Revision(main: 9, sub: Int64(number))) } }
        #expect(index.memoryBytes == before && index.liveCount == 0)
    }

    @Test("a deleted key keeps its last put, and has no numbers of its own")
    func deletedPut() {
        let put = RevisionMark(Revision(main: .max - 2, sub: Int64(Int32.max)), isTombstone: false, checksum: 0xFFFF_FFFF)
        let tombstone = RevisionMark(Revision(main: .max - 1), isTombstone: true, checksum: 5)
        var history = KeyHistory(put, createRevision: 7, version: 3, hasLease: true)
        history.append(tombstone)
        history.setRow(bytes: 0, checksum: 5)
        #expect(history.mark(at: put.main) == put && history.mark(of: put.rowKey) == put)
        #expect(history.createRevision == 0 && history.version == 0 && !history.hasLease && history.rowBytes == 0)
        #expect(history == KeyHistory(older: [put], latest: tombstone, createRevision: 0, version: 0, hasLease: false))
        history.put(Revision(main: .max))
        #expect(history.mark(of: put.rowKey) == put && history.mark(of: tombstone.rowKey) == tombstone && history.version == 1)
    }

    @Test("keys that are deleted and compacted free their memory", arguments: [2, 3, 10])
    func freed(keptEvery step: Int) {
        var index = Self.index(0..<Self.count)
        for number in 0..<Self.count where number % step != 0 { index.update(Self.key(number)) { $0?.delete(Revision(main: 3)) } }
        _ = index.compact(from: nil, at: 4, .init(keys: .max, rows: .max)) { _ in }
        #expect(index.checkInvariants() == [])
        #expect(index.memoryBytes < Self.index(stride(from: 0, to: Self.count, by: step)).memoryBytes * 140 / 100)
    }

    @Test("the copies of long keys in the inner nodes count")
    func longKeys() {
        let index = Self.index(0..<100, prefix: String(repeating: "x", count: 20_000))
        func keyBytes(_ node: IndexNode) -> Int { node.children.reduce(node.keys.byteCount) { $0 + keyBytes($1) } }
        #expect(index.memoryBytes > keyBytes(index.root) && index.checkInvariants() == [])
    }
}
