// Queues linearizable reads. Each waits until everything that was committed when it arrived is applied here. Reads that arrive in
// the same batch of requests, a burst, share one read index, which Raft confirms. On the leader, the confirmation also proves that
// this member still leads.

import EtcdBase
import EtcdMessages
import EtcdReplica

final class ReadIndexQueue {
    enum Read {
        /// A range request, by far the most frequent read. It has its own case because it then needs no allocation.
        case range(RangeRequest, CallMetadata, any ResponseWriter)
        case step(ReadContinuation)
        /// Confirms that this member leads.
        case leadership(attempt: UInt64)
    }

    struct Waiting {
        let read: Read
        let arrived: Instant

        /// Whether the client no longer waits for the response to its range request.
        var isAbandoned: Bool { if case .range(_, _, let writer) = read { !writer.isOpen } else { false } }
    }

    private let timeoutNanoseconds: UInt64
    private let recorder: RequestRecorder
    private let continuations: ContinuationQueue
    /// Reads of the current burst.
    private var waiting: [Waiting] = []
    /// Reads whose read index is not confirmed yet.
    private var requested: [ReadIndexID: [Waiting]] = [:]
    /// The pending read index whose delays and failure are counted and logged. etcd requests only one at a time. Here, hundreds may be
    /// pending while the leader is slow.
    private var observed: ReadIndexID?
    /// When the observed read index next counts as slow; nil until the first tick.
    private var slowAt: Instant?
    private var nextID: UInt64 = 1
    private var requests: [ReadIndexID] = []
    private var leadership: LeadershipProof
    private(set) var isStopped = false

    init(_ settings: ServiceSettings, _ recorder: RequestRecorder, _ continuations: ContinuationQueue) {
        timeoutNanoseconds = UInt64(max(0, settings.requestTimeout.wholeNanoseconds))
        leadership = LeadershipProof(freshFor: settings.electionTimeout / 2)
        self.recorder = recorder
        self.continuations = continuations
    }

    // MARK: Reads

    /// Queues a read until everything that is committed now is applied.
    func wait(_ read: Read, now: Instant) {
        let read = Waiting(read: read, arrived: now)
        if isStopped { return fail(read, .stopped, now) }
        waiting.append(read)
    }

    func wait(then continuation: ReadContinuation, now: Instant) { wait(.step(continuation), now: now) }

    /// Ends a burst of requests. All reads of the burst share one read index.
    func closeBurst(awaitsApplying: Bool = true) {
        guard !waiting.isEmpty else { return }
        let id = ReadIndexID(nextID, awaitsApplying: awaitsApplying)
        nextID += 1
        requested[id] = waiting
        if observed == nil { observe(id) }
        waiting.removeAll(keepingCapacity: true)
        requests.append(id)
    }

    /// Whether there are requests for Raft.
    var hasRequests: Bool { !requests.isEmpty || !waiting.isEmpty }

    func takeRequests() -> [ReadIndexID] {
        // Includes reads that were queued since the last burst ended.
        closeBurst()
        var taken: [ReadIndexID] = []
        swap(&taken, &requests)
        return taken
    }

    /// To be called when a read index is confirmed and applied.
    /// - Returns: the reads that may run now.
    func confirmed(_ id: ReadIndexID) -> [Waiting] {
        if id == observed { observe(nil) }
        return requested.removeValue(forKey: id) ?? []
    }

    private func observe(_ id: ReadIndexID?) { (observed, slowAt) = (id, nil) }

    /// Queues the reads again, because the leader that got the request has lost its leadership. The next leader knows
    /// everything that was committed when the reads arrived.
    func leaderChanged(_ id: ReadIndexID) {
        guard let reads = requested.removeValue(forKey: id) else { return }
        if id == observed {
            recorder.metrics.failedReadIndexes += 1
            observe(nil)
        }
        waiting += reads
    }

    // MARK: Leadership

    /// Keeps the renewal of a lease until a quorum has confirmed that this member leads, or that has failed.
    func confirmLeadership(for renewal: Renewal, now: Instant) {
        guard let attempt = leadership.add(renewal) else { return }
        // The confirmation does not wait for this member's disk, so no read may share its request.
        closeBurst()
        wait(.leadership(attempt: attempt), now: now)
        closeBurst(awaitsApplying: false)
    }

    /// Whether a quorum has confirmed the leadership so recently that no other member can have been elected since.
    func isLeadershipFresh(_ now: Instant) -> Bool { leadership.isFresh(now) }

    /// Handles Raft's response to an attempt to confirm the leadership.
    /// - Parameters:
    ///   - requested: when the confirmation was requested.
    ///   - leads: whether this member still considers itself the leader.
    func leadershipConfirmed(_ attempt: UInt64, requested: Instant, leads: Bool) {
        resume(leadership.finish(attempt, provenAt: leads ? requested : nil), leads: leads)
    }

    /// Tells all callers that wait for a confirmation that this member does not lead. They can then send their requests to the next
    /// leader, instead of waiting until the pending read index times out.
    func leadershipLost() { resume(leadership.abandon(), leads: false) }

    private func resume(_ renewals: [Renewal], leads: Bool) {
        for renewal in renewals { continuations.append(.leadership(renewal, leads: leads)) }
    }

    // MARK: Timeouts and stopping

    /// Ends reads that have timed out. Called with every tick.
    func expire(now: Instant) {
        if observed == nil { observe(requested.keys.max { $0.value < $1.value }) }
        guard let observed else { return }
        recordDelay(of: observed, now)
        removeAbandoned(now)
        let late = requested.filter { $0.value.contains { isLate($0, now) } }.sorted { $0.key.value < $1.key.value }
        for (id, reads) in late {
            if id == observed { recorder.metrics.readIndexDelays.append(.timedOut) }
            let left = reads.filter { !isLate($0, now) }
            requested[id] = left.isEmpty ? nil : left
            for waiting in reads where isLate(waiting, now) { fail(waiting, .timeout, now) }
        }
        if requested[observed] == nil { observe(nil) }
    }

    /// Removes range requests whose clients have cancelled them or exceeded their deadlines.
    private func removeAbandoned(_ now: Instant) {
        let abandoned = requested.filter { $0.value.contains(where: \.isAbandoned) }.sorted { $0.key.value < $1.key.value }
        for (id, reads) in abandoned {
            let left = reads.filter { !$0.isAbandoned }
            requested[id] = left.isEmpty ? nil : left
            for waiting in reads where waiting.isAbandoned { fail(waiting, RequestRecorder.cancelled, now) }
        }
    }

    private func isLate(_ waiting: Waiting, _ now: Instant) -> Bool {
        waiting.arrived.nanoseconds + timeoutNanoseconds <= now.nanoseconds
    }

    private func recordDelay(of id: ReadIndexID, _ now: Instant) {
        // The time counts from the first tick, because the read index was requested at most one tick before.
        let due = slowAt ?? now + ReadIndexDelay.retryTimeout
        slowAt = due
        guard due <= now else { return }
        recorder.metrics.readIndexDelays.append(.unconfirmed(id))
        slowAt = due + ReadIndexDelay.retryTimeout
    }

    /// As in etcd, only range requests that fail here are logged if they are slow, and transactions are not.
    private func fail(_ waiting: Waiting, _ error: EtcdError, _ now: Instant) {
        switch waiting.read {
        case .range(let request, _, let writer):
            recorder.recordIfSlow(request, arrived: waiting.arrived, failed: error, now: now)
            writer.finish(error)
        case .step(let continuation): continuations.append(.failedRead(continuation, error))
        case .leadership(let attempt): resume(leadership.finish(attempt, provenAt: nil), leads: false)
        }
    }

    /// Refuses the waiting reads, because there has been no leader for too long. Clients can then ask another member, instead of
    /// waiting for their timeout.
    func leaderMissing(now: Instant) {
        if !requested.isEmpty { recorder.metrics.failedReadIndexes += 1 }
        failAll(.noLeader, now)
    }

    /// Refuses the waiting reads and all later ones.
    func stop(now: Instant) {
        isStopped = true
        failAll(.stopped, now)
    }

    func failAll(_ error: EtcdError, _ now: Instant) {
        let reads = requested.sorted { $0.key.value < $1.key.value }.flatMap(\.value) + waiting
        (requested, waiting) = ([:], [])
        observe(nil)
        for waiting in reads { fail(waiting, error, now) }
    }
}

/// Records when a quorum last confirmed that this member leads, and the callers that wait for a confirmation.
///
/// A leader that was disconnected or paused may have been replaced without noticing. But followers elect no other member
/// within an election timeout after a message from the leader, so a confirmation is valid for a while.
private struct LeadershipProof {
    private let freshNanoseconds: UInt64
    /// When the last successful confirmation was requested.
    private var provenAt: Instant?
    private var renewals: [Renewal] = []
    /// The number of the current attempt. Responses to earlier attempts are ignored.
    private var attempt: UInt64 = 0

    init(freshFor duration: Duration) { freshNanoseconds = UInt64(max(0, duration.wholeNanoseconds)) }

    func isFresh(_ now: Instant) -> Bool {
        guard let provenAt else { return false }
        return now.nanoseconds &- provenAt.nanoseconds < freshNanoseconds
    }

    /// Adds a caller that waits for a confirmation.
    /// - Returns: the number of the attempt to begin; nil if one is under way.
    mutating func add(_ renewal: Renewal) -> UInt64? {
        renewals.append(renewal)
        guard renewals.count == 1 else { return nil }
        attempt += 1
        return attempt
    }

    /// - Parameters:
    ///   - finished: the number of the attempt.
    ///   - requested: when the confirmation was requested; nil if the attempt failed.
    /// - Returns: the callers that wait for this attempt.
    mutating func finish(_ finished: UInt64, provenAt requested: Instant?) -> [Renewal] {
        guard finished == attempt else { return [] }
        if let requested { provenAt = requested }
        defer { renewals = [] }
        return renewals
    }

    mutating func abandon() -> [Renewal] {
        if renewals.isEmpty { return [] }
        attempt += 1
        defer { renewals = [] }
        return renewals
    }
}
