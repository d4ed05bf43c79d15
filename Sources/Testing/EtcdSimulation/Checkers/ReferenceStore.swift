// The effects of the committed requests, implemented in the simplest way: no index, no files, no batches. This code was written
// independently of the store that it is compared with.

import EtcdBase
import EtcdMessages
import EtcdRaftMessages

struct ReferenceStore {
    /// The correct result of a request.
    struct Outcome: Hashable {
        var isSuccess: Bool
        var revision: Int64
        /// Whether a transaction's comparisons held.
        var isThen = false
        /// The rights that the request needs. Empty while authentication is disabled.
        var rights: [AccessRight] = []
    }

    struct Pair: Hashable {
        var value: Bytes
        var createRevision: Int64
        var modRevision: Int64
        var lease: LeaseID
    }

    private(set) var revision: Int64 = 1
    private(set) var compacted: Int64 = 0
    private(set) var access = ReferenceAccess()
    /// The results of requests, by `ClientNumber`, or by request ID for requests without one.
    private(set) var outcomes: [UInt64: Outcome] = [:]
    private var pairs: [Bytes: Pair] = [:]
    /// All changes of keys, in order.
    private(set) var changes: [WatchCompleteness.ObservedEvent] = []
    /// The revisions at which the end of a lease has deleted keys.
    private(set) var revocations: Set<Int64> = []
    private var leases: Set<LeaseID> = []
    /// The members whose NOSPACE alarm is on.
    private var fullMembers: Set<MemberID> = []
    private var corruptMembers: Set<MemberID> = []
    /// All versions of each key. The value is nil for a deletion.
    private var history: [Bytes: [(revision: Int64, value: Bytes?)]] = [:]

    /// - Returns: the request in the entry, if it has one.
    mutating func apply(_ entry: Entry) throws(Violation) -> InternalRaftRequest? {
        guard entry.type == .normal, !entry.data.isEmpty, let request = try? InternalRaftRequest(decoding: entry.data) else {
            return nil
        }
        let rights = access.isEnabled ? self.rights(of: request.body) : []
        var isRevocation = false
        if case .leaseRevoke = request.body { isRevocation = true }
        var isSuccess = access.allows(request.header, rights, isRevocation: isRevocation)
        var isThen = false
        switch request.body {
        case .alarm(let alarm) where alarm.alarm == .corrupt:
            if alarm.action == .activate { corruptMembers.insert(alarm.memberID) } else { corruptMembers.remove(alarm.memberID) }
        case .alarm(let alarm):
            if alarm.action == .activate { fullMembers.insert(alarm.memberID) } else { fullMembers.remove(alarm.memberID) }
        case _ where !isSuccess: break
        case let body where !corruptMembers.isEmpty && changesKeys(body): isSuccess = false
        case let body where !fullMembers.isEmpty && needsSpace(body): isSuccess = false
        case .put(let put): isSuccess = self.put([put])
        case .deleteRange(let delete):
            remove(pairs.keys.filter { KeyRange(key: delete.key, end: delete.rangeEnd).contains($0) })
        case .txn(let txn): (isSuccess, isThen) = self.txn(txn)
        case .leaseGrant(let grant): isSuccess = leases.insert(grant.id).inserted
        case .leaseRevoke(let revoke):
            isSuccess = leases.remove(revoke.id) != nil
            let keys = isSuccess ? pairs.filter { $0.value.lease == revoke.id }.map(\.key) : []
            remove(keys)
            if !keys.isEmpty { revocations.insert(revision) }
        case .compaction(let compaction):
            isSuccess = compaction.revision > compacted && compaction.revision <= revision
            if isSuccess { compacted = compaction.revision }
        case .none:
            guard let raise = RevisionRaise(decoding: entry.data) else { break }
            revision = raise.revision(after: revision)
            compacted = revision
        case .encoded(let kind, let bytes): try? access.apply(kind, bytes, request.header, at: entry.index)
        default: break
        }
        let outcome = Outcome(isSuccess: isSuccess, revision: revision, isThen: isThen, rights: rights)
        var number = ClientNumber.find(in: entry.data) ?? request.requestID
        if case .leaseGrant(let grant) = request.body { number = UInt64(bitPattern: grant.id) }
        if outcomes.updateValue(outcome, forKey: number) != nil {
            throw Violation(checker: "no write applied twice", text: "request \(number) is in the log twice")
        }
        return request
    }

    private func changesKeys(_ body: InternalRaftRequest.Body) -> Bool {
        switch body {
        case .put, .deleteRange, .txn, .compaction, .leaseGrant, .leaseRevoke: true
        default: false
        }
    }

    private func needsSpace(_ body: InternalRaftRequest.Body) -> Bool {
        switch body {
        case .put, .leaseGrant: true
        case .txn(let txn): (txn.success + txn.failure).contains { if case .put = $0 { true } else { false } }
        default: false
        }
    }

    private func rights(of body: InternalRaftRequest.Body) -> [AccessRight] {
        let leases = body.changedLeases
        let attached = leases.isEmpty ? [] : pairs.filter { leases.contains($0.value.lease) }.keys.sorted()
        return body.rights + attached.map { .write(KeyRange(key: $0)) }
    }

    private mutating func record(_ key: Bytes, _ value: Bytes?) {
        changes.append(
            WatchCompleteness.ObservedEvent(key: key, value: value, previous: pairs[key]?.value, revision: revision))
    }

    private mutating func put(_ requests: [PutRequest]) -> Bool {
        guard requests.allSatisfy({ $0.lease == 0 || leases.contains($0.lease) }) else { return false }
        revision += 1
        for put in requests {
            record(put.key, put.value)
            pairs[put.key] = Pair(
                value: put.value, createRevision: pairs[put.key]?.createRevision ?? revision, modRevision: revision, lease: put.lease)
            history[put.key, default: []].append((revision, put.value))
        }
        return true
    }

    private mutating func remove(_ keys: [Bytes]) {
        let present = keys.filter { pairs[$0] != nil }.sorted()
        if present.isEmpty { return }
        revision += 1
        for key in present {
            record(key, nil)
            pairs[key] = nil
            history[key, default: []].append((revision, nil))
        }
    }

    /// Supports only the transactions of the simulated clients and of locks: a branch puts keys, deletes one, is another transaction
    /// or changes nothing.
    private mutating func txn(_ txn: TxnRequest) -> (Bool, Bool) {
        let holds = txn.compare.allSatisfy { compare in
            switch compare.targetUnion {
            case .modRevision(let wanted): (pairs[compare.key]?.modRevision ?? 0) == wanted
            case .createRevision(let limit) where compare.result == .greater:
                pairs.allSatisfy { !KeyRange(key: compare.key, end: compare.rangeEnd).contains($0.key) || $0.value.createRevision > limit }
            case .createRevision(let wanted): (pairs[compare.key]?.createRevision ?? 0) == wanted
            case .value(let other): pairs[compare.key].map { $0.value != other } ?? false
            default: false
            }
        }
        let branch = holds ? txn.success : txn.failure
        if case .txn(let inner)? = branch.first { return (self.txn(inner).0, holds) }
        if case .deleteRange(let delete)? = branch.first {
            remove([delete.key])
            return (true, holds)
        }
        let puts = branch.compactMap { operation -> PutRequest? in
            guard case .put(var put) = operation else { return nil }
            if put.ignoreValue { put.value = pairs[put.key]?.value ?? Bytes() }
            return put
        }
        return (puts.isEmpty || put(puts), holds)
    }

    func modRevision(of key: Bytes) -> Int64 { pairs[key]?.modRevision ?? 0 }

    func value(of key: Bytes, at revision: Int64) -> Bytes? {
        history[key]?.last { $0.revision <= revision }?.value
    }
}
