// A bucket in memory, and a member that writes its backups to it.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdWAL
import Synchronization
import Testing

@testable import EtcdBackupWriter

final class MemoryBucket: ObjectStore {
    struct State {
        var objects: [String: Bytes] = [:]
        var requests = 0
        var pages = 0
        /// Takes the number of a request. A write or a deletion that fails takes effect if its number is even.
        var fails: @Sendable (Int) -> Bool = { _ in false }
        var pageSize = 1000
        /// Takes the method and the name.
        var refuses: @Sendable (String, String) -> BucketError.Scope? = { _, _ in nil }
    }

    let url = "s3://memory"
    let state = Mutex(State())

    init(_ objects: [String: Bytes] = [:]) { state.withLock { $0.objects = objects } }

    var objects: [String: Bytes] { state.withLock { $0.objects } }
    var requests: Int { state.withLock { $0.requests } }

    private func request<Value: Sendable>(_ body: (inout [String: Bytes]) -> Value) throws(BucketError) -> Value {
        let value: Value? = state.withLock { state in
            state.requests += 1
            if !state.fails(state.requests) { return .some(body(&state.objects)) }
            if state.requests % 2 == 0 { _ = body(&state.objects) }
            return .none
        }
        guard let value else { throw BucketError("no answer") }
        return value
    }

    func refuse(_ rule: @escaping @Sendable (String, String) -> BucketError.Scope?) { state.withLock { $0.refuses = rule } }

    private func refusal(_ method: String, _ name: String) -> BucketError? {
        state.withLock { $0.refuses(method, name) }.map { BucketError("refused", scope: $0) }
    }

    func list(prefix: String, after name: String, pagesMax: Int, page: (ObjectListing) -> Void) throws(BucketError) {
        let all = objects.filter { $0.key.hasPrefix(prefix) && $0.key > name }.sorted { $0.key < $1.key }
        let size = state.withLock { $0.pageSize }
        let pages = min(pagesMax, all.count / size + 1)
        state.withLock { $0.pages += pages }
        for _ in 0..<pages { try request { _ in } }
        page(
            ObjectListing(
                objects: all.prefix(pages * size).map { StoredObject(name: $0.key, sizeBytes: UInt64($0.value.count)) },
                isComplete: pages * size >= all.count))
    }

    func read(_ ranges: [ObjectRange]) throws(BucketError) -> [ObjectPart] {
        try ranges.map { (range) throws(BucketError) in
            let bytes = try request { $0[range.name]?[Int(range.bytes.lowerBound)..<Int(range.bytes.upperBound)] }
            return refusal("GET", range.name).map { .failure($0) } ?? .success(bytes)
        }
    }

    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws {
        if let error = refusal("PUT", name) { throw error }
        let bytes = try content(0..<sizeBytes)
        #expect(objects[name] ?? bytes == bytes, "\(name) has two contents")
        try request { $0[name] = bytes }
    }

    func remove(_ names: [String]) throws(BucketError) {
        for name in names {
            if let error = refusal("DELETE", name) { throw error }
            try request { $0[name] = nil }
        }
    }
}

/// A member with a spool and a bucket. Each copy of its log takes a second.
final class BucketSite {
    let disk = SimulatedDisk(seed: 1)
    let member = FakeMember()
    let bucket: MemoryBucket
    let key: BackupKey?
    var kept: Int
    var text: Bytes = "some text"
    var now = Instant(nanoseconds: 0)
    private let id: MemberID
    private(set) var watch = RestoreWatch(restoresItself: false)
    private var log: WriteAheadLog
    private let database: Database
    private(set) var index: LogIndex = 0
    private(set) var uploader: BucketUploader
    private(set) var writer: BackupWriter?

    init(_ bucket: MemoryBucket = MemoryBucket(), isSealed: Bool = false, kept: Int = 0, id: MemberID = 8) throws {
        self.id = id
        let salts = Mutex(SeededRandom(seed: 1))
        let key = try BackupKey(contents: Array(repeating: 1, count: 32), path: "key") {
            salts.withLock { random in (0..<32).map { _ in .random(in: 0...255, using: &random) } }
        }
        (self.bucket, self.key, self.kept) = (bucket, isSealed ? key : nil, kept)
        log = try WriteAheadLog.create(disk, "wal", metadata: "meta")
        database = try Database.open("db", fileSystem: disk)
        uploader = BucketUploader(bucket, spool: "", in: disk, key: nil, of: BackupSource(clusterID: 0, memberID: 0), snapshotsKept: 0)
        restart()
        try write()
    }

    /// As after a crash.
    func restart() {
        let backedUp = member.backedUp(wal: "wal", id: id)
        watch = RestoreWatch(restoresItself: false)
        writer = nil
        uploader = BucketUploader(bucket, spool: "spool", in: disk, key: key, of: backedUp.source, snapshotsKept: kept)
        writer = BackupWriter(
            backedUp, BackupDirectory("spool", fileSystem: disk, key: key), in: disk, snapshotsKept: kept, bucket: uploader, watch: watch)
    }

    func write() throws {
        index += 1
        try log.save([Entry(term: 1, index: index, data: text)], HardState(term: 1, vote: 1, commit: index - 1))
        member.applied(index)
    }

    func copyLog() throws -> Int64? {
        defer { _ = writer?.takeChanges() }
        return try writer?.copyLog()
    }

    func snapshot() throws -> Int64? {
        let transaction = try database.beginWrite()
        try transaction.createBucketIfMissing(Bucket.meta.name).put(MetaKey.consistentIndex, storedNumber(index))
        try transaction.createBucketIfMissing(Bucket.key.name).put(RevisionKey(Revision(main: Int64(index))).bytes, "row")
        try transaction.commit()
        member.provides(database.beginRead())
        defer { _ = writer?.takeChanges() }
        try writer?.beginSnapshot { _ in }
        while true { if let done = try writer?.copySnapshot() { return done.mark.time } }
    }

    /// Opens the writer, and uploads a snapshot and so many further files with one entry each.
    func backUp(files: Int) throws {
        _ = try writer?.open()
        _ = (try copyLog(), try snapshot())
        for _ in 0..<files {
            while try uploader.uploadLog() {}
            try write()
            while !uploader.hasLogs { _ = try copyLog() }
        }
        while try uploader.uploadLog() {}
        _ = try uploader.uploadSnapshot()
    }

    /// Uploads a write, and a snapshot after it.
    func backUpAgain() throws {
        try write()
        _ = (try copyLog(), try snapshot())
        while try uploader.uploadLog() {}
        _ = try uploader.uploadSnapshot()
    }

    func prune(removed: (BackupFile) -> Void) throws { try uploader.prune(showing: watch, now: now, removed: removed) }

    /// Does what the host does each minute.
    /// - Returns: a file that the bucket has lost.
    @discardableResult
    func passMinute() throws -> String? {
        _ = try writer?.lostFile { _ in false }
        now = now + .seconds(60)
        try uploader.show(to: watch, now: now)
        try prune { _ in }
        try uploader.check()
        return try writer?.lostFile { _ in false }?.name.description
    }

    var claim: Int64? { writer?.coverage.newest(isCopied: uploader.isUploaded) }
}
