import EtcdBase
import Testing

@testable import EtcdLease

@Suite("Hash tables that grow in small steps")
struct SegmentedDictionaryTests {
    @Test("the dictionary behaves like Swift's, its copies keep their contents, and its segments stay small")
    func model() throws {
        var rng = SeededRandom(seed: 1)
        var (table, expected) = (SegmentedDictionary<Int, Int>(), [Int: Int]())
        #expect(table[1] == nil && table.removeValue(forKey: 1) == nil && table.isEmpty)
        for _ in 0..<10 {
            let (copy, copied) = (table, expected)
            for value in 0..<2000 {
                let key = Int.random(in: 0..<20_000, using: &rng)
                switch value % 8 {
                case 0: try #require(table.removeValue(forKey: key) == expected.removeValue(forKey: key))
                case 1:
                    table[key]? += 1
                    expected[key]? += 1
                default: (table[key], expected[key]) = (value, value)
                }
            }
            #expect(Dictionary(uniqueKeysWithValues: table.map { ($0.key, $0.value) }) == expected)
            #expect(table.count == expected.count && copied.allSatisfy { copy[$0.key] == $0.value })
        }
        let copy = table
        table.changeEachValue { $0 += 1 }
        #expect(expected.allSatisfy { table[$0.key] == $0.value + 1 && copy[$0.key] == $0.value })
        #expect(table.segments.count > 8)
        #expect(table.segments.allSatisfy { $0.count < 3 * SegmentedDictionary<Int, Int>.segmentCount })
    }

    @Test("sets are equal if they have the same elements")
    func sets() {
        var (left, right) = (SegmentedSet<Int>(), SegmentedSet<Int>())
        for number in 0..<3000 { left.insert(number) }
        for number in [2999, 5, 5] { right.insert(number) }
        #expect(left != right && Set(right) == [5, 2999])
        for number in 0..<2999 where number != 5 { left.remove(number) }
        #expect(left == right)
    }
}
