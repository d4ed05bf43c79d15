// Counts the memory that a member cannot free, and refuses the writes that would make it too much for the next start.

package import EtcdAdmission
import EtcdBase
import EtcdCondition
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

package struct MemoryUse: Sendable {
    package internal(set) var budget: MemoryBudget
    package internal(set) var watcherBytes: Int = 0
    /// Writes and reads that were refused since the start.
    package internal(set) var refusedWrites: UInt64 = 0
    package internal(set) var refusedReads: UInt64 = 0
}

extension MemberState {
    package var indexBytes: Int { replica.stateMachine.store.indexBytes }
    package var leaseBytes: Int { replica.stateMachine.lessor.memoryBytes }
    package var storeBytes: Int { indexBytes + leaseBytes + memory.watcherBytes }
    /// With the files in a tmpfs.
    fileprivate var fixedBytes: Int { storeBytes + (volume.own?.memoryBytes ?? 0) }

    var memoryFinding: Finding? {
        let level: MemoryBudget.Level = memory.budget.level(storeBytes: storeBytes)
        guard level > .low, let limit = memory.budget.limitBytes else { return nil }
        let room = MemoryRoom(indexBytes: indexBytes, leaseBytes: leaseBytes, watcherBytes: memory.watcherBytes, limitBytes: limit)
        return room.finding(refusal: level == .filling ? nil : level == .refusesPuts ? .puts : .newKeys, revision: revisionToCompact)
    }

    func lacksMemory(forWatcherBytes bytes: Int) -> Bool {
        guard memory.budget.limitBytes != nil else { return false }
        return memory.watcherBytes + bytes > memory.budget.watcherBytesMax(otherBytes: indexBytes + leaseBytes) ?? .max
    }

    /// Every member applies a delete in one piece, so one that does not fit would kill them all, and again in each start.
    func refusal(ofDeletesIn operation: RequestOp) -> EtcdError? {
        guard memory.budget.limitBytes != nil, let most = memory.budget.responseBytesMax(storeBytes: fixedBytes) else { return nil }
        func bytes(_ operation: RequestOp) -> Int {
            switch operation {
            case .deleteRange(let delete) where !delete.rangeEnd.isEmpty:
                view.deletionBytes(KeyRange(key: delete.key, end: delete.rangeEnd))
            case .txn(let txn): max(txn.success.reduce(0) { $0 + bytes($1) }, txn.failure.reduce(0) { $0 + bytes($1) })
            case .deleteRange, .put, .range, .none: 0
            }
        }
        let needed: Int = bytes(operation)
        guard needed > most else { return nil }
        memory.refusedWrites += 1
        return EtcdError(
            code: .resourceExhausted,
            message: "etcdserver: the delete needs about \(needed >> 20 + 1) MiB, and this member's memory limit leaves \(most >> 20) MiB; "
                + "nothing was deleted; delete smaller ranges, one after the other")
    }

    func lacksMemory(for demand: WriteDemand) -> Bool {
        guard memory.budget.limitBytes != nil else { return false }
        let level: MemoryBudget.Level = memory.budget.level(storeBytes: storeBytes)
        guard level >= .refusesNewKeys else { return false }
        if demand.kind == .leaseGrant { return level == .refusesPuts }
        let store: StoreView = view
        func grows(_ operation: RequestOp) -> Bool {
            switch operation {
            case .put(let put): level == .refusesPuts || put.lease == 0 && !store.contains(put.key)
            case .txn(let txn): txn.success.contains(where: grows) || txn.failure.contains(where: grows)
            case .range, .deleteRange, .none: false
            }
        }
        return demand.operation.map(grows) == true && !demand.space.freesSpace
    }
}

extension MemberServices {
    /// Sizes the pools for what the store and the large responses leave.
    func fitPools() {
        let budget: MemoryBudget = member.memory.budget
        let readBytes: Int = max(0, admission.memory.responses.bytes - admission.memory.responses.limit.total)
        let pools: PoolSizes = budget.pools(storeBytes: member.fixedBytes + readBytes)
        member.replica.resize(pools)
        admission.resize(requestBytes: pools.requests, readBytes: budget.pools(storeBytes: member.fixedBytes).reads)
        admission.responseBytesMax = budget.responseBytesMax(storeBytes: member.fixedBytes)
        member.replica.spareIndexBytes = budget.threshold(of: .refusesNewKeys).map { $0 - member.storeBytes } ?? .max
        member.replica.isOverfull = budget.isOverfull(storeBytes: member.storeBytes)
        member.replica.copies.bytesMax = admission.responseBytesMax.map { $0 / Limits.indexCopyDivisor }
    }
}

extension EtcdError {
    static let noMemory: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: the store fills this member's memory limit; raise the limit, or delete keys and compact")
    static let noMemoryForWatcher: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: this member's memory limit leaves no room for another watcher; "
            + "raise the limit, or watch one prefix instead of many keys")
    static let appliedWithoutResponse: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: the write was applied, but its response does not fit into this member's memory limit; "
            + "read large ranges and previous values in pages, before the write")
}
