// Hashes of the keys at the revisions of recent compactions. All members must have the same hash at the same revision. The leader
// compares the members' hashes in the background, and clients can do the same.

import EtcdBase
package import EtcdMVCC
import EtcdReplica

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
        fileprivate let hash: PendingHash
    }

    private let member: MemberState
    private let jobs: WorkerJobs
    private let continuations: ContinuationQueue
    private(set) var compactions = CompactionHashes()
    private var isHashing = false
    /// The newest compaction that waits. Older ones get no hash, because each view keeps the database from reusing pages.
    private var next: (compaction: Compaction, before: StoreView)?
    /// The compaction must not remove rows from this revision on, because its hash will read them in a later view. Nil if no hash
    /// leads the removals like this: it then keeps its view.
    private(set) var firstNeededRow: Revision?

    init(_ shared: SharedComponents) {
        member = shared.member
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
        jobs.run(.hashKV(ViewHandover(view), revision: revision), for: caller, then: .hashKV(continuation))
    }

    /// Hashes the keys as they are before a compaction at `revision`.
    /// - Parameter before: a view of the store before the compaction.
    func compactionBegins(at revision: Int64, _ before: StoreView) {
        let begun = Compaction(revision: revision, hash: compactions.begin(revision))
        begun.hash.callers.append(.compactionBegun)
        // If compactions come faster than their hashes, the removals must not wait. They would never end.
        firstNeededRow = isHashing ? nil : Revision(main: 0)
        guard isHashing else { return step(begun, CompactionHash(at: revision, before: before)) }
        let older = next.take()
        next = (begun, before)
        if let older { end(older.compaction, .failure(.compacted)) }
    }

    private func step(_ compaction: Compaction, _ hash: CompactionHash) {
        isHashing = true
        // A hash that keeps its view must hurry, because the file grows meanwhile.
        let leads: Bool = firstNeededRow != nil
        let rowsMax: Int? = leads ? member.replica.applySettings.compactionRowsMax : nil
        jobs.run(.compactionHash(hash, rowsMax: rowsMax ?? .max, isPaced: leads), then: .compactionHash(compaction))
    }

    func stepped(_ compaction: Compaction, _ hash: CompactionHash, _ outcome: Result<HashKVResult?, MVCCError>) {
        switch outcome {
        case .success(let result?): hashed(compaction, .success(result))
        case .failure(let error): hashed(compaction, .failure(error))
        case .success(nil):
            var hash: CompactionHash = hash
            if firstNeededRow != nil {
                hash.follow(member.view)
                firstNeededRow = hash.position
            }
            step(compaction, hash)
        }
    }

    private func hashed(_ compaction: Compaction, _ outcome: Result<HashKVResult, MVCCError>) {
        (isHashing, firstNeededRow) = (false, nil)
        if let (next, before) = next.take() { step(next, CompactionHash(at: next.revision, before: before)) }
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
        firstNeededRow = nil
        dropWaitingHash()
    }

    /// Gives up the view of a compaction whose hash has not begun. That compaction gets no hash.
    func dropWaitingHash() {
        if let dropped = next.take() { end(dropped.compaction, .failure(.compacted)) }
    }
}
