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

    /// Keeps a caller until the hash at `revision` is computed.
    /// - Returns: false if no hash is being computed for this revision.
    fileprivate func wait(_ revision: Int64, _ continuation: HashContinuation) -> Bool {
        guard let hash = pending[revision] else { return false }
        hash.callers.append(continuation)
        return true
    }
}

/// A hash that is being computed.
private final class PendingHash {
    /// The callers that wait for the hash.
    var callers: [HashContinuation] = []
}

/// Computes the hash of the keys at a revision, for clients, other members and compactions.
final class KeyHasher {
    /// A compaction whose hash is computed, or waits for that.
    struct Compaction {
        let revision: Int64
        let before: StoreView
        fileprivate let hash: PendingHash
    }

    private let jobs: WorkerJobs
    private let continuations: ContinuationQueue
    private(set) var compactions = CompactionHashes()
    private var isHashing = false
    /// The newest compaction that waits. Older ones get no hash, because each view keeps the database from reusing pages.
    private var next: Compaction?

    init(_ shared: SharedComponents) {
        jobs = shared.jobs
        continuations = shared.continuations
    }

    /// Computes the hash at `revision`, or at the newest revision if it is 0. For the revision of a recent compaction, the
    /// result is the hash from before that compaction.
    func hash(_ view: StoreView, at revision: Int64, for caller: CallerName = .unknown, then continuation: HashContinuation) {
        if revision > 0 {
            if let kept = compactions.hashes.first(where: { $0.revision == revision }) {
                return continuations.append(.hash(continuation, .success(kept)))
            }
            if compactions.wait(revision, continuation) { return }
            if revision < view.compactRevision { return continuations.append(.hash(continuation, .failure(.compacted))) }
        }
        jobs.run(.hashKV(view, revision: revision, isCompaction: false), for: caller, then: .hashKV(continuation))
    }

    /// Hashes the keys as they are before a compaction at `revision`.
    /// - Parameter before: a view of the store before the compaction.
    func compactionBegins(at revision: Int64, _ before: StoreView) {
        let begun = Compaction(revision: revision, before: before, hash: compactions.begin(revision))
        begun.hash.callers.append(.compactionBegun)
        guard isHashing else { return hash(begun) }
        let older = next.take()
        next = begun
        if let older { end(older, .failure(.compacted)) }
    }

    private func hash(_ compaction: Compaction) {
        isHashing = true
        jobs.run(.hashKV(compaction.before, revision: compaction.revision, isCompaction: true), then: .compactionHash(compaction))
    }

    func hashed(_ compaction: Compaction, _ outcome: Result<HashKVResult, MVCCError>) {
        isHashing = false
        if let next = next.take() { hash(next) }
        end(compaction, outcome)
    }

    private func end(_ compaction: Compaction, _ outcome: Result<HashKVResult, MVCCError>) {
        compactions.end(compaction.revision, compaction.hash, outcome)
        for caller in compaction.hash.callers { continuations.append(.hash(caller, outcome)) }
    }

    /// Forgets the hashes, because a leader's snapshot has replaced the store. Hashes of the old store that are still being computed
    /// only reach the callers that wait for them already.
    func storeReplaced() {
        compactions = CompactionHashes()
        if let dropped = next.take() { end(dropped, .failure(.compacted)) }
    }
}
