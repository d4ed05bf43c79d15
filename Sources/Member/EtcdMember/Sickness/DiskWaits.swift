// The few requests that wait for this member's own disks. All others only need the disks of a quorum.

import EtcdAdmission
import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica

final class DiskWaits {
    private struct Waiting {
        let continuation: DiskContinuation
        /// What was applied when the wait began.
        let index: LogIndex
        let deadline: Instant
        var memory: MemoryPool.Holder?
        /// Whether a write of the database has hung ever since.
        var isDatabaseHanging: Bool
    }

    private let member: MemberState
    private let admission: AdmissionControl
    private let continuations: ContinuationQueue
    private var waiting: [Waiting] = []
    /// What the disks had done at the last search. Most steps change none of it.
    private var searched: (durable: LogIndex, stored: LogIndex, isDatabaseHanging: Bool)?

    init(_ member: MemberState, _ admission: AdmissionControl, _ continuations: ContinuationQueue) {
        self.member = member
        self.admission = admission
        self.continuations = continuations
    }

    private var isDatabaseHanging: Bool { member.databaseWait >= member.settings.services.electionTimeout }

    func wait(then continuation: DiskContinuation) {
        if admission.isStopped { return continuations.append(.disk(continuation, .stopped)) }
        var one = Waiting(
            continuation: continuation, index: member.appliedIndex, deadline: member.now + member.settings.services.requestTimeout,
            isDatabaseHanging: isDatabaseHanging)
        if isOver(one) { return continuations.append(.disk(continuation, nil)) }
        one.memory = admission.parkedCalls.hold(continuation.memoryBytes, for: continuation.caller)
        guard one.memory != nil else { return continuations.append(.disk(continuation, .requestTooManyRequests)) }
        waiting.append(one)
        if continuation.awaitsDatabase { member.sealBatch() }
    }

    private func isOver(_ one: Waiting) -> Bool {
        if one.continuation.awaitsDatabase { return member.replica.committedIndex >= one.index }
        return member.replica.durableIndex >= one.index && !one.isDatabaseHanging
    }

    /// To be called after each step.
    func release() {
        if waiting.isEmpty { return }
        let done = (durable: member.replica.durableIndex, stored: member.replica.committedIndex, isDatabaseHanging: isDatabaseHanging)
        if let searched, searched == done { return }
        searched = done
        if !done.isDatabaseHanging { for position in waiting.indices { waiting[position].isDatabaseHanging = false } }
        for one in waiting where isOver(one) { continuations.append(.disk(one.continuation, nil)) }
        waiting = waiting.filter { !isOver($0) }
        if waiting.isEmpty { searched = nil }
    }

    /// To be called with every tick.
    func expire() {
        fail(waiting.count { $0.deadline <= member.now }, .timeout)
        // The batch cannot be sealed while an earlier one waits for the log.
        if waiting.contains(where: \.continuation.awaitsDatabase) { member.sealBatch() }
    }

    func stop() { fail(waiting.count, .stopped) }

    /// Ends the oldest waits.
    private func fail(_ count: Int, _ error: EtcdError) {
        for one in waiting.prefix(count) { continuations.append(.disk(one.continuation, error)) }
        waiting.removeFirst(count)
        if waiting.isEmpty { searched = nil }
    }
}
