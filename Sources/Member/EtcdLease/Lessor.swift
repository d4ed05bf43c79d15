// The leases of a member, with their keys and deadlines. The lessor has no clock and deletes no keys: callers pass the time,
// and they propose the revocation of expired leases and delete the keys of revoked ones.
//
// Only the primary, which is the leader's lessor, reports expired leases, and never before their time.

package import EtcdBase

package enum LeaseError: Error, Sendable, Equatable {
    case notFound
    case exists
    case ttlTooLarge
    /// This lessor is not the primary. Only the primary, which is the leader's lessor, renews leases and knows their remaining
    /// time.
    case notPrimary
}

package struct Lessor: Sendable {
    /// The longest time to live, in seconds; etcd refuses more.
    package static let ttlMax: Int64 = 9_000_000_000
    /// How many expired leases one check returns. With a check every half second this is etcd's limit of 1,000 a second.
    package static let expiredPerCheckMax = 500
    /// The queue of deadlines is not filled again for fewer outdated ones than this.
    private static let outdatedDeadlinesMin = 1000
    /// How many leases one checkpoint entry in the log contains, as in etcd.
    package static let checkpointsPerBatchMax = 1000
    /// How often a primary proposes checkpoints by default.
    package static let checkpointIntervalDefault: Duration = .seconds(300)

    /// The shortest time to live, in seconds: one and a half election timeouts, rounded up. Leases that are granted for a shorter
    /// time get this one.
    package let minimumTTL: Int64
    /// How often a primary proposes a checkpoint of a lease's remaining time; nil for never.
    package private(set) var checkpointInterval: Duration?
    package private(set) var leases = SegmentedDictionary<LeaseID, Lease>()
    /// Members compare this checksum of the leases' IDs and granted times.
    package private(set) var sum = SetSum()
    private var attachments = SegmentedDictionary<Bytes, LeaseID>()
    private var attachedBytes: Int = 0
    private var large: Set<LeaseID> = []
    private var deadlines = DeadlineQueue()
    /// The times at which checkpoints of leases are due. A time that differs from its lease's `checkpointDue` is outdated.
    private var checkpoints = DeadlineQueue()
    package private(set) var isPrimary = false
    /// When this lessor became the primary; nil if `setCheckpointInterval` was called since then, and on others.
    package private(set) var unconfirmedSince: Instant?
    /// Since when the time of leases stands still; nil while it runs.
    private var pausedSince: Instant?
    /// The lease changes of the entry that is being applied in slices; nil if there is no such entry.
    private var unfinished: UnfinishedChanges?

    /// The keys that an unfinished entry has attached to leases and detached from them.
    private struct UnfinishedChanges: Sendable {
        var attached: [LeaseID: Set<Bytes>] = [:]
        var detached: [LeaseID: [Bytes]] = [:]
    }

    package init(minimumTTL: Int64, checkpointInterval: Duration? = nil) {
        self.minimumTTL = minimumTTL
        self.checkpointInterval = checkpointInterval
    }

    package func checkInvariants() throws(BrokenInvariant) {
        var (keyCount, keyBytes, expected) = (0, 0, SetSum())
        var unqueued: Set<LeaseID> = []
        for (id, lease) in leases {
            try invariant("Leases expire on the primary, and only there.", (lease.expiry != nil) == isPrimary)
            expected.insert(UInt64(bitPattern: id), UInt64(bitPattern: lease.grantedTTL))
            if isPrimary { unqueued.insert(id) }
            try invariant("Each lease knows the length of its keys.", lease.keyBytes == lease.keys.reduce(0) { $0 + $1.count })
            try invariant("The large leases are known.", large.contains(id) == lease.size.isLarge)
            if lease.keys.count == 0 { continue }
            for key in lease.keys {
                try invariant("Each key of a lease is attached to this lease.", attachments[key] == id)
                keyCount += 1
                keyBytes += key.count
            }
        }
        for entry in deadlines.entries { unqueued.remove(entry.id) }
        try invariant("The primary has each lease in its queue of deadlines.", unqueued.isEmpty)
        try invariant("Each attached key belongs to a lease.", attachments.count == keyCount)
        try invariant("The attached keys are counted with their size.", attachedBytes == keyBytes)
        try invariant("The checksum is that of the leases.", sum == expected)
        if isPrimary { return }
        try invariant("Only the primary pauses.", pausedSince == nil)
        try invariant("Only the primary plans checkpoints.", checkpoints.first == nil)
    }

    // MARK: Granting and revoking

    /// - Returns: the granted lease, whose time to live is at least `minimumTTL`; the caller stores its row.
    package mutating func grant(_ id: LeaseID, ttl: Int64, now: Instant) throws(LeaseError) -> Lease {
        if ttl > Self.ttlMax { throw .ttlTooLarge }
        if id == 0 { throw .notFound }
        if leases[id] != nil { throw .exists }
        var lease = Lease(id: id, grantedTTL: max(ttl, minimumTTL))
        if isPrimary {
            forgetRevoked()
            schedule(&lease, at: now + .seconds(lease.grantedTTL))
            scheduleCheckpoint(&lease, now: now)
        }
        leases[id] = lease
        sum.insert(UInt64(bitPattern: id), UInt64(bitPattern: lease.grantedTTL))
        return lease
    }

    /// - Returns: the revoked lease; the caller deletes its row and its keys.
    package mutating func revoke(_ id: LeaseID) throws(LeaseError) -> Lease {
        guard let lease = leases.removeValue(forKey: id) else { throw .notFound }
        for key in lease.keys where attachments.removeValue(forKey: key) != nil { attachedBytes -= key.count }
        large.remove(id)
        sum.remove(UInt64(bitPattern: id), UInt64(bitPattern: lease.grantedTTL))
        return lease
    }

    // MARK: Keys

    package mutating func attach(_ key: Bytes, to id: LeaseID) {
        guard let size = leases[id]?.attach(key) else { return }
        if size.isLarge { large.insert(id) }
        let count = attachments.count
        attachments[key] = id
        if attachments.count > count { attachedBytes += key.count }
        if unfinished != nil { unfinished?.attached[id, default: []].insert(key) }
    }

    package mutating func detach(_ key: Bytes) {
        guard let id = attachments.removeValue(forKey: key) else { return }
        attachedBytes -= key.count
        if leases[id]?.detach(key).isLarge == false, !large.isEmpty { large.remove(id) }
        if unfinished != nil, unfinished?.attached[id]?.remove(key) == nil { unfinished?.detached[id, default: []].append(key) }
    }

    /// Call this before an entry changes leases in slices. Until `endUnfinishedEntry`, `keys(of:)` returns the keys without the
    /// entry's changes.
    package mutating func beginUnfinishedEntry() { unfinished = UnfinishedChanges() }
    package mutating func endUnfinishedEntry() { unfinished = nil }

    /// The keys that are attached to a lease, unordered and without the changes of an unfinished entry.
    package func keys(of id: LeaseID) -> [Bytes] {
        let keys = leases[id]?.keys ?? SegmentedSet()
        guard let unfinished else { return Array(keys) }
        let attached = unfinished.attached[id] ?? []
        return (attached.isEmpty ? Array(keys) : keys.filter { !attached.contains($0) }) + (unfinished.detached[id] ?? [])
    }

    package func lease(of key: Bytes) -> LeaseID? { attachments[key] }
    /// All keys that are attached to leases, unordered.
    package var attachedKeys: some Sequence<Bytes> { attachments.keys }
    package var attachedKeyCount: Int { attachments.count }
    /// An estimate, with tables that are half full.
    package var memoryBytes: Int { leases.count * 400 + attachments.count * 200 + attachedBytes }
    package var largeLeases: [LeaseSize] { large.compactMap(size(of:)) }
    package func size(of id: LeaseID) -> LeaseSize? { leases[id]?.size }
    /// Whether any key is attached to a lease.
    package var hasAttachments: Bool { !attachments.isEmpty }
    package func contains(_ id: LeaseID) -> Bool { leases[id] != nil }

    // MARK: Expiry, on the primary

    /// Makes this lessor the primary, which lets leases expire. Each lease starts again with the time in its last checkpoint, or
    /// else with its full time to live, and gets `extension` in addition. The sum is more than the time that any lease had left
    /// under the previous primary, so no lease ends early.
    package mutating func promote(extension extra: Duration, now: Instant) {
        isPrimary = true
        unconfirmedSince = now
        pausedSince = nil
        deadlines = DeadlineQueue()
        checkpoints = DeadlineQueue()
        changeEachLease { lessor, lease in
            (lease.expiry, lease.checkpointDue, lease.isCheckpointUnderWay) = (nil, nil, false)
            lessor.schedule(&lease, at: now + .seconds(lease.effectiveTTL) + extra)
            lessor.scheduleCheckpoint(&lease, now: now)
        }
    }

    /// Changes the leases in place and in any order, which does not affect the order of the queues. `change` gets a lessor without leases.
    private mutating func changeEachLease(_ change: (inout Lessor, inout Lease) -> Void) {
        var all = SegmentedDictionary<LeaseID, Lease>()
        swap(&all, &leases)
        all.changeEachValue { change(&self, &$0) }
        leases = all
    }

    package mutating func demote() {
        isPrimary = false
        unconfirmedSince = nil
        pausedSince = nil
        deadlines = DeadlineQueue()
        checkpoints = DeadlineQueue()
        leases.changeEachValue { ($0.expiry, $0.checkpointDue, $0.isCheckpointUnderWay) = (nil, nil, false) }
    }

    /// Lets no further lease expire until `resume`. For times in which clients may be unable to renew their leases.
    /// - Parameter since: not before the last call of `expired`.
    package mutating func pause(since: Instant) {
        if isPrimary, pausedSince == nil { pausedSince = since }
    }

    package mutating func resume(now: Instant) {
        guard pausedSince != nil else { return }
        changeEachLease { lessor, lease in lease.expiry = lessor.expiry(of: lease, now: now) }
        pausedSince = nil
    }

    /// Nil if there is no such lease, and on a member that is not the primary.
    package func expiry(of id: LeaseID, now: Instant) -> Instant? { leases[id].flatMap { expiry(of: $0, now: now) } }

    /// A pause extends a lease by its duration, up to the granted time. A lease that had expired before may be about to be revoked.
    private func expiry(of lease: Lease, now: Instant) -> Instant? {
        guard let pausedSince, let expiry = lease.expiry, expiry > pausedSince else { return lease.expiry }
        return max(expiry, min(expiry + (now - pausedSince), now.advanced(bySeconds: lease.grantedTTL)))
    }

    /// Renews a lease. If `hasCheckpoint` returns true for the lease, the caller must propose a checkpoint of 0, which stands for
    /// the full time to live. Otherwise the next primary would use the old checkpoint and let the lease expire early.
    /// - Returns: the seconds that the lease has from now on.
    package mutating func renew(_ id: LeaseID, now: Instant) throws(LeaseError) -> Int64 {
        guard isPrimary else { throw .notPrimary }
        guard let (oldExpiry, ttl) = leases[id].map({ (self.expiry(of: $0, now: now), $0.grantedTTL) }) else { throw .notFound }
        // The lease has expired and its revocation is under way, so the client must not believe that it was renewed.
        if let oldExpiry, oldExpiry <= now { throw .notFound }
        let expiry = now.advanced(bySeconds: ttl)
        leases[id]?.expiry = expiry
        // The queue keeps the old deadline, so that a renewal is cheap. When the old deadline has passed, `expired` queues the
        // lease with the new one.
        if oldExpiry == nil { deadlines.insert(expiry, id) }
        return ttl
    }

    /// The remaining whole seconds, negative after expiry; the granted time on a member that is not the primary; nil if there
    /// is no such lease.
    package func remainingTTL(_ id: LeaseID, now: Instant) -> Int64? {
        guard let lease = leases[id] else { return nil }
        guard let expiry = expiry(of: lease, now: now) else { return lease.grantedTTL }
        return (expiry - now).components.seconds
    }

    /// Returns up to `expiredPerCheckMax` expired leases. Each is returned again after `retryAfter` if it still exists.
    package mutating func expired(now: Instant, retryAfter: Duration) -> [LeaseID] {
        guard isPrimary else { return [] }
        var ids: [LeaseID] = []
        // A lease that was revoked and granted again is in the queue twice.
        var seen: Set<LeaseID> = []
        while ids.count < Self.expiredPerCheckMax, let next = deadlines.first, next.time <= now {
            deadlines.removeFirst()
            guard let expiry = expiry(of: next.id, now: now) else { continue }
            if expiry > now {
                // The lease was renewed or extended after it was queued.
                deadlines.insert(expiry, next.id)
            } else if seen.insert(next.id).inserted {
                ids.append(next.id)
            }
        }
        for id in ids { deadlines.insert(now + retryAfter, id) }
        return ids
    }

    /// The deadline of a revoked lease stays in the queue until its time, and clients can grant and revoke leases at any rate. When most
    /// of the queue is outdated, this fills it again. A lease whose revocation is under way may then be reported twice.
    private mutating func forgetRevoked() {
        guard deadlines.count > 2 * leases.count + Self.outdatedDeadlinesMin else { return }
        deadlines = DeadlineQueue()
        for (_, lease) in leases { if let expiry = lease.expiry { deadlines.insert(expiry, lease.id) } }
    }

    /// The number of deadlines in the queue, for tests.
    var deadlineCount: Int { deadlines.count }

    private mutating func schedule(_ lease: inout Lease, at expiry: Instant) {
        let wasQueued = lease.expiry != nil
        lease.expiry = expiry
        if !wasQueued { deadlines.insert(expiry, lease.id) }
    }

    // MARK: Checkpoints and loading

    /// Sets how often the primary proposes checkpoints. If it proposes none, `dueCheckpoints` returns the full granted time of all
    /// leases that have a checkpoint, perhaps of an earlier primary. Go's members without the feature gate `LeaseCheckpoint` would
    /// otherwise renew these leases for the time in the checkpoint, and let them expire before the client expects it.
    package mutating func setCheckpointInterval(_ interval: Duration?, now: Instant) {
        let isNewPrimary = unconfirmedSince.take() != nil
        let hasChanged = interval != checkpointInterval
        checkpointInterval = interval
        guard isPrimary, hasChanged || isNewPrimary else { return }
        if hasChanged {
            checkpoints = DeadlineQueue()
            changeEachLease { lessor, lease in
                lease.checkpointDue = nil
                lessor.scheduleCheckpoint(&lease, now: now)
            }
        }
        if interval == nil { removeCheckpoints(now) }
    }

    /// Makes `dueCheckpoints` return the full granted time of all leases that have a checkpoint.
    private mutating func removeCheckpoints(_ now: Instant) {
        for id in leases.filter({ $0.value.hasCheckpoint && $0.value.checkpointDue == nil }).map(\.key) {
            leases[id]?.checkpointDue = now
            checkpoints.insert(now, id)
        }
    }

    /// Applies a checkpoint from the log. The primary keeps its own deadline, because the entry may have been delayed for long.
    /// If the checkpoint has less time than the lease has left, for example because an earlier primary proposed it, the primary
    /// proposes a correct one, even if it proposes no others.
    /// - Parameter remainingTTL: in seconds; 0 for the full granted time.
    /// - Returns: the changed lease; nil if there is no such lease.
    package mutating func checkpoint(_ id: LeaseID, remainingTTL: Int64, now: Instant) -> Lease? {
        guard var lease = leases[id] else { return nil }
        (lease.checkpointedTTL, lease.mayLackCheckpoint) = (max(0, remainingTTL), false)
        // Without an interval, only checkpoints with the full time are still proposed, after all others.
        if remainingTTL > 0 || checkpointInterval == nil { lease.isCheckpointUnderWay = false }
        if remainingTTL > 0, let expiry = lease.expiry, expiry - now > .seconds(remainingTTL) {
            lease.checkpointDue = now
            checkpoints.insert(now, id)
        }
        leases[id] = lease
        return lease
    }

    /// Whether the lease may have a checkpoint with less than the granted time on some member, either applied or proposed.
    /// - Parameter earlierInterval: that which earlier primaries may have had. It counts while this one proposes no checkpoints.
    package func hasCheckpoint(_ id: LeaseID, earlierInterval: Duration? = nil) -> Bool {
        guard let lease = leases[id] else { return false }
        let interval: Duration? = checkpointInterval ?? earlierInterval
        return lease.hasCheckpoint || lease.mayLackCheckpoint && interval.map { .seconds(lease.grantedTTL) > $0 } == true
    }

    /// The most leases that one call of `dueCheckpoints` examines. Most of a million leases may have just been renewed.
    private static let examinedMax = 10_000

    /// Returns the checkpoints that the primary should propose now, at most `checkpointsPerBatchMax`. After a full batch, call
    /// this again.
    /// - Returns: leases and their remaining whole seconds, rounded up so that none ends early; 0 for the full granted time.
    package mutating func dueCheckpoints(now: Instant) -> [(id: LeaseID, remainingTTL: Int64)] {
        guard isPrimary else { return [] }
        var due: [(id: LeaseID, remainingTTL: Int64)] = []
        var examined = 0
        while due.count < Self.checkpointsPerBatchMax, examined < Self.examinedMax, let next = checkpoints.first, next.time <= now {
            examined += 1
            checkpoints.removeFirst()
            guard var lease = leases[next.id], lease.checkpointDue == next.time, let expiry = expiry(of: lease, now: now) else {
                continue
            }
            lease.checkpointDue = nil
            if expiry > now {
                let left = expiry - now
                let seconds = left.components.seconds + (left.components.attoseconds > 0 ? 1 : 0)
                // A lease that was just renewed has its full time and needs no checkpoint. During a pause, renewals could not remove one.
                if checkpointInterval != nil, pausedSince == nil, seconds < lease.grantedTTL {
                    due.append((next.id, seconds))
                    lease.isCheckpointUnderWay = true
                } else if lease.hasCheckpoint {
                    due.append((next.id, 0))
                }
                scheduleCheckpoint(&lease, now: now)
            }
            leases[next.id] = lease
        }
        return due
    }

    /// Schedules the next checkpoint, unless the lease expires before it.
    private mutating func scheduleCheckpoint(_ lease: inout Lease, now: Instant) {
        guard let checkpointInterval, lease.checkpointDue == nil, let expiry = lease.expiry else { return }
        // A lease that expires soon may be renewed for its full granted time, so that time is compared, too.
        guard expiry - now > checkpointInterval || .seconds(lease.grantedTTL) > checkpointInterval else { return }
        let due = now + checkpointInterval
        lease.checkpointDue = due
        checkpoints.insert(due, lease.id)
    }

    /// Adds a lease that was read from its row. Call this before its keys are attached.
    package mutating func load(_ lease: Lease) {
        var lease = lease
        lease.grantedTTL = max(lease.grantedTTL, minimumTTL)
        leases[lease.id] = lease
        sum.insert(UInt64(bitPattern: lease.id), UInt64(bitPattern: lease.grantedTTL))
    }

    /// All leases and their deadlines, unordered.
    package var deadlinesOfAll: [LeaseDeadline] { leases.map { LeaseDeadline(id: $0.key, expiry: $0.value.expiry) } }
}

/// A lease with its deadline, which is nil on members that are not the primary.
package struct LeaseDeadline: Sendable {
    package let id: LeaseID
    let expiry: Instant?

    /// Sorts by deadline, earliest first, in the order of the `LeaseLeases` response.
    package static func sorted(_ deadlines: [LeaseDeadline]) -> [LeaseDeadline] {
        deadlines.sorted { left, right in
            switch (left.expiry, right.expiry) {
            case (let l?, let r?) where l != r: l < r
            default: left.id < right.id
            }
        }
    }
}
