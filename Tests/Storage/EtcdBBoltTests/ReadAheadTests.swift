import EtcdBBolt
import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Foundation
import Glibc
import Testing

/// Checks that scans request pages before they read them. The tests count these requests, and the major page faults, for which
/// a thread must wait.
@Suite("Reading ahead")
struct ReadAheadTests {
    private static let rows = 20_000

    private static func options() -> DatabaseOptions {
        var options = DatabaseOptions()
        options.reservedMapBytes = 1 << 25
        options.noSync = true
        return options
    }

    /// Creates a database of about seven megabytes. Some rows are rewritten, so that their pages are out of order, and some
    /// pages are free.
    private static func fill(_ path: String, _ disk: any FileSystem) throws {
        let database = try Database.open(path, fileSystem: disk, options: options())
        let value = Bytes([UInt8](repeating: 7, count: 300))
        func change(_ numbers: some Sequence<Int>, _ body: (WriteBucket, Bytes) throws -> Void) throws {
            let transaction = try database.beginWrite()
            let bucket = try transaction.createBucketIfMissing("rows")
            bucket.fillPercent = 0.9
            for number in numbers { try body(bucket, Bytes(String(1_000_000 + number))) }
            try transaction.commit()
        }
        for start in stride(from: 0, to: rows, by: 2000) { try change(start..<start + 2000) { try $0.put($1, value) } }
        try change(stride(from: 4000, to: 6000, by: 9)) { try $0.put($1, "short") }
        try change(8000..<9000) { try $0.delete($1) }
        try database.synchronize()
        database.close()
    }

    private static func readAll(_ reader: ReadTransaction) throws -> Int {
        var cursor = try #require(try reader.bucket("rows")).cursor()
        var (count, found) = (0, try cursor.first())
        while found {
            count += cursor.value.count
            found = try cursor.next()
        }
        return count
    }

    private static func expectFewRequests(_ disk: SimulatedDisk, _ what: String, _ body: () throws -> Void) throws {
        disk.startTrace()
        try body()
        let ranges = disk.pagesReadAhead.filter { $0.path == "db" }.map(\.range)
        let pages = Set(ranges.flatMap { $0.lowerBound / 4096..<($0.upperBound + 4095) / 4096 })
        #expect(pages.count > 1500, "\(what): most of the file is asked for before it is read")
        #expect(ranges.count < 100, "\(what): \(ranges.count) requests")
    }

    @Test("opening, a scan, a check, a defragmented copy and an image read the file ahead in large parts")
    func requests() throws {
        let disk = SimulatedDisk(seed: 1)
        try Self.fill("db", disk)
        var opened: Database?
        try Self.expectFewRequests(disk, "opening") {
            opened = try Database.open("db", fileSystem: disk, options: Self.options())
        }
        let reader = try #require(opened).beginRead()
        try Self.expectFewRequests(disk, "a scan") { _ = try Self.readAll(reader) }
        try Self.expectFewRequests(disk, "a check") {
            let problems = reader.check()
            #expect(problems == [])
        }
        try Self.expectFewRequests(disk, "a dense copy") {
            try compactCopy(from: reader, to: try Database.open("copy", fileSystem: disk, options: Self.options()))
        }
        try Self.expectFewRequests(disk, "an image") {
            let image = DatabaseImage(of: reader)
            var offset: UInt64 = 0
            while offset < image.sizeBytes { offset += UInt64(image.read(from: offset, count: 256 << 10).count) }
        }
    }

    @Test("lookups of single keys read nothing ahead, and a short scan reads little")
    func lookups() throws {
        let disk = SimulatedDisk(seed: 1)
        try Self.fill("db", disk)
        let database = try Database.open("db", fileSystem: disk, options: Self.options())
        let bucket = try #require(try database.beginRead().bucket("rows"))
        disk.startTrace()
        var cursor = bucket.cursor()
        for number in stride(from: 0, to: 8000, by: 100) {
            let key = Bytes(String(1_000_000 + number))
            let isFound = try cursor.seek(key)
            #expect(isFound)
            let value = try bucket.get(key)
            #expect(value != nil)
        }
        #expect(disk.pagesReadAhead.isEmpty)
        for _ in 0..<20 { _ = try cursor.next() }
        let bytes = disk.pagesReadAhead.reduce(0) { $0 + $1.range.count }
        #expect(bytes > 0 && bytes < 256 << 10)

        disk.startTrace()
        cursor = bucket.cursor()
        _ = try cursor.seek(Bytes(String(1_012_100)))
        for _ in 0..<150 { _ = try cursor.next() }
        #expect(disk.pagesReadAhead.reduce(0) { $0 + $1.range.count } < 1 << 20)
    }

    @Test("a scan reads only some megabytes ahead, however large the values are")
    func largeValues() throws {
        let disk = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: disk, options: Self.options())
        let value = Bytes([UInt8](repeating: 7, count: 300_000))
        let transaction = try database.beginWrite()
        let bucket = try transaction.createBucketIfMissing("rows")
        for number in 0..<60 { try bucket.put(Bytes(String(1000 + number)), value) }
        try transaction.commit()
        let reader = database.beginRead()
        disk.startTrace()
        var cursor = try #require(try reader.bucket("rows")).cursor()
        var (seen, found, most) = (0, try cursor.first(), 0)
        while found {
            seen += cursor.value.count
            most = max(most, disk.pagesReadAhead.reduce(0) { $0 + $1.range.count } - seen)
            found = try cursor.next()
        }
        #expect(seen == 18_000_000)
        #expect(most > 1 << 20 && most < 12 << 20)
    }

    // MARK: On a real file system

    /// The number of major page faults of this thread so far. For each of them it had to wait for the disk.
    private static func waits() throws -> Int {
        let text = try String(contentsOfFile: "/proc/thread-self/stat", encoding: .utf8)
        let fields = try #require(text.split(separator: ")").last).split(separator: " ")
        return try #require(Int(fields[9]))
    }

    /// The number of major page faults during `body`, after the system has dropped the file from its cache. The system only
    /// drops it if no process has mapped it.
    private static func waits(for path: String, _ body: () throws -> Void) throws -> Int {
        let descriptor = open(path, O_RDONLY)
        _ = posix_fadvise(descriptor, 0, 0, Int32(POSIX_FADV_DONTNEED))
        _ = close(descriptor)
        let before = try waits()
        try body()
        return try waits() - before
    }

    @Test("opening, a scan and locking in memory cause far fewer page faults than the file has pages")
    func realDisk() throws {
        let disk = POSIXFileSystem()
        let directory = "/tmp/swift-etcd-read-ahead-\(UUID().uuidString)"
        try disk.createDirectory(directory, mode: 0o700)
        defer { try? disk.removeTree(directory) }
        let path = directory + "/db"
        try Self.fill(path, disk)

        let opening = try Self.waits(for: path) {
            try Database.open(path, fileSystem: disk, options: Self.options()).close()
        }
        #expect(opening < 100)

        var options = Self.options()
        options.readOnly = true
        let scan = try Self.waits(for: path) {
            let database = try Database.open(path, fileSystem: disk, options: options)
            let bytes = try Self.readAll(database.beginRead())
            #expect(bytes > 5 << 20)
            database.close()
        }
        #expect(scan < 100)

        let locking = try Self.waits(for: path) {
            let file = try disk.open(path, .read)
            // This may fail, because the process may not be allowed to lock so much memory. Then there are no page faults
            // either.
            try? file.map(length: 4 << 20).lockInMemory(4 << 20)
            file.close()
        }
        #expect(locking < 200)
    }
}
