// One operation's view of a bucket, such as a restore's or a pruning's.
//
// Readers of backups pass over files that they cannot read, and draw conclusions from the rest. But a failed request is neither damage
// nor absence. So the first one ends the view: each later read or deletion fails with the same error, and so does `requireAnswers`.
// One object that the store refuses, or that keeps failing while others are served, concerns only those who need that object.

import EtcdBase
import EtcdFileIO
import Synchronization

final class BucketView: Sendable {
    /// A day has 17,000 small files, which would take a round trip each.
    static let requestsAtOnce: Int = 16
    /// Of a larger log file, a catalog reads only both ends.
    private static let endBytes: (head: UInt64, tail: UInt64) = (32 << 10, 1 << 10)

    private static let foldersMax: Int = 5

    private struct State {
        var failure: BucketError?
        /// The objects that are about to be opened, in this order, and what will be read of them first.
        var expected: [[ObjectRange]] = []
        var positions: [String: Int] = [:]
        var loaded: [String: [Piece]] = [:]
        var indexes: [StoredObject] = []
        /// Hashes of names. If the bucket tells no ages, these are all.
        var recent: Set<Int> = []
        var silence: Duration?
        /// By `BackupFileName.historyPart`.
        var silences: [UInt64: Duration] = [:]
        var folders: [String] = []
        /// The log that was uploaded last, and whether any object could be read.
        var newest: String?
        var mayRead: Bool = false
        var hasWithheld: Bool = false
    }

    fileprivate struct Piece {
        let range: Range<UInt64>
        let bytes: ObjectPart
    }

    let store: any ObjectStore
    /// Snapshots that are listed although they are not uploaded yet.
    private let awaited: [BackupFile]
    private let state: Mutex<State> = Mutex(State())

    init(_ store: any ObjectStore, awaited: [BackupFile]) { (self.store, self.awaited) = (store, awaited) }

    func requireAnswers() throws(BackupError) {
        if let failure = state.withLock({ $0.failure }) { throw .bucket(failure) }
    }

    private func request<Value>(_ body: () throws(BucketError) -> Value) throws(BackupError) -> Value {
        try requireAnswers()
        do throws(BucketError) {
            return try body()
        } catch {
            state.withLock { $0.failure = error }
            throw .bucket(error)
        }
    }

    // MARK: Listing and deleting

    func files(adding spooled: [BackupFile]) throws(BackupError) -> BackupListing {
        var files = BackupListing(in: store.url)
        var (indexes, recent): ([StoredObject], Set<Int>) = ([], [])
        var newest: StoredObject?
        var silence: Duration?
        var silences: [UInt64: Duration] = [:]
        try forEachObject { object in
            if BucketIndex.isName(object.name) { indexes.append(object) }
            guard let name = BackupFileName(object.name) else { return }
            files.add(name, object)
            if name.isAbandonment { return }
            if object.age ?? .zero < BackupDirectory.silenceOfStoppedWriter { recent.insert(name.hashValue) }
            silence = min(silence ?? object.age ?? .zero, object.age ?? .zero)
            if let part = name.historyPart, let age = object.age { silences[part] = min(silences[part] ?? age, age) }
            if case .log = name, object.sizeBytes > 0, object.age ?? .zero <= newest?.age ?? object.age ?? .zero { newest = object }
        }
        files.finish(adding: awaited + spooled)
        state.withLock { ($0.indexes, $0.recent, $0.silence, $0.silences, $0.newest) = (indexes, recent, silence, silences, newest?.name) }
        return files
    }

    /// A page of the listing after each of these names, and all snapshots.
    func glance(after starts: [String]) throws(BackupError) -> BackupGlance {
        let (snapshots, url) = ("snapshot-", store.url)
        var glance = BackupGlance()
        for start in Set(starts).sorted() + [snapshots] {
            let reached = glance.parts.last?.last ?? ""
            if start < reached, start != snapshots { continue }
            let listing = try request { () throws(BucketError) in
                try store.list(prefix: "", after: max(start, reached), pagesMax: start == snapshots ? .max : 1)
            }
            glance.files += listing.objects.compactMap { object in
                BackupFileName(object.name).map {
                    BackupFile(folder: url, name: $0, sizeBytes: object.sizeBytes, mayBeArchived: object.mayBeArchived)
                }
            }
            glance.parts.append((max(start, reached), listing.isComplete ? BackupGlance.end : listing.objects.last?.name ?? start))
            if listing.isComplete { break }
        }
        return glance
    }

    /// Those of the last listing.
    var indexes: [StoredObject] { state.withLock { $0.indexes } }
    var folders: [String] { state.withLock { $0.folders } }

    /// Whether the bucket has refused to hand out a file.
    var hasWithheld: Bool { state.withLock { $0.hasWithheld } }

    /// Whether the last listing shows that a writer has just uploaded the file.
    func isRecent(_ name: BackupFileName) -> Bool { state.withLock { $0.recent.contains(name.hashValue) } }

    /// The age of the newest file in the last listing.
    var silence: Duration? { state.withLock { $0.silence } }

    /// The same among the logs of a history with these identifiers; nil if the listing does not show it.
    func silence(of ids: Set<UInt64>) -> Duration? {
        state.withLock { state in ids.compactMap { state.silences[BackupFileName.part(of: $0)] }.min() }
    }

    func forEachObject(_ body: (StoredObject) -> Void) throws(BackupError) {
        var folders: [String] = []
        try request { () throws(BucketError) in
            try store.list(prefix: "", after: "", pagesMax: .max) { page in
                page.objects.forEach(body)
                folders += page.folders.prefix(Self.foldersMax - folders.count)
            }
        }
        state.withLock { $0.folders = folders }
    }

    func remove(_ names: [String]) throws(BackupError) {
        try requireAnswers()
        do throws(BucketError) { try store.remove(names) } catch { throw .bucket(error) }
    }

    // MARK: Reading

    /// Tries to read a byte of each file.
    func withheld(among names: [BackupFileName]) throws(BackupError) -> [(name: BackupFileName, error: BucketError)] {
        var found: [(name: BackupFileName, error: BucketError)] = []
        for start in stride(from: 0, to: names.count, by: Self.requestsAtOnce) {
            let batch = names[start...].prefix(Self.requestsAtOnce)
            let parts = try read(batch.map { .firstByte(of: $0.description) })
            for case (let name, .failure(let error)) in zip(batch, parts) { found.append((name, error)) }
        }
        return found
    }

    /// Announces the objects that will be opened next, so that several are requested at once.
    func expect(_ objects: [StoredObject], endsOnly: Bool) {
        let expected: [[ObjectRange]] = objects.filter { $0.sizeBytes > 0 }.map { object in
            let (size, ends): (UInt64, (head: UInt64, tail: UInt64)) = (object.sizeBytes, Self.endBytes)
            let ranges: [Range<UInt64>] =
                endsOnly && size > ends.head + ends.tail ? [0..<ends.head, size - ends.tail..<size] : [0..<min(size, ObjectRange.bytesMax)]
            return ranges.map { ObjectRange(name: object.name, bytes: $0) }
        }
        let positions: [String: Int] = Dictionary(expected.enumerated().map { ($1[0].name, $0) }) { first, _ in first }
        state.withLock { ($0.expected, $0.positions, $0.loaded) = (expected, positions, [:]) }
    }

    func open(_ object: StoredObject) throws(BackupError) -> BackupBytes {
        try requireAnswers()
        let ranges: [ObjectRange] = state.withLock { $0.loaded[object.name] == nil ? Self.takeBatch(from: object.name, &$0) : [] }
        if !ranges.isEmpty {
            var loaded: [String: [Piece]] = [:]
            for (range, bytes) in zip(ranges, try read(ranges)) {
                loaded[range.name, default: []].append(Piece(range: range.bytes, bytes: bytes))
            }
            state.withLock { $0.loaded = loaded }
        }
        let pieces: [Piece] = state.withLock { $0.loaded.removeValue(forKey: object.name) } ?? []
        let reader: ObjectReader = ObjectReader(view: self, object: object, path: "\(store.url)/\(object.name)", pieces: pieces)
        return BackupBytes(path: reader.path, sizeBytes: object.sizeBytes, read: reader.read)
    }

    private static func takeBatch(from name: String, _ state: inout State) -> [ObjectRange] {
        guard let first = state.positions[name] else { return [] }
        var (batch, sizeBytes): ([ObjectRange], Int) = ([], 0)
        for ranges in state.expected[first...] {
            if batch.count >= requestsAtOnce || sizeBytes >= ObjectRange.bytesMax { break }
            batch += ranges
            sizeBytes += ranges.reduce(0) { $0 + $1.bytes.count }
            state.positions[ranges[0].name] = nil
        }
        return batch
    }

    fileprivate func read(_ ranges: [ObjectRange]) throws(BackupError) -> [ObjectPart] {
        try request { () throws(BucketError) in
            let parts = try store.read(ranges)
            if parts.contains(where: { (try? $0.get()) != nil }) { state.withLock { $0.mayRead = true } }
            for case (let range, .failure(let error)) in zip(ranges, parts) {
                // S3 has one code for a missing right, and for an object of another owner or of an earlier KMS key.
                if error.scope == .permission, !state.withLock({ $0.mayRead }) {
                    guard let newest = state.withLock({ $0.newest }), case .success = try store.firstByte(of: newest) else { throw error }
                    state.withLock { $0.mayRead = true }
                }
                if !BucketIndex.isName(range.name) { state.withLock { $0.hasWithheld = true } }
            }
            return parts
        }
    }
}

/// Serves small reads of one object from large requests.
private final class ObjectReader {
    private let view: BucketView
    private let object: StoredObject
    let path: String
    private var pieces: [BucketView.Piece]

    init(view: BucketView, object: StoredObject, path: String, pieces: [BucketView.Piece]) {
        (self.view, self.object, self.path, self.pieces) = (view, object, path, pieces)
    }

    func read(_ range: Range<UInt64>) throws(BackupError) -> Bytes {
        var (result, offset): ([UInt8], UInt64) = ([], range.lowerBound)
        while offset < range.upperBound {
            let piece: BucketView.Piece = try piece(at: offset)
            guard let bytes = try piece.bytes.mapError(BackupError.withheld).get() else {
                throw .file(FileError(operation: "read", path: path, number: BackupError.notFound, reason: "no such object"))
            }
            let end: UInt64 = min(range.upperBound, piece.range.upperBound)
            result += bytes[Int(offset - piece.range.lowerBound)..<Int(end - piece.range.lowerBound)].array
            offset = end
        }
        return Bytes(result)
    }

    private func piece(at offset: UInt64) throws(BackupError) -> BucketView.Piece {
        if let piece = pieces.first(where: { $0.range.contains(offset) }) { return piece }
        let range: Range<UInt64> = offset..<min(object.sizeBytes, offset + ObjectRange.bytesMax)
        pieces = []
        pieces = [BucketView.Piece(range: range, bytes: try view.read([ObjectRange(name: object.name, bytes: range)])[0])]
        return pieces[0]
    }
}
