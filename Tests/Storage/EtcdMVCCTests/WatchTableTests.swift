import EtcdBase
import EtcdMVCC
import Testing

@Suite("Table of watchers")
struct WatchTableTests {
    private final class Watcher: WatchTableMember {
        let range: KeyRange
        var slot = 0
        init(_ range: KeyRange) { self.range = range }
    }

    @Test("finds the watchers of a key while they come and go")
    func lookups() throws {
        var random = SeededRandom(seed: 5)
        var table = WatchTable<Watcher>()
        var watchers: [Watcher] = []
        func key() -> Bytes { Bytes([UInt8.random(in: 97...122, using: &random), UInt8.random(in: 97...122, using: &random)]) }
        for step in 0..<20_000 {
            // Their number grows and shrinks.
            if Int.random(in: 0..<10, using: &random) < (step / 2000 % 2 == 0 ? 7 : 3) {
                let (first, second) = (key(), key())
                let end: Bytes =
                    switch Int.random(in: 0..<8, using: &random) {
                    case 0: [0]
                    case 1, 2: []
                    default: max(first, second)
                    }
                // An empty range cannot be watched.
                if end == first { continue }
                let watcher = Watcher(KeyRange(key: first, end: end))
                watchers.append(watcher)
                table.insert(watcher)
            } else if let index = watchers.indices.randomElement(using: &random) {
                table.remove(watchers.remove(at: index))
            }
            guard step % 50 == 0 else { continue }
            let (first, second) = (key(), key())
            var found: [ObjectIdentifier] = []
            table.forEach(watching: first) { found.append(ObjectIdentifier($0)) }
            #expect(found.count == Set(found).count)
            #expect(Set(found) == Set(watchers.filter { $0.range.contains(first) }.map { ObjectIdentifier($0) }))
            let changed = min(first, second)...max(first, second)
            let groups = try #require(table.groups(overlapping: changed, rangesMax: .max)).flatMap(\.watchers).map { ObjectIdentifier($0) }
            #expect(Set(groups) == Set(watchers.filter { $0.range.overlaps(changed) }.map { ObjectIdentifier($0) }))
            #expect(
                table.count == watchers.count
                    && table.groups(overlapping: nil, rangesMax: .max)?.flatMap(\.watchers).count == watchers.count
            )
        }
    }
}
