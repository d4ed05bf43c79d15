// Moves the finished files of the spool to a bucket, and keeps the bucket in order. It has no clock and no thread: its host calls
// `uploadLog` on one thread and the slow steps on another, so that logs never wait for a snapshot.
//
// A file leaves the spool only when the bucket has it, so the spool is the queue after a restart.

package import EtcdBackup
package import EtcdBase
package import EtcdFileIO
import Synchronization

package final class BucketUploader: Sendable {
    /// With so many bytes of the log in the spool, further entries wait in the WAL. If that drops them first, a new chain follows.
    static let logBytesMax: UInt64 = 256 << 20

    private struct State {
        /// In the order in which they were finished.
        var logs: [BackupFile] = []
        /// Each with the logs that it waits for: a snapshot belongs to no history until the bucket has the log that names it.
        var snapshots: [(file: BackupFile, after: Set<BackupFileName>)] = []
        /// The names of both, and of the files that have vanished from the spool.
        var missing: Set<BackupFileName> = []
        /// A file that has vanished from the spool, until the writer knows.
        var vanished: BackupFile?
        var unindexed: [LogEnds] = []
        var chain: BackupDigest?
        var history: UInt64?
        var isPruningDue: Bool = false
        var mayBeFull: Bool = false
        /// Whether this process has applied `--backup-keep`.
        var hasPruned: Bool = false
        /// Their last upload has failed, but may have arrived.
        var doubtful: Set<BackupFileName> = []
        var lastLog: BackupFileName?
        /// The last snapshot, until the bucket has let the member read it.
        var unread: BackupFile?
        /// The files of the newest state.
        var needed: [BackupFile] = []
        var checkedUpTo: String = ""
        var lost: BackupFile?
        var key: BackupKey?
    }

    private let store: any ObjectStore
    private let spoolPath: String
    private let disk: any FileSystem
    private let source: BackupSource
    /// 0 keeps all.
    private let snapshotsKept: Int
    private let state: Mutex<State> = Mutex(State())

    package init(
        _ store: any ObjectStore, spool: String, in disk: any FileSystem, key: BackupKey?, of source: BackupSource, snapshotsKept: Int
    ) {
        (self.store, self.disk, self.source, self.snapshotsKept) = (store, disk, source, snapshotsKept)
        spoolPath = spool
        take(key)
    }

    private var key: BackupKey? { state.withLock { $0.key } }
    private var spool: BackupDirectory { BackupDirectory(spoolPath, fileSystem: disk, key: key) }

    // MARK: For the writer

    /// The files that wait are uploaded as they are. An index must not show them to a reader whose key does not open them.
    func take(_ key: BackupKey?) {
        state.withLock { state in
            state.key = key
            state.unindexed = []
        }
    }

    func add(_ files: [BackupFile]) {
        state.withLock { state in
            for file in files where !state.logs.contains(file) && !state.snapshots.contains(where: { $0.file == file }) {
                state.missing.insert(file.name)
                if file.name.isSnapshot { state.snapshots.append((file, Set(state.logs.map(\.name)))) } else { state.logs.append(file) }
            }
        }
    }

    package var hasLogs: Bool { state.withLock { !$0.logs.isEmpty } }
    package var hasSnapshot: Bool { state.withLock { !$0.snapshots.isEmpty } }
    var isFull: Bool { state.withLock { $0.logs.reduce(0) { $0 + $1.sizeBytes } >= Self.logBytesMax } }
    package var waitingCount: Int { state.withLock { $0.logs.count + $0.snapshots.count } }

    /// - Parameter name: of a file that was added, or that the bucket has listed.
    package func isUploaded(_ name: BackupFileName) -> Bool { state.withLock { !$0.missing.contains(name) } }

    /// The bucket as it will be after the upload of the waiting snapshot.
    package func view() -> BackupDirectory { BackupDirectory(store, key: key, awaited: state.withLock { $0.snapshots.map(\.file) }) }

    /// - Parameter unindexed: of a catalog that was read while no log was waiting.
    func continues(at position: BackupPosition, unindexed: [LogEnds]?) {
        state.withLock { state in
            (state.chain, state.history, state.needed) = (position.chain, position.lineage?.id, [])
            if let unindexed { state.unindexed = unindexed }
        }
    }

    /// Names the files that `check` looks for from now on.
    /// - Returns: one of them that the bucket has lost, or any file that has vanished before its upload.
    func lostFile(among needed: [BackupFile]) -> BackupFile? {
        state.withLock { state in
            let missed: BackupFile? = state.lost.take().flatMap { lost in needed.first { $0.name == lost.name } }
            let lost: BackupFile? = state.vanished.take() ?? missed
            state.needed = lost == nil ? needed : []
            return lost
        }
    }

    // MARK: Steps

    /// - Returns: false if no log was waiting.
    package func uploadLog() throws -> Bool {
        guard let file = state.withLock({ $0.logs.first }) else { return false }
        let spool: BackupDirectory = spool
        let ends: LogEnds? = try? spool.ends(of: file)
        let isUploaded: Bool = try move(file)
        state.withLock { state in
            state.logs.removeFirst()
            for position in state.snapshots.indices { state.snapshots[position].after.remove(file.name) }
            if isUploaded { state.missing.remove(file.name) } else { state.vanished = file }
            if isUploaded { state.lastLog = file.name }
            if isUploaded, let ends, spool.key?.isSame(as: state.key) != false { state.unindexed.append(ends) }
        }
        return true
    }

    /// - Returns: the snapshot; nil if none was ready.
    package func uploadSnapshot() throws -> BackupFile? {
        guard let (file, after) = state.withLock({ $0.snapshots.first }), after.isEmpty else { return nil }
        let isUploaded: Bool = try move(file)
        state.withLock { state in
            state.snapshots.removeFirst()
            if isUploaded { state.missing.remove(file.name) } else { state.vanished = file }
            if isUploaded { state.unread = file }
            if isUploaded, snapshotsKept > 0 { state.isPruningDue = true }
        }
        return isUploaded ? file : nil
    }

    /// - Returns: false if neither the spool nor the bucket has the file.
    private func move(_ file: BackupFile) throws -> Bool {
        let name: String = file.name.description
        guard try spool.sizeBytes(at: file.path) == file.sizeBytes else {
            try disk.removeTree(file.path)
            return try store.has(name, sizeBytes: file.sizeBytes)
        }
        try upload(file)
        if file.name.isSnapshot, try !store.has(name, sizeBytes: file.sizeBytes) {
            throw BucketError("\(store.url) has accepted \(name), but does not list it with its size")
        }
        try disk.remove(file.path)
        return true
    }

    private func upload(_ file: BackupFile) throws {
        func hasArrived(trustsName: Bool) -> Bool { (try? store.hasCopy(of: file, from: disk, trustsName: trustsName)) == true }
        if state.withLock({ $0.doubtful.remove(file.name) }) != nil, hasArrived(trustsName: false) { return }
        do {
            try store.upload(file, from: disk)
        } catch let error as BucketError {
            // A bucket may forbid overwriting what an earlier attempt has left. One that does not answer is asked later.
            if error.scope != .passing, hasArrived(trustsName: error.isRefusal) { return }
            // The writer names its history only when the logs of the last process are uploaded.
            let history = state.withLock { $0.history } ?? (file.name.isSnapshot ? nil : try? spool.contents(of: file).start.lineage?.id)
            state.withLock { state in
                if error.scope == .passing { state.doubtful.insert(file.name) }
                state.history = state.history ?? history
                // Servers have no common way to say that they are full.
                state.mayBeFull = true
            }
            throw error
        }
    }

    /// Removes what `--backup-keep` gives up, after each snapshot, and once if uploads fail before the first. It sees only what the bucket
    /// lists, and nothing of the spool.
    /// - Parameters:
    ///   - watch: needs the catalog after a snapshot, too.
    ///   - removed: is called for each file.
    package func prune(showing watch: RestoreWatch, now: Instant, removed: (BackupFile) -> Void) throws(BackupError) {
        let (chain, history) = state.withLock { ($0.isPruningDue ? $0.chain : nil, $0.mayBeFull && !$0.hasPruned ? $0.history : nil) }
        guard snapshotsKept > 0, chain != nil || history != nil else { return }
        do throws(BackupError) {
            let backup = BackupDirectory(store, key: key)
            let shared = try watch.reading(of: backup, now: now, hasAllFiles: waitingCount == 0)
            let reading = if let shared { shared } else { try backup.reading() }
            if let chain {
                _ = try reading.prune(keeping: snapshotsKept, of: source, chain: chain, removed: removed)
            } else if let history {
                _ = try reading.makeRoom(keeping: snapshotsKept, of: source, history: history, removed: removed)
            }
            state.withLock { ($0.isPruningDue, $0.hasPruned) = (false, true) }
        } catch {
            // Another attempt would get the same answer.
            if case .bucket(let cause) = error, cause.isRefusal { state.withLock { ($0.isPruningDue, $0.hasPruned) = (false, true) } }
            throw error
        }
    }

    /// Uploads an index if enough files lack one.
    /// - Returns: whether it did.
    package func uploadIndex() throws -> Bool {
        let (files, key): ([LogEnds], BackupKey?) = state.withLock { (Array($0.unindexed.prefix(BucketIndex.filesMax)), $0.key) }
        guard files.count == BucketIndex.filesMax else { return false }
        // If the upload fails, the next start of a member finds these files without an index.
        state.withLock { $0.unindexed = Array($0.unindexed.dropFirst(files.count)) }
        let (name, bytes): (String, Bytes) = try BucketIndex.object(of: files, key: key)
        try store.write(name, sizeBytes: UInt64(bytes.count)) { bytes[Int($0.lowerBound)..<Int($0.upperBound)] }
        return true
    }

    /// Lets the watch look when that is due, and looks for the files of the newest state in what it has listed. `lostFile` tells the result.
    package func show(to watch: RestoreWatch, now: Instant) throws(BackupError) {
        let (needed, missing, cursor) = state.withLock { ($0.needed, $0.missing, $0.checkedUpTo) }
        // A pruning reads the catalog for the watch.
        let hasAllFiles = state.withLock { $0.logs.isEmpty && $0.snapshots.isEmpty && !$0.isPruningDue }
        let uploaded = needed.lazy.filter { !missing.contains($0.name) }
        var next: String?
        let glance = try watch.look(in: BackupDirectory(store, key: key), now: now, hasAllFiles: hasAllFiles) {
            let logs = uploaded.filter { !$0.name.isSnapshot }.map(\.name.description)
            next = logs.filter { $0 > cursor }.min() ?? logs.min()
            return String(next?.dropLast() ?? "")
        }
        guard let glance else { return }
        let listed = Dictionary(glance.files.map { ($0.name, $0) }) { first, _ in first }
        var lost = uploaded.first { listed[$0.name]?.sizeBytes != $0.sizeBytes && glance.end(ofPartWith: $0.name.description) != nil }
        if lost == nil, let file = uploaded.last(where: { listed[$0.name]?.mayBeArchived == true }) {
            do throws(BucketError) { lost = try isLost(file) ? file : nil } catch { throw .bucket(error) }
        }
        state.withLock { ($0.checkedUpTo, $0.lost) = (next.flatMap(glance.end(ofPartWith:)) ?? cursor, lost ?? $0.lost) }
    }

    /// Reads a byte of the newest log, and of the files of the newest state that a bucket's rules would take first.
    /// - Throws: also if the member cannot read what it writes.
    package func check() throws(BucketError) {
        if let name = state.withLock({ $0.lastLog }) { _ = try store.firstByte(of: name.description).get() }
        let (uploaded, unread) = state.withLock { state in (state.needed.filter { !state.missing.contains($0.name) }, state.unread) }
        if let unread {
            switch try store.firstByte(of: unread.name.description) {
            case .success(let byte):
                state.withLock { state in
                    state.unread = nil
                    if byte == nil { state.lost = unread }
                }
            case .failure(let refusal):
                if refusal.scope == .object { state.withLock { $0.lost = unread } }
                throw refusal
            }
        }
        let oldest = [uploaded.first { $0.name.isSnapshot && $0.name != unread?.name }, uploaded.first { !$0.name.isSnapshot }]
        for case let file? in oldest where try isLost(file) { return state.withLock { $0.lost = file } }
    }

    /// - Throws: if the member may lack the right to read at all, which no new snapshot would mend.
    private func isLost(_ file: BackupFile) throws(BucketError) -> Bool {
        switch try store.firstByte(of: file.name.description) {
        case .success(let byte): return byte == nil
        case .failure(let refusal):
            if refusal.scope == .permission, state.withLock({ $0.lastLog }) == nil { throw refusal }
            return true
        }
    }
}
