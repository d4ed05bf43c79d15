// Hashes of the keys at the revisions of recent compactions. All members must have the same hash at the same revision. The leader
// compares the members' hashes in the background, and clients can do the same.

import EtcdBase
package import EtcdMVCC

/// The hashes that this member has computed for its last compactions. As in etcd since 3.5.5, a member hashes the rows as they are
/// before the compaction. The rows that remain afterwards have a different hash, and members do not compact at the same time.
package struct CompactionHashes {
    /// The number of hashes that are kept, as in etcd.
    private static let countMax = 10

    /// The hashes in ascending order of revision. Each contains the compact revision from before its compaction.
    package private(set) var hashes: [HashKVResult] = []
    /// The hashes that are being computed, by revision.
    private var pending: [Int64: PendingHash] = [:]

    fileprivate mutating func begin(_ revision: Int64) -> PendingHash {
        let hash = PendingHash()
        pending[revision] = hash
        return hash
    }

    /// Keeps the computed hash, unless a leader's snapshot has replaced the store since `begin`.
    /// - Parameter begun: the result of `begin`.
    fileprivate mutating func end(_ revision: Int64, _ begun: PendingHash, _ outcome: Result<HashKVResult, MVCCError>) {
        guard pending[revision] === begun else { return }
        pending[revision] = nil
        guard case .success(let hash) = outcome else { return }
        hashes.removeAll { $0.revision == revision }
        hashes.append(hash)
        hashes.sort { $0.revision < $1.revision }
        if hashes.count > Self.countMax { hashes.removeFirst() }
    }

    /// Passes the hash at `revision` to `body` once it is computed.
    /// - Returns: false if no hash is being computed for this revision. `body` then never runs.
    fileprivate func wait(_ revision: Int64, _ body: @escaping (Result<HashKVResult, MVCCError>) -> Void) -> Bool {
        guard let hash = pending[revision] else { return false }
        hash.callers.append(body)
        return true
    }
}

/// A hash that is being computed.
private final class PendingHash {
    /// The callers that wait for the hash.
    var callers: [(Result<HashKVResult, MVCCError>) -> Void] = []
}

/// Computes the hash of the keys at a revision, for clients, other members and compactions.
final class KeyHasher {
    /// A compaction whose hash is computed, or waits for that.
    private struct Compaction {
        let revision: Int64
        let before: StoreView
        let hash: PendingHash
    }

    private let jobs: WorkerJobs
    private(set) var compactions = CompactionHashes()
    private var isHashing = false
    /// The newest compaction that waits. Older ones get no hash, because each view keeps the database from reusing pages.
    private var next: Compaction?

    init(_ jobs: WorkerJobs) { self.jobs = jobs }

    /// Computes the hash at `revision`, or at the newest revision if it is 0. For the revision of a recent compaction, the
    /// result is the hash from before that compaction.
    func hash(
        _ view: StoreView, at revision: Int64, for caller: CallerName = .unknown,
        _ body: @escaping (Result<HashKVResult, MVCCError>) -> Void
    ) {
        if revision > 0 {
            if let kept = compactions.hashes.first(where: { $0.revision == revision }) { return body(.success(kept)) }
            if compactions.wait(revision, body) { return }
            if revision < view.compactRevision { return body(.failure(.compacted)) }
        }
        run(view, at: revision, isCompaction: false, for: caller, body)
    }

    /// Hashes the keys as they are before a compaction at `revision`.
    /// - Parameters:
    ///   - before: a view of the store before the compaction.
    ///   - hashed: gets the hash before any other caller.
    func compactionBegins(
        at revision: Int64, _ before: StoreView, hashed: @escaping (Result<HashKVResult, MVCCError>) -> Void
    ) {
        let begun = Compaction(revision: revision, before: before, hash: compactions.begin(revision))
        begun.hash.callers.append(hashed)
        guard isHashing else { return hash(begun) }
        let older = next.take()
        next = begun
        if let older { end(older, .failure(.compacted)) }
    }

    private func hash(_ compaction: Compaction) {
        isHashing = true
        run(compaction.before, at: compaction.revision, isCompaction: true) { [self] outcome in
            isHashing = false
            if let next = next.take() { hash(next) }
            end(compaction, outcome)
        }
    }

    private func end(_ compaction: Compaction, _ outcome: Result<HashKVResult, MVCCError>) {
        compactions.end(compaction.revision, compaction.hash, outcome)
        for body in compaction.hash.callers { body(outcome) }
    }

    /// Forgets the hashes, because a leader's snapshot has replaced the store. Hashes of the old store that are still being computed
    /// only reach the callers that wait for them already.
    func storeReplaced() {
        compactions = CompactionHashes()
        if let dropped = next.take() { end(dropped, .failure(.compacted)) }
    }

    private func run(
        _ view: StoreView, at revision: Int64, isCompaction: Bool, for caller: CallerName = .unknown,
        _ body: @escaping (Result<HashKVResult, MVCCError>) -> Void
    ) {
        jobs.run(.hashKV(view, revision: revision, isCompaction: isCompaction), for: caller) { result in
            if case .hashKV(let outcome) = result { body(outcome) }
        }
    }
}
