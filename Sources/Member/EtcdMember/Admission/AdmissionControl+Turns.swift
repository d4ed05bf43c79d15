// The member's thread as a resource. Requests for which the iteration's budget does not suffice wait, and their callers take turns.

import EtcdAdmission
import EtcdBase
import EtcdMessages

extension Budget {
    func handled(_ rpc: RPC, requestBytes: Int) {
        let hasValues = rpc == .put || rpc == .txn || rpc == .electionCampaign || rpc == .electionProclaim
        let fieldBytes = hasValues ? 0 : max(0, requestBytes - CheckedRequest.smallBytes)
        charge(Limits.requestCost + requestBytes / Limits.valueBytesPerCost + fieldBytes / Limits.fieldBytesPerCost, to: .requests)
    }

    func read(keys: Int, bytes: Int) { charge(keys * Limits.keyCost + bytes / Limits.valueBytesPerCost, to: .reads) }

    /// Whether no further request may begin. Any of them may read.
    fileprivate var isOverForCalls: Bool { isOver(for: .requests) || isOver(for: .reads) }
}

extension AdmissionControl {
    /// Whether this many new requests can be handled in order of arrival.
    func canHandle(requests count: Int) -> Bool {
        turns.isEmpty && count * Limits.requestCost <= budget.left(for: .requests) && !budget.isOver(for: .reads)
    }

    /// Queues a request until it is the caller's turn.
    func waitForTurn(_ caller: CallerName, requestBytes: Int, isUrgent: Bool = false, _ turn: Turn) {
        contention.arrived(caller, now: meter.now)
        turns.append(turn, for: caller, weight: limiter.weight(of: caller), size: requestBytes + Limits.callBytes, isUrgent: isUrgent)
    }

    /// Whether the caller has so many waiting requests that no more should be read from its connections.
    /// - Parameter turn: is then taken when half of them were handled.
    func holdsBack(_ caller: CallerName, until turn: @autoclosure () -> Turn) -> Bool {
        guard turns.waiting(of: caller).size > Limits.callerWaitingBytes else { return false }
        heldBack[caller, default: []].append(turn())
        return true
    }

    /// Handles waiting requests until the iteration has done enough. After a stop it handles all, and the services refuse them.
    func takeTurns(_ take: (Turn) -> Void) {
        sizeBudget()
        while isStopped || !budget.isOverForCalls, let (caller, turn) = turns.popFirst() {
            let before = budget.spent
            take(turn)
            turns.charge(budget.spent - before)
            if !heldBack.isEmpty, turns.waiting(of: caller).size <= Limits.callerWaitingBytes / 2 {
                heldBack.removeValue(forKey: caller)?.forEach(take)
            }
        }
    }

    func iterationEnded() {
        budget.iterationEnded()
        sizeBudget()
    }

    func sizeBudget() {
        let isShared = contention.exists(at: meter.now)
        let requests = min(requestCostMax, isShared ? Limits.sharedRequestsCost : .max)
        let reads = isShared ? Limits.sharedReadsCost : Limits.readsCost
        budget.setShare(min(requests, Limits.sharedRequestsCost)...requests, of: .requests)
        budget.setShare(reads...reads, of: .reads)
    }
}
