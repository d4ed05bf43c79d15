import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@testable import EtcdBBolt

@Suite("Damaged pages")
struct DamagedPageTests {
    private let keys = (100..<220).map { Bytes("key-\($0)-with-some-more-bytes") }
    private let value = Bytes(String(repeating: "v", count: 30))

    /// As after a clean stop, nothing reads the tree when the file is opened.
    private func open(_ disk: SimulatedDisk) throws -> Database {
        var options = DatabaseOptions()
        (options.pageSize, options.growStepBytes) = (512, 4096)
        return try Database.open("db", fileSystem: disk, options: options, deferredSearchBytes: 0..<UInt64.max)
    }

    private func write(_ database: Database, _ change: (WriteBucket) throws -> Void) throws {
        let transaction = try database.beginWrite()
        try change(try transaction.createBucketIfMissing("b"))
        try transaction.commit()
    }

    private func readable(_ database: Database) -> Set<Bytes> {
        let bucket = try? database.beginRead().bucket("b")
        return Set(keys.filter { (try? bucket?.get($0)) == value })
    }

    @Test("commits never spread a flipped bit, and the check before copies finds all that stops them")
    func flips() throws {
        let sound = SimulatedDisk(seed: 1)
        let first = try open(sound)
        try write(first) { for key in keys { try $0.put(key, value) } }
        let source = first.beginRead().source
        var page = try source.page(try #require(try first.beginRead().bucket("b")).root.page)
        var offsets: [Int] = []
        while true {
            let end = page.isLeaf ? 16 : 16 + page.count * (16 + keys[0].count)
            offsets += (8..<end).filter { $0 < 16 || $0 % 3 == 0 }.map { Int(page.id) * 512 + $0 }
            if page.isLeaf { break }
            page = try source.page(page.child(1))
        }
        let removed = Set(keys.enumerated().filter { $0.offset % 2 == 0 }.map(\.element))
        var refusals = 0
        for offset in offsets {
            let disk = sound.copy()
            #expect(disk.flipBit(of: "db", at: UInt64(offset), bit: offset % 4))
            let database = try open(disk)
            let before = readable(database).subtracting(removed)
            let check = Result { try database.beginRead().checkKeys(from: nil, bytesMax: .max) }
            do {
                try write(database) { for key in removed.sorted() { try $0.delete(key) } }
                try write(database) { for key in keys { try $0.put(Bytes("z\(key)"), value) } }
            } catch {
                refusals += 1
                #expect(throws: BBoltError.self, "byte \(offset): \(error)") { try check.get() }
            }
            #expect(before.isSubset(of: readable(database)), "byte \(offset)")
        }
        #expect(refusals > 20)
    }
}
