// Counts the memory that a member cannot free, and refuses the writes that would make it too much for the next start.

package import EtcdAdmission
import EtcdAuth
import EtcdBackend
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
    /// Set aside for the end of the largest lease, which cannot be split. It follows the leases with each tick.
    fileprivate(set) var leaseEndBytes: Int = 0
    var proposed: ProposedLeaseKeys = ProposedLeaseKeys()
    /// See `HostTimes.ownBytes`.
    var measuredBytes: Int = 0
    /// Writes and reads that were refused since the start.
    package internal(set) var refusedWrites: UInt64 = 0
    package internal(set) var refusedReads: UInt64 = 0
}

extension MemberState {
    package var indexBytes: Int { replica.stateMachine.store.indexBytes }
    package var leaseBytes: Int { replica.stateMachine.lessor.memoryBytes + memory.leaseEndBytes }
    package var userBytes: Int { replica.stateMachine.auth.memoryBytes }
    package var storeBytes: Int { indexBytes + leaseBytes + userBytes + memory.watcherBytes }
    /// With the files in a tmpfs.
    fileprivate var fixedBytes: Int { storeBytes + (volume.own?.memoryBytes ?? 0) }

    var memoryFinding: Finding? {
        let level: MemoryBudget.Level = memory.budget.level(storeBytes: storeBytes)
        guard level > .low, let limit = memory.budget.limitBytes else { return nil }
        let room = MemoryRoom(
            indexBytes: indexBytes, leaseBytes: leaseBytes, watcherBytes: memory.watcherBytes, userBytes: userBytes, limitBytes: limit)
        return room.finding(refusal: level == .filling ? nil : level == .refusesPuts ? .puts : .newKeys, revision: revisionToCompact)
    }

    func lacksMemory(forWatcherBytes bytes: Int) -> Bool {
        guard memory.budget.limitBytes != nil else { return false }
        return memory.watcherBytes + bytes > memory.budget.watcherBytesMax(otherBytes: storeBytes - memory.watcherBytes) ?? .max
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

    fileprivate func reserve(forEndOf size: LeaseSize) -> Int {
        memory.budget.reserve(forLeaseEnd: StoreView.deletionBytes(keys: size.keys, keyBytes: size.keyBytes))
    }

    /// A large lease stops growing where the warning begins, so that its reserve causes no refusal of other writes.
    func overloadsLease(_ demand: WriteDemand) -> Bool {
        guard let most = memory.budget.threshold(of: .filling) else { return false }
        func overloads(_ operation: RequestOp) -> Bool {
            switch operation {
            case .put(let put) where put.lease != 0:
                let size: LeaseSize? = replica.stateMachine.lessor.size(of: put.lease)?.adding(
                    memory.proposed.sizes[put.lease] ?? LeaseSize())
                let reserve: Int = size.map(reserve(forEndOf:)) ?? 0
                return reserve > 0 && storeBytes + memory.proposed.memoryBytes - memory.leaseEndBytes + reserve >= most
                    && replica.stateMachine.lessor.lease(of: put.key) != put.lease
            case .txn(let txn): return txn.success.contains(where: overloads) || txn.failure.contains(where: overloads)
            case .put, .range, .deleteRange, .none: return false
            }
        }
        return demand.operation.map(overloads) == true
    }

    /// Nil if there are none, or if nothing limits the memory.
    func leaseKeys(in demand: WriteDemand) -> ProposedLeaseKeys? {
        guard memory.budget.limitBytes != nil, let keys = demand.operation.map(ProposedLeaseKeys.init), !keys.sizes.isEmpty else {
            return nil
        }
        return keys
    }

    func lacksMemory(for demand: WriteDemand) -> Bool {
        guard memory.budget.limitBytes != nil else { return false }
        let level: MemoryBudget.Level = memory.budget.level(storeBytes: storeBytes + memory.proposed.memoryBytes)
        guard level >= .refusesNewKeys else { return false }
        // An operator must be able to enable authentication, or to let a colleague in, while keys fill the member.
        if demand.addsRights { return level == .refusesPuts && userBytes > storeBytes / 100 }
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
    /// Sizes the pools for what the store, the large responses and the memory that nothing counts leave.
    func fitPools() {
        let budget: MemoryBudget = member.memory.budget
        member.memory.leaseEndBytes = member.replica.stateMachine.lessor.largeLeases.map(member.reserve(forEndOf:)).max() ?? 0
        let takenBytes: Int = member.fixedBytes + uncountedBytes
        let readBytes: Int = max(0, admission.memory.responses.bytes - admission.memory.responses.limit.total)
        let pools: PoolSizes = budget.pools(storeBytes: takenBytes + readBytes)
        member.replica.resize(pools)
        admission.resize(
            requestBytes: pools.requests, readBytes: budget.pools(storeBytes: takenBytes).reads,
            lentBytes: budget.lentBytes(storeBytes: takenBytes))
        admission.responseBytesMax = budget.responseBytesMax(storeBytes: member.fixedBytes)
        member.replica.spareIndexBytes = budget.threshold(of: .refusesNewKeys).map { $0 - member.storeBytes } ?? .max
        member.replica.isOverfull = budget.isOverfull(storeBytes: member.storeBytes)
        // The copies are a part of what nothing counts.
        let besideCopies: Int = max(member.fixedBytes, takenBytes - member.replica.stateMachine.store.retiredBytes)
        member.replica.copies.bytesMax = budget.responseBytesMax(storeBytes: besideCopies).map { $0 / Limits.indexCopyDivisor }
    }

    /// What the process has beyond the counts, such as the buffers of many connections.
    private var uncountedBytes: Int {
        let clients: ClientMemory = admission.memory
        let writeBytes: Int = member.replica.unsavedBytes + member.replica.stateMachine.backend.uncommittedBytes
        let waitingBytes: Int = clients.requests.bytes + clients.responses.bytes + clients.events.bytes + writeBytes
        return max(0, member.memory.measuredBytes - Limits.programBytes - member.storeBytes - waitingBytes)
    }
}

extension EtcdError {
    static let noMemory: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: the store fills this member's memory limit; raise the limit, or delete keys and compact")
    static let leaseTooLarge: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: the lease has as many keys as this member's memory limit lets it delete at once; "
            + "attach further keys to another lease, or raise the limit")
    static let noMemoryForWatcher: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: this member's memory limit leaves no room for another watcher; "
            + "raise the limit, or watch one prefix instead of many keys")
    static let appliedWithoutResponse: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: the write was applied, but its response does not fit into this member's memory limit; "
            + "read large ranges and previous values in pages, before the write")
}
