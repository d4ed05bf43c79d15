// Fuzz targets for files: WAL segments, snapshot files, the database and its key index.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMVCC
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdWAL

func file(_ disk: SimulatedDisk, _ path: String) -> [UInt8] {
    guard let file = try? disk.open(path, .read), let size = try? file.size(), let bytes = try? file.read(count: Int(size), at: 0) else {
        preconditionFailure("\(path) cannot be read back")
    }
    return bytes
}

func disk(with bytes: [UInt8], at path: String) -> SimulatedDisk {
    let disk = SimulatedDisk(seed: 1)
    do {
        var parent = ""
        for part in path.split(separator: "/").dropLast() {
            parent += "/" + part
            try disk.createDirectory(parent, mode: 0o700)
        }
        let file = try disk.open(path, .createNew)
        try file.write(Bytes(bytes), at: 0)
        file.close()
    } catch {
        preconditionFailure("the simulated disk refuses: \(error)")
    }
    return disk
}

// MARK: WAL

private let segmentPath = "/wal/0000000000000000-0000000000000000.wal"

/// A segment as a member writes it, preallocated zeros included.
private let wellFormedLog: [UInt8] = {
    let disk = SimulatedDisk(seed: 1)
    do {
        var log = try WriteAheadLog.create(disk, "/wal", metadata: Bytes("meta"), options: .init(segmentSizeBytes: 4096))
        for index in 1...9 {
            log.append(
                [Entry(term: 1, index: UInt64(index), data: Bytes("entry \(index)"))], HardState(term: 1, vote: 1, commit: UInt64(index)))
            try log.commit()
        }
        try log.saveSnapshot(WALSnapshot(index: 5, term: 1, confState: ConfState(voters: [1])))
        try log.close()
    } catch {
        preconditionFailure("\(error)")
    }
    return file(disk, segmentPath)
}()

func fuzzWAL(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    let bytes = kind & 1 == 0 ? choices.remaining() : edited(wellFormedLog, by: &choices)
    let disk = disk(with: bytes, at: segmentPath)
    _ = try? WriteAheadLog.validSnapshots(disk, "/wal")
    _ = try? WriteAheadLog.read(disk, "/wal", at: WALSnapshot())
    _ = try? WriteAheadLog.inspect(disk, "/wal", after: 3)
    _ = try? WriteAheadLog.forEachRecord(disk, "/wal") { _ in }
    guard var log = try? WriteAheadLog.open(disk, "/wal", at: WALSnapshot(), options: .init(segmentSizeBytes: 4096)) else { return }
    // A log that can be opened must also accept entries and be readable afterwards.
    log.append([Entry(term: 9, index: log.lastIndex + 1, data: Bytes("more"))], HardState(term: 9, vote: 0, commit: 0))
    _ = try? log.commit()
    try? log.close()
    precondition((try? WriteAheadLog.read(disk, "/wal", at: WALSnapshot())) != nil, "a log that was opened and written does not read back")
}

// MARK: Snapshot files

private let wellFormedSnapshot: (name: String, bytes: [UInt8]) = {
    let disk = SimulatedDisk(seed: 1)
    do {
        try disk.createDirectory("/snap", mode: 0o700)
        let metadata = SnapshotMetadata(confState: ConfState(voters: [1, 2]), index: 7, term: 3)
        try SnapshotFiles(disk, directory: "/snap").save(Snapshot(data: Bytes("{\"Root\":{}}"), metadata: metadata))
    } catch {
        preconditionFailure("\(error)")
    }
    let name = SnapshotFiles.name(term: 3, index: 7)
    return (name, file(disk, "/snap/\(name)"))
}()

func fuzzSnapshotFile(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    let bytes = kind & 1 == 0 ? choices.remaining() : edited(wellFormedSnapshot.bytes, by: &choices)
    let disk = disk(with: bytes, at: "/snap/\(wellFormedSnapshot.name)")
    let files = SnapshotFiles(disk, directory: "/snap")
    _ = try? files.read(wellFormedSnapshot.name)
}

// MARK: Database

private let databaseOptions: DatabaseOptions = {
    var options = DatabaseOptions()
    options.reservedMapBytes = 1 << 22
    options.pageSize = 1024
    options.growStepBytes = 1 << 14
    return options
}()

/// A database with a tree of two levels, an inline bucket, overflow pages and free pages.
private let wellFormedDatabase: [UInt8] = {
    let disk = SimulatedDisk(seed: 1)
    do {
        let database = try Database.open("/db", fileSystem: disk, options: databaseOptions)
        for round in 0..<3 {
            let transaction = try database.beginWrite()
            let bucket = try transaction.createBucketIfMissing(Bytes("key"))
            for index in 0..<40 { try bucket.put(Bytes("k\(index * (round + 1))"), Bytes([UInt8](repeating: UInt8(index), count: 30))) }
            try bucket.put(Bytes("long"), Bytes([UInt8](repeating: 7, count: 3000)))
            let small = try transaction.createBucketIfMissing(Bytes("small"))
            try small.put(Bytes("a"), Bytes("1"))
            try transaction.commit()
        }
        database.close()
    } catch {
        preconditionFailure("\(error)")
    }
    return file(disk, "/db")
}()

func fuzzBBolt(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    let bytes = kind & 7 == 0 ? choices.remaining() : edited(wellFormedDatabase, by: &choices)
    let disk = disk(with: bytes, at: "/db")
    inspect(disk)
    var options = databaseOptions
    options.readOnly = kind & 8 != 0
    guard let database = try? Database.open("/db", fileSystem: disk, options: options) else { return }
    defer { database.close() }
    let reader = database.beginRead()
    let problems = reader.check()
    walk(reader)
    guard !options.readOnly, problems.isEmpty, let transaction = try? database.beginWrite() else { return }
    do {
        let bucket = try transaction.createBucketIfMissing(Bytes("key"))
        for index in 0..<20 { try bucket.put(Bytes("n\(index)"), Bytes([UInt8](repeating: 1, count: 100))) }
        try bucket.delete(Bytes("k3"))
        try transaction.commit()
    } catch {
        transaction.rollback()
        return
    }
    let after = database.beginRead().check()
    precondition(after.isEmpty, "a sound database is not sound after a write: \(after)")
}

/// Reads the pages as the tools for damaged files do, even if the database cannot be opened.
private func inspect(_ disk: SimulatedDisk) {
    guard let file = try? PageInspection("/db", fileSystem: disk) else { return }
    defer { file.close() }
    for position: UInt64 in 0...1 { _ = try? file.problem(ofMeta: position) }
    // A damaged meta page may claim far more pages than the file has.
    for id in 0..<min(file.highWater, 64) {
        guard let page = try? file.page(id) else { continue }
        switch page.kind {
        case .branch, .leaf: _ = try? page.elements()
        case .freelist: _ = try? page.freePages()
        case .meta: _ = page.meta
        case .unknown: break
        }
    }
}

private func walk(_ reader: ReadTransaction) {
    _ = try? reader.pages()
    for name in ["key", "small"] {
        guard let bucket = try? reader.bucket(Bytes(name)) else { continue }
        var cursor = bucket.cursor()
        var found = (try? cursor.first()) ?? false
        var seen = 0
        while found, seen < 10_000 {
            _ = (cursor.key.count, cursor.value.count)
            seen += 1
            found = (try? cursor.next()) ?? false
        }
        _ = try? cursor.seek(Bytes("k2"))
    }
}

// MARK: Key index

/// A database with changed, deleted and leased keys, and the two blocks of its key index.
private let wellFormedIndex: (database: [UInt8], first: [UInt8], keys: [UInt8]) = {
    let disk = SimulatedDisk(seed: 1)
    do {
        var committer = try Committer(path: "db", fileSystem: disk, options: databaseOptions)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for round in 0..<3 {
            store.begin()
            for key in 0..<9 where key % 3 != round { store.put(Bytes("key-\(key)"), value: "v", lease: key == 5 ? 7 : 0, to: &backend) }
            _ = store.deleteRange(KeyRange(key: Bytes("key-\(round)")), in: &backend)
            _ = store.end()
        }
        if let batch = backend.seal() { _ = try committer.commit([batch]) }
        var blocks: [Bytes] = []
        store.indexSnapshot.encode {
            blocks.append($0)
            return true
        }
        committer.close()
        return (file(disk, "db"), blocks[0].array, blocks[1].array)
    } catch {
        preconditionFailure("\(error)")
    }
}()

/// Restores a store from the blocks of a key index file. The store must then accept changes.
func fuzzKeyIndex(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    var blocks = [wellFormedIndex.keys, wellFormedIndex.first]
    let number = Int(kind & 1)
    blocks[number] = kind & 2 == 0 ? choices.remaining() : edited(blocks[number], by: &choices)
    do {
        let committer = try Committer(path: "db", fileSystem: disk(with: wellFormedIndex.database, at: "db"), options: databaseOptions)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        // An index that lacks rows can make the database look damaged.
        let leases = try? store.restore(committer.beginRead(), isComplete: kind & 4 == 0) { blocks.popLast().map { Bytes($0) } }
        if leases != nil {
            store.begin()
            for key in 0..<9 { store.put(Bytes("key-\(key)"), value: "v", lease: 0, to: &backend) }
            _ = store.end()
            // A refused compaction is no fault, because a compaction may already be under way.
            try? store.compact(store.currentRevision, in: &backend)
            while store.isCompacting { _ = store.compactionSlice(in: &backend) }
        }
        committer.close()
    } catch {
        preconditionFailure("the database is not damaged, but: \(error)")
    }
}

/// A store with a tree of two levels, overflow pages, and free pages with old rows.
private let wellFormedStore: [UInt8] = {
    let disk = SimulatedDisk(seed: 1)
    do {
        var committer = try Committer(path: "/db", fileSystem: disk, options: databaseOptions)
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for index in 0..<60 {
            store.begin()
            store.put(Bytes("k\(index % 20)"), value: Bytes([UInt8](repeating: 7, count: index == 50 ? 3000 : 30)), lease: 0, to: &backend)
            _ = store.end()
            guard index % 20 == 19, let batch = backend.seal() else { continue }
            let result = try committer.commit([batch])
            backend.committed(through: result.through, reader: result.reader)
        }
        committer.close()
    } catch {
        preconditionFailure("\(error)")
    }
    return file(disk, "/db")
}()

@Sendable func fuzzRescue(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let bytes = choices.byte() & 7 == 0 ? choices.remaining() : edited(wellFormedStore, by: &choices)
    guard let file = try? disk(with: bytes, at: "/db").open("/db", .read),
        let salvage = try? PageSalvage(file)
    else { preconditionFailure("damage ends the rescue") }
    let rescue = KeyRescue(salvage, keys: KeyRange(key: [0], end: [0]))
    precondition(rescue.rows.reduce(0) { $0 + $1.place.count } <= 2 * bytes.count, "the rows are far more than the file")
    precondition(rescue.rows.allSatisfy { $0.place.upperBound <= bytes.count }, "a row lies outside the file")
}
