import EtcdBase
import Testing

@testable import EtcdMVCC

@Suite("Older revisions of a key")
struct RevisionListTests {
    private func mark(_ main: Int) -> RevisionMark { RevisionMark(Revision(main: Int64(main)), isTombstone: false) }

    @Test("the list needs no more room in the index than an array")
    func size() { #expect(MemoryLayout<RevisionList>.size == MemoryLayout<[RevisionMark]>.size) }

    @Test("the list grows in small steps, because all keys may take one at the same time")
    func growth() {
        var list = RevisionList()
        for count in 1...3 * RevisionList.chunkCount {
            list.append(mark(count))
            #expect((16 * count...18 * count + 160).contains(list.memoryBytes))
        }
    }

    @Test("the list behaves like an array, and its copies keep their contents", arguments: UInt64(1)...4)
    func model(seed: UInt64) throws {
        var rng = SeededRandom(seed: seed)
        let chunk = RevisionList.chunkCount
        let counts = [0, 1, 2, chunk - 1, chunk, chunk + 1, 2 * chunk, 3 * chunk + 7]
        func count() -> Int { counts[Int.random(in: counts.indices, using: &rng)] }
        var expected = (0..<count()).map(mark)
        var (list, next) = (RevisionList(expected), expected.count)
        for _ in 0..<30 {
            let (copy, copied) = (list, expected)
            if Bool.random(using: &rng) {
                let added = (next..<next + count()).map(mark)
                for mark in added { list.append(mark) }
                expected += added
                next += added.count
            } else {
                let removed = min(count(), expected.count)
                list.removeFirst(removed)
                expected.removeFirst(removed)
            }
            try #require(list.elementsEqual(expected) && copy.elementsEqual(copied))
            try #require(list == RevisionList(expected))
        }
    }
}
