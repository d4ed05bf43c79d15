import EtcdBackend
import EtcdBase
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Sizes of prefixes")
struct PrefixSizeTests {
    @Test(
        "a prefix has a number of parts that end with a slash, not counting one at the beginning",
        arguments: [
            ("/registry/pods/default/a", 1, "/registry/"), ("/registry/pods/default/a", 2, "/registry/pods/"),
            ("/registry/pods/default/a", 9, "/registry/pods/default/"), ("a/b/c", 1, "a/"), ("a/b/c", 2, "a/b/"), ("a", 1, ""),
            ("/a", 1, "/"), ("", 1, ""), ("a//b", 2, "a//"),
        ] as [(String, Int, String)])
    func prefixes(key: String, depth: Int, prefix: String) {
        #expect(Bytes(key).keyPrefix(depth: depth) == Bytes(prefix))
    }

    @Test("a long key has a short prefix")
    func longKeys() {
        let key = Bytes("a/" + String(repeating: "b", count: 5000) + "/c")
        #expect(key.keyPrefix(depth: 2) == "a/")
    }

    /// Creates a store with these keys. Each value has as many bytes as `size` returns.
    private func view(_ keys: [String], size: (Int) -> Int = { _ in 10 }) throws -> StoreView {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        store.begin()
        for (number, key) in keys.enumerated() {
            store.put(Bytes(key), value: Bytes([UInt8](repeating: 1, count: size(number))), lease: 0, to: &backend)
        }
        _ = store.end()
        return store.currentView(backend)
    }

    @Test("keys are added up by prefix, although keys of others are between them in order")
    func sums() throws {
        let view = try view(["/a", "/b/1", "/b/2/x", "/c", "/d/1", "e"])
        let sizes = try view.prefixSizes(depth: 1)
        let keys: [Bytes: Int] = ["/": 2, "/b/": 2, "/d/": 1, "": 1]
        #expect(Dictionary(uniqueKeysWithValues: sizes.map { ($0.prefix, $0.keys) }) == keys)
        #expect(sizes.reduce(0) { $0 + $1.bytes } > 6 * 10)
        #expect(try view.prefixSizes(depth: 2).map(\.keys).reduce(0, +) == 6)
    }

    @Test("deleted keys count only as history, and the largest prefix comes first")
    func order() throws {
        let committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for (key, size) in [("a/1", 10), ("b/1", 1000), ("c/1", 100), ("c/2", 5000)] {
            store.begin()
            store.put(Bytes(key), value: Bytes([UInt8](repeating: 1, count: size)), lease: 0, to: &backend)
            _ = store.end()
        }
        store.begin()
        _ = store.deleteRange(KeyRange(key: "c/2"), in: &backend)
        _ = store.end()
        let sizes = try store.currentView(backend).prefixSizes(depth: 1)
        #expect(sizes.map(\.prefix) == ["c/", "b/", "a/"] && sizes.map(\.keys) == [1, 1, 1])
        #expect(sizes.map { $0.bytes / 100 } == [1, 10, 0] && sizes.map { $0.historyBytes / 100 } == [50, 0, 0])
    }

    @Test("of any number of prefixes, a limited number is returned, with the largest ones")
    func manyPrefixes() throws {
        let sizes = try view((0..<5000).map { "\($0)/x" }, size: { $0 == 1234 ? 500 : 5 }).prefixSizes(depth: 1)
        #expect(sizes.count == 1000 && sizes[0].prefix == "1234/" && sizes[0].keys == 1)
    }

    @Test("sizes in a large store are estimated from a part of the rows")
    func estimates() throws {
        let view = try view((0..<50_000).map { "a/\($0)" } + ["b/1"], size: { $0 == 50_000 ? 3000 : 20 })
        let sizes = try view.prefixSizes(depth: 1)
        #expect(sizes.map(\.keys) == [50_000, 1])
        let exact = 50_000 * 40
        #expect(abs(sizes[0].bytes - exact) < exact / 4 && sizes[1].bytes > 3000 && sizes[1].bytes < 3100)
    }
}
