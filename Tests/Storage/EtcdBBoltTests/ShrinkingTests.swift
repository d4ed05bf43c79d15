import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@testable import EtcdBBolt

/// The rows of the only bucket.
private typealias Rows = [Bytes: Bytes]

@Suite("Returning free space to the file system")
struct ShrinkingTests {
    private static func options(freePercent: Int = 40) -> DatabaseOptions {
        var options = DatabaseOptions()
        options.pageSize = 512
        options.reservedMapBytes = 1 << 19
        options.growStepBytes = 4 << 10
        options.shrinking.freePercent = freePercent
        options.shrinking.freeBytesMin = 8 << 10
        options.shrinking.movedBytesMax = 4 << 10
        options.shrinking.cutBytesMax = 32 << 10
        return options
    }

    private static func rows(_ reader: ReadTransaction) throws -> Rows {
        var rows: Rows = [:]
        guard var cursor = try reader.bucket("rows")?.cursor() else { return rows }
        var found = try cursor.first()
        while found {
            rows[Bytes(copying: cursor.key)] = Bytes(copying: cursor.value)
            found = try cursor.next()
        }
        return rows
    }

    /// Commits one change.
    private static func put(_ number: Int, in database: Database, _ rows: inout Rows) throws {
        let transaction = try database.beginWrite()
        let key = Bytes("small-\(number % 5)"), value = Bytes("\(number)")
        try transaction.createBucketIfMissing("rows").put(key, value)
        try transaction.commit()
        rows[key] = value
    }

    /// Writes 300 rows, some of which need several pages, and deletes the first 240, so that most free pages are at the start.
    private static func fill(_ database: Database, beforeDeleting: () -> Void = {}) throws -> Rows {
        var rows: Rows = [:]
        for first in stride(from: 0, to: 300, by: 30) {
            let transaction = try database.beginWrite()
            let bucket = try transaction.createBucketIfMissing("rows")
            for number in first..<first + 30 {
                let key = Bytes("row-\(1000 + number)")
                let value = Bytes([UInt8](repeating: UInt8(number % 251), count: number % 9 == 0 ? 1200 : 90))
                try bucket.put(key, value)
                if number >= 240 { rows[key] = value }
            }
            try transaction.commit()
        }
        beforeDeleting()
        let transaction = try database.beginWrite()
        for number in 0..<240 { try transaction.bucket("rows")?.delete(Bytes("row-\(1000 + number)")) }
        try transaction.commit()
        return rows
    }

    private static func size(_ disk: SimulatedDisk) throws -> UInt64 { try disk.open("db", .read).size() }

    /// If the file stayed large, the NOSPACE alarm would stay on although the database has room.
    @Test("a file close to the quota shrinks with less free space, until it is smaller")
    func urgency() {
        var options = ShrinkOptions()
        options.freePercent = 50
        options.freeBytesMin = 0
        options.urgentSizeBytes = 90_000
        func target(_ pages: UInt64, unused: UInt64, isShrinking: Bool = false) -> PageID? {
            options.target(pages: pages, unused: unused, pageSize: 1000, isShrinking: isShrinking)
        }
        #expect(target(100, unused: 30) == 77)
        #expect(target(100, unused: 19) == nil)
        #expect(target(90, unused: 30) == nil)
        #expect(target(90, unused: 20, isShrinking: true) == nil)
        options.freePercent = 0
        #expect(target(100, unused: 30) == nil)
    }

    @Test("small commits make the file smaller, and then stop to move pages")
    func shrinks() throws {
        let disk = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: disk, options: Self.options())
        var rows = try Self.fill(database)
        let (before, sizeBefore) = (database.statistics, try Self.size(disk))
        #expect(before.isShrinking && before.sizeInUseBytes < before.sizeBytes / 2)
        var commits = 0
        while database.statistics.isShrinking, commits < 100 {
            try Self.put(commits, in: database, &rows)
            commits += 1
            #expect(database.beginRead().check() == [])
        }
        #expect(commits > 3 && commits < 40)
        let after = database.statistics
        // Half of the percentage stays free.
        #expect(after.sizeBytes <= after.sizeInUseBytes * 5 / 4 + 512)
        #expect(try Self.size(disk) <= after.sizeBytes + 3 * Self.options().growStepBytes)
        #expect(try Self.size(disk) < sizeBefore / 2)
        #expect(try Self.rows(database.beginRead()) == rows)

        // When the file has reached its final size, a commit writes only its own pages.
        disk.startTrace()
        try database.beginWrite().commit()
        #expect(disk.trace.filter { $0.hasPrefix("write") }.count == 1)

        database.close()
        let again = try Database.open("db", fileSystem: disk, options: Self.options())
        #expect(try Self.rows(again.beginRead()) == rows)
    }

    @Test("for a full volume, the file keeps only the pages of its two states and of its readers", arguments: [false, true])
    func cutForRoom(hasReader: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        var options = Self.options()
        options.growStepBytes = 128 << 10
        let database = try Database.open("db", fileSystem: disk, options: options)
        var reader: ReadTransaction?
        var rows = try Self.fill(database) { if hasReader { reader = database.beginRead() } }
        for number in 0..<40 {
            let earlier = database.statistics.sizeBytes
            try Self.put(number, in: database, &rows)
            database.cutForRoom()
            let needed = max(earlier, database.statistics.sizeBytes)
            try #require(Self.size(disk) >= needed)
            if number > 10 { try #require(Self.size(disk) <= needed + 512) }
            try #require(database.beginRead().check() == [] && reader?.check() ?? [] == [])
        }
        #expect(try Self.rows(Database.open("db", fileSystem: disk.crash(seed: 1), options: options).beginRead()) == rows)
    }

    @Test("a full volume gets back free pages that a nearly full one leaves in the file", arguments: [false, true])
    func fewFreePages(isFull: Bool) {
        var options = ShrinkOptions()
        options.freePercent = 40
        let target = options.forRoom(isFull: isFull).target(pages: 50_000, unused: 1000, pageSize: 4096, isShrinking: false)
        #expect(target == (isFull ? 49_246 : nil))
    }

    @Test("a file keeps its size if the option is off, or if a commit has other things to do")
    func off() throws {
        for percent in [0, 40] {
            let database = try Database.open("db", fileSystem: SimulatedDisk(seed: 1), options: Self.options(freePercent: percent))
            _ = try Self.fill(database)
            let before = database.statistics
            for _ in 0..<10 { try database.beginWrite().commit(movesPages: percent == 0) }
            // If no pages are moved, the file loses only the pages at its end that are free already.
            #expect(database.statistics.sizeBytes > before.sizeBytes * 3 / 4)
            if percent == 0 { #expect(database.statistics.sizeBytes == before.sizeBytes) }
            #expect(database.statistics.isShrinking == (percent > 0))
        }
    }

    @Test("a reader keeps all pages of its state, also the free ones that an image includes")
    func longReader() throws {
        let disk = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: disk, options: Self.options())
        var old: ReadTransaction?
        var rows = try Self.fill(database) { old = database.beginRead() }
        let expected = try Self.rows(try #require(old))
        #expect(expected.count == 300)
        for number in 0..<60 {
            try Self.put(number, in: database, &rows)
            let reader = try #require(old)
            #expect(try Self.size(disk) >= reader.sizeBytes)
            #expect(try Self.rows(reader) == expected)
        }
        let kept = try Self.size(disk)
        #expect(!database.statistics.isShrinking)
        old = nil
        // Commits without changes follow until the file is small.
        #expect(database.statistics.isShrinking)
        var commits = 0
        while database.statistics.isShrinking, commits < 100 {
            try database.beginWrite().commit()
            commits += 1
        }
        #expect(commits < 100)
        #expect(try Self.size(disk) < kept / 2)
        #expect(try Self.rows(database.beginRead()) == rows)
        #expect(database.beginRead().check() == [])
    }

    @Test("after a power failure at any operation, the file has the last durable state, and can be written again")
    func powerFailures() throws {
        let filled = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: filled, options: Self.options())
        let start = try Self.fill(database)
        database.close()

        /// Commits until the file is small. `states` gets the rows after each commit, and those of the commit that was begun.
        func shrink(_ disk: SimulatedDisk, _ states: inout [Rows]) throws {
            let database = try Database.open("db", fileSystem: disk, options: Self.options())
            for number in 0..<20 {
                var next = states[states.count - 1]
                next[Bytes("small-\(number % 5)")] = Bytes("\(number)")
                states.append(next)
                try Self.put(number, in: database, &next)
            }
        }
        let whole = filled.copy()
        var all = [start]
        try shrink(whole, &all)
        #expect(try Self.size(whole) < Self.size(filled) / 2)
        for operation in 1...whole.operationCount {
            let disk = filled.copy()
            disk.plan(DiskFaults(powerFailsAtOperation: operation, tearsSectors: true))
            var states = [start]
            do { try shrink(disk, &states) } catch {}
            for seed in 0..<2 as Range<UInt64> {
                let left = disk.possibleCrash(seed: seed)
                let database = try Database.open("db", fileSystem: left, options: Self.options())
                #expect(database.beginRead().check() == [], "operation \(operation)")
                var found = try Self.rows(database.beginRead())
                #expect(states.suffix(2).contains(found), "operation \(operation)")
                for number in 0..<2 { try Self.put(number, in: database, &found) }
                #expect(try Self.rows(database.beginRead()) == found)
            }
        }
    }

    /// Fails one write or sync of a commit that only shrinks the file, and then cuts the power during the next commit.
    /// - Parameters:
    ///   - number: which write or sync of the commit fails, counted from 1.
    ///   - operation: the operation of the next commit during which the power fails, counted from 1.
    /// - Returns: whether the commit has so many writes or syncs, and has thus failed.
    private static func failShrinking(
        _ filled: SimulatedDisk, _ start: Rows, atSync: Bool, _ number: Int, powerFailsAt operation: Int
    ) throws -> Bool {
        let disk = filled.copy()
        let database = try Database.open("db", fileSystem: disk, options: options())
        var faults = DiskFaults(tearsSectors: true)
        if atSync {
            faults.failingSynchronization = disk.synchronizationCount + number
        } else {
            faults.failingWrite = disk.writeCount + number
        }
        disk.plan(faults)
        do { try database.shrink() } catch {
            #expect(database.statistics.isShrinking)
            #expect(try rows(database.beginRead()) == start)
            disk.plan(DiskFaults(powerFailsAtOperation: disk.operationCount + operation, tearsSectors: true))
            var after = start
            // The power may fail after the commit was complete.
            do { try put(7, in: database, &after) } catch { after["small-2"] = "7" }
            for seed in 0..<4 as Range<UInt64> {
                let left = try Database.open("db", fileSystem: disk.possibleCrash(seed: seed), options: options()).beginRead()
                let place = "\(atSync ? "sync" : "write") \(number), power failure at \(operation), seed \(seed)"
                #expect(left.check() == [], "\(place)")
                #expect(try [start, after].contains(rows(left)), "\(place)")
            }
            return true
        }
        return false
    }

    @Test("a commit that only shrinks the file may fail at any write or sync, and has no effect then")
    func failures() throws {
        let filled = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: filled, options: Self.options())
        let start = try Self.fill(database)
        database.close()
        for atSync in [false, true] {
            var number = 1
            while try (1...7).allSatisfy({ try Self.failShrinking(filled, start, atSync: atSync, number, powerFailsAt: $0) }) {
                number += 1
            }
            // The commit writes some pages and its meta page, with a sync after each.
            #expect(number > 2)
        }
    }

    @Test("on a full copy-on-write file system, the file shrinks when there is space again")
    func fullDisk() throws {
        let disk = SimulatedDisk(seed: 1)
        let database = try Database.open("db", fileSystem: disk, options: Self.options())
        var rows = try Self.fill(database)
        let before = database.statistics.sizeBytes
        disk.plan(DiskFaults(capacityBytes: 0, copiesOnWrite: true))
        for _ in 0..<3 { #expect(throws: BBoltError.self) { try database.shrink() } }
        disk.plan(DiskFaults())
        // Commits with changes leave the space to others until the file could be shrunk.
        for number in 0..<10 { try Self.put(number, in: database, &rows) }
        #expect(database.statistics.sizeBytes == before && database.statistics.isShrinking)
        for _ in 0..<100 where database.statistics.isShrinking { try database.shrink() }
        #expect(database.statistics.sizeBytes < before / 2)
        #expect(try Self.rows(database.beginRead()) == rows)
        #expect(database.beginRead().check() == [])
    }

    @Test("the first free pages are allocated first, and only free pages at the end can be given up")
    func freelist() {
        var freelist = Freelist(free: [3, 5, 6, 8, 9, 10, 11])
        let allocated = [
            freelist.allocate(2, for: 1), freelist.allocate(1, for: 1), freelist.allocate(2, before: 8, for: 1),
            freelist.allocate(1, for: 1),
        ]
        #expect(allocated == [5, 3, nil, 8])
        #expect(freelist.unusedPages(in: 7..<12) == [false, false, true, true, true])
        let ends = [freelist.removeEnd(within: 4..<13), freelist.removeEnd(within: 10..<12), freelist.removeEnd(within: 4..<10)]
        #expect(ends == [nil, 10, 9])
        #expect(freelist.allPages.isEmpty && freelist.freeCount == 0)
    }
}
