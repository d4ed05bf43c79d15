// A cache of keys, as `leasing` in etcd's Go client. A client owns a key if it has created the key's leasing key, and then
// responds to reads of it from memory. Before other clients write the key through such a cache, they make the owner delete
// the leasing key. So no read returns an older value than an acknowledged write.
// Invariants: a key is read from memory only while its leasing key exists, its session is valid by this process's own
// clock, and no write of the key by this client is under way. An owner removes a key from memory before it deletes the
// leasing key.

package import EtcdMessages
import SwiftProtobuf
import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A cache for reads of single keys. It never returns stale values, provided that all clients write these keys through such
/// a cache with the same prefix.
///
/// Keys that are attached to a lease are not cached, nor are reads of ranges or of past revisions.
public final class LeasingKV: KV {
    private let client: Client
    private let prefix: [UInt8]
    private let namespace: [UInt8]
    private let state: Mutex<State>

    private struct State {
        var session: Session?
        var entries: [[UInt8]: Entry] = [:]
        /// Keys that this client is trying to own. The value is true if the key was released meanwhile. Then the new
        /// ownership is given up at once.
        var acquiring: [[UInt8]: Bool] = [:]
        /// When this client last released each key. For a while it does not try to own the key again, because another
        /// client probably wants to write it and would have to wait for another release.
        var releasedAt: [[UInt8]: ContinuousClock.Instant] = [:]
        /// The highest revision of a member's response so far. Nil if responses from memory keep the revision of their member.
        var newestRevision: Int64?

        /// The lease of the session; nil if there is no valid session.
        var lease: Int64? { session.flatMap { $0.isExpired ? nil : $0.lease } }

        /// The header for a response from memory. A key in memory has not changed since, so that the response is never older than
        /// an earlier one.
        func current(_ header: Etcdserverpb_ResponseHeader) -> Etcdserverpb_ResponseHeader {
            var header = header
            header.revision = max(header.revision, newestRevision ?? 0)
            return header
        }
    }

    private struct Entry {
        /// The create revision of the leasing key.
        let ownership: Int64
        var pair: Mvccpb_KeyValue?
        var header: Etcdserverpb_ResponseHeader
        /// The number of this client's writes of the key that are under way. The value is unknown until they have ended.
        var writes = 0
        /// Releases the key when another client requests it.
        let watchTask: Task<Void, Never>
    }

    /// The value that other clients write to a leasing key to request its deletion.
    private static let revocation = Data("REVOKE".utf8)
    /// How long a client does not try to own a key again after releasing it.
    private static let reacquirePause = Duration.seconds(2)
    /// How long to wait until an owner deletes its leasing key. A writer then repeats its request.
    private static let releaseTimeout = Duration.seconds(2)
    /// The size of `releasedAt` from which outdated entries are removed before a new one is added.
    private static let releasedAtMax = 1024
    /// Pause after a session could not be started or a leasing key could not be deleted.
    private static let retryPause = Duration.seconds(1)

    /// Creates a cache whose keys are owned by `session`.
    /// - Parameters:
    ///   - session: the session whose lease the leasing keys are attached to.
    ///   - prefix: the prefix of the leasing keys. No other keys may begin with it.
    public init(_ session: Session, prefix: some BytesConvertible) {
        client = session.client
        self.prefix = prefix.bytes
        namespace = []
        state = Mutex(State(session: session, newestRevision: 0))
    }

    /// Creates a cache without a session. Until `keepSession` has started one, nothing is cached. As with Go's grpc-proxy, clients can
    /// see by the revision of a response when it was read from a member.
    /// - Parameter namespace: the prefix of all keys in requests. The leasing keys begin with it, too, followed by
    ///   `prefix`.
    package init(_ client: Client, prefix: some BytesConvertible, within namespace: some BytesConvertible) {
        self.client = client
        self.prefix = prefix.bytes
        self.namespace = namespace.bytes
        state = Mutex(State())
    }

    deinit {
        for (key, entry) in state.withLock({ $0.entries }) {
            entry.watchTask.cancel()
            // The session may go on, and other clients could not write the key until it ends.
            _ = deleteLeasingKey(leasing(key), entry.ownership)
        }
    }

    /// Starts a session, and a new one whenever it expires, until the task is cancelled.
    package func keepSession() async {
        while !Task.isCancelled {
            do throws(ClientError) {
                let session = try await Session.start(on: client)
                state.withLock { $0.session = session }
                await session.waitUntilExpired()
            } catch {
                try? await Task.sleep(for: Self.retryPause)
            }
            state.withLock { state in
                state.session = nil
                for entry in state.entries.values { entry.watchTask.cancel() }
                state.entries = [:]
            }
        }
    }

    /// The number of keys that are read from memory.
    public var ownedCount: Int { state.withLock { $0.lease == nil ? 0 : $0.entries.count } }

    // MARK: Leasing keys

    private func leasing(_ key: [UInt8]) -> [UInt8] { namespace + prefix + Array(key.dropFirst(namespace.count)) }

    private func leasing(_ range: KeyRange) -> KeyRange {
        if range.end.isEmpty { return .key(leasing(range.start)) }
        let isOpen = range.end == (namespace.isEmpty ? [0] : prefixEnd(namespace))
        let inside = KeyRange(
            start: Array(range.start.dropFirst(namespace.count)),
            end: isOpen ? [0] : Array(range.end.dropFirst(namespace.count))
        )
        return inside.prefixed(namespace + prefix)
    }

    /// The key that a leasing key belongs to.
    private func key(of leasing: Data) -> [UInt8] { namespace + leasing.dropFirst(namespace.count + prefix.count) }

    // MARK: Reading

    public func get(_ request: GetRequest) async throws(ClientError) -> GetResult {
        GetResult(try await range(request.message))
    }

    package func range(
        _ request: Etcdserverpb_RangeRequest, timeout: Duration? = nil
    ) async throws(ClientError) -> Etcdserverpb_RangeResponse {
        if let response = cachedResponse(to: request) { return response }
        let key = Array(request.key)
        guard Self.isCacheable(request), !request.serializable, let lease = beginAcquiring(key) else {
            let response = try await client.call(.range, request, timeout: timeout)
            record(response.header)
            return response
        }
        defer { state.withLock { _ = $0.acquiring.removeValue(forKey: key) } }
        return try await acquire(key, request, lease, until: deadline(timeout))
    }

    private func record(_ header: Etcdserverpb_ResponseHeader) {
        state.withLock { state in state.newestRevision = state.newestRevision.map { max($0, header.revision) } }
    }

    /// Whether the request reads the latest state of a single key. False for invalid requests, so that a member receives and
    /// refuses them.
    private static func isCacheable(_ request: Etcdserverpb_RangeRequest) -> Bool {
        if case .UNRECOGNIZED = request.sortOrder { return false }
        if case .UNRECOGNIZED = request.sortTarget { return false }
        return request.rangeEnd.isEmpty && request.revision <= 0 && !request.key.isEmpty
    }

    /// The response from memory; nil if the request must be sent to a member.
    package func cachedResponse(to request: Etcdserverpb_RangeRequest) -> Etcdserverpb_RangeResponse? {
        guard Self.isCacheable(request) else { return nil }
        return state.withLock { state in
            guard state.lease != nil, let entry = state.entries[Array(request.key)], entry.writes == 0 else { return nil }
            return Self.response(entry.pair, state.current(entry.header), to: request)
        }
    }

    /// The response to a transaction without writes; nil if not all of its keys are in memory.
    private func cachedResponse(to transaction: Etcdserverpb_TxnRequest) -> Etcdserverpb_TxnResponse? {
        state.withLock { state in
            guard state.lease != nil else { return nil }
            var newest: Etcdserverpb_ResponseHeader?
            func find(_ key: Data) -> Entry? {
                guard let entry = state.entries[Array(key)], entry.writes == 0 else { return nil }
                if entry.header.revision > newest?.revision ?? 0 { newest = entry.header }
                return entry
            }
            var holds = true
            for compare in transaction.compare {
                guard compare.rangeEnd.isEmpty, let entry = find(compare.key), let one = compare.holds(for: entry.pair)
                else { return nil }
                holds = holds && one
            }
            var responses: [Etcdserverpb_ResponseOp] = []
            for operation in holds ? transaction.success : transaction.failure {
                guard case .requestRange(let request)? = operation.request, Self.isCacheable(request),
                    let entry = find(request.key)
                else { return nil }
                let response = Self.response(entry.pair, entry.header, to: request)
                responses.append(.with { $0.responseRange = response })
            }
            guard let newest else { return nil }
            return .with {
                $0.header = state.current(newest)
                $0.succeeded = holds
                $0.responses = responses
            }
        }
    }

    private static func response(
        _ pair: Mvccpb_KeyValue?, _ header: Etcdserverpb_ResponseHeader, to request: Etcdserverpb_RangeRequest
    ) -> Etcdserverpb_RangeResponse {
        .with {
            $0.header = header
            guard var pair else { return }
            $0.count = 1
            func isWithin(_ revision: Int64, _ lowest: Int64, _ highest: Int64) -> Bool {
                revision >= lowest && (highest == 0 || revision <= highest)
            }
            guard !request.countOnly, isWithin(pair.modRevision, request.minModRevision, request.maxModRevision),
                isWithin(pair.createRevision, request.minCreateRevision, request.maxCreateRevision)
            else { return }
            if request.keysOnly { pair.value = Data() }
            $0.kvs = [pair]
        }
    }

    /// - Returns: the session's lease. Nil if the client should not try to own the key now, because it owns the key already,
    ///   has just released it, or has no valid session.
    private func beginAcquiring(_ key: [UInt8]) -> Int64? {
        state.withLock { state in
            guard let lease = state.lease, state.entries[key] == nil, state.acquiring[key] == nil,
                state.releasedAt[key].map({ $0 + Self.reacquirePause < .now }) ?? true
            else { return nil }
            state.acquiring[key] = false
            return lease
        }
    }

    /// Reads a key from the cluster, and becomes its owner if it has none.
    private func acquire(
        _ key: [UInt8], _ request: Etcdserverpb_RangeRequest, _ lease: Int64, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) -> Etcdserverpb_RangeResponse {
        let leasing = leasing(key)
        let transaction = Transaction().when(.missing(leasing))
            .then(.put(leasing, "", lease: lease), .get(key))
            .otherwise(.get(leasing), .get(key))
        let method = RPCMethod<Etcdserverpb_TxnRequest, Etcdserverpb_TxnResponse>.txn
        let result: Etcdserverpb_TxnResponse
        do throws(ClientError) {
            result = try await client.call(method.asRepeatable, transaction.message, timeout: deadline.map { $0 - .now })
        } catch {
            // The member may have carried out the transaction.
            if error.stage != .notSent { releaseUnknown(key, lease) }
            throw error
        }
        record(result.header)
        guard result.responses.count == 2 else { throw Self.unexpectedResponse }
        let pair = result.responses[1].responseRange.kvs.first
        let response = Self.response(pair, result.header, to: request)
        if !result.succeeded {
            // If the leasing key already belongs to this session, an earlier attempt has created it and its response was lost, or
            // the leasing key is just being deleted. The key must not be cached in the second case. The cases look the same, so
            // the leasing key is always deleted.
            if let other = result.responses[0].responseRange.kvs.first, other.lease == lease {
                await Self.wait(for: deleteLeasingKey(leasing, other.createRevision), until: deadline)
            }
            return response
        }
        // This transaction has created the leasing key, so its revision is the key's create revision.
        let isLeased = pair.map { $0.lease != 0 } ?? false
        if isLeased || !cache(key, lease, from: result.header, pair) {
            await Self.wait(for: deleteLeasingKey(leasing, result.header.revision), until: deadline)
        }
        return response
    }

    /// Keeps the key in memory until its leasing key changes. Returns false if the key was released meanwhile, or the session has
    /// changed.
    private func cache(
        _ key: [UInt8], _ lease: Int64, from header: Etcdserverpb_ResponseHeader, _ pair: Mvccpb_KeyValue?
    ) -> Bool {
        let (leasing, ownership) = (leasing(key), header.revision)
        return state.withLock { state in
            guard state.acquiring[key] == false, state.lease == lease else { return false }
            // Detached, so that the watch does not use forwarded metadata of the caller's task.
            let watchTask = Task.detached { [weak self, client] in
                // Any event ends the ownership: it is either a request to release the key, or the end of the lease. A failed
                // watch ends the ownership, too.
                try? await client.waitForEvent(at: .key(leasing), from: header.revision + 1, where: { _ in true })
                if !Task.isCancelled { self?.release(key, ownership) }
            }
            state.entries[key] = Entry(ownership: ownership, pair: pair, header: header, watchTask: watchTask)
            return true
        }
    }

    // MARK: Releasing keys

    /// Removes a key from memory and deletes its leasing key.
    /// - Returns: opens when the leasing key is deleted.
    @discardableResult
    private func release(_ key: [UInt8], _ ownership: Int64) -> Latch {
        state.withLock { state in
            if state.acquiring[key] != nil { state.acquiring[key] = true }
            guard let entry = state.entries[key], entry.ownership == ownership else { return }
            entry.watchTask.cancel()
            state.entries[key] = nil
            let now = ContinuousClock.now
            if state.releasedAt.count >= Self.releasedAtMax {
                state.releasedAt = state.releasedAt.filter { $0.value + Self.reacquirePause >= now }
            }
            if state.releasedAt.count < Self.releasedAtMax { state.releasedAt[key] = now }
        }
        return deleteLeasingKey(leasing(key), ownership)
    }

    /// Deletes the leasing key if it belongs to this client. Until then, no other client can write the key.
    private func releaseUnknown(_ key: [UInt8], _ lease: Int64) {
        let leasing = leasing(key)
        // A transaction that could delete something is carried out after the request that creates the leasing key, which may still be
        // under way. A mere read could miss that key.
        let reading = Transaction().when(.createRevision(of: leasing, equals: -1)).then(.delete(leasing)).otherwise(.get(leasing))
        Task.detached { [self] in
            while state.withLock({ $0.lease }) == lease {
                if let result = try? await client.commit(reading, isRepeatable: true) {
                    if let own = result.pair(at: 0), own.lease == lease { release(key, own.createRevision) }
                    return
                }
                try? await Task.sleep(for: Self.retryPause)
            }
        }
    }

    /// Deletes a leasing key that this client has created. Until then, or until the session expires, no other client can write
    /// the key. So the deletion does not end with the caller's task, and is repeated if the cluster cannot be reached.
    /// - Returns: opens when the leasing key is deleted.
    private func deleteLeasingKey(_ leasing: [UInt8], _ ownership: Int64) -> Latch {
        let transaction = Transaction().when(.createRevision(of: leasing, equals: ownership)).then(.delete(leasing))
        let session = state.withLock { $0.session }
        let isDeleted = Latch()
        Task.detached { [client] in
            repeat {
                do throws(ClientError) {
                    _ = try await client.commit(transaction, isRepeatable: true)
                    break
                } catch {
                    try? await Task.sleep(for: Self.retryPause)
                    guard error.isTransient || error.code == .deadlineExceeded || error.code == .resourceExhausted else { break }
                }
            } while session?.isExpired == false
            isDeleted.open()
        }
        return isDeleted
    }

    private static func wait(for deletion: Latch, until deadline: ContinuousClock.Instant?) async {
        try? await waitForRelease(until: deadline) { await deletion.wait() }
    }

    /// Runs `body`, which waits until an owner has deleted its leasing key. Cancels it at `deadline` and after `releaseTimeout`.
    private static func waitForRelease(
        until deadline: ContinuousClock.Instant?, _ body: @escaping @Sendable () async throws(ClientError) -> Void
    ) async throws(ClientError) {
        let limit = ContinuousClock.now + releaseTimeout
        try await waitForEither(body) {
            try? await Task.sleep(until: deadline.map { min($0, limit) } ?? limit, clock: .continuous)
            return nil
        }
    }

    // MARK: Writing

    public func put(_ request: PutRequest) async throws(ClientError) -> PutResult {
        PutResult(try await put(request.message))
    }

    /// The time by which a request must end; nil if it has no limit.
    private func deadline(_ timeout: Duration?) -> ContinuousClock.Instant? {
        (timeout ?? client.configuration.requestTimeout).map { ContinuousClock.now + $0 }
    }

    package func put(
        _ request: Etcdserverpb_PutRequest, timeout: Duration? = nil
    ) async throws(ClientError) -> Etcdserverpb_PutResponse {
        let result = try await write(Array(request.key), .with { $0.requestPut = request }, until: deadline(timeout))
        guard case .responsePut(var response)? = result.responses.first?.response else { throw Self.unexpectedResponse }
        response.header = result.header
        return response
    }

    public func delete(_ request: DeleteRequest) async throws(ClientError) -> DeleteResult {
        DeleteResult(try await delete(request.message))
    }

    package func delete(
        _ request: Etcdserverpb_DeleteRangeRequest, timeout: Duration? = nil
    ) async throws(ClientError) -> Etcdserverpb_DeleteRangeResponse {
        let operation = Etcdserverpb_RequestOp.with { $0.requestDeleteRange = request }
        let range = KeyRange(start: Array(request.key), end: Array(request.rangeEnd))
        let result =
            range.end.isEmpty
            ? try await write(range.start, operation, until: deadline(timeout))
            : try await revokeAndWrite([range], operation, until: deadline(timeout))
        guard case .responseDeleteRange(var response)? = result.responses.first?.response else { throw Self.unexpectedResponse }
        response.header = result.header
        return response
    }

    public func commit(_ transaction: Transaction) async throws(ClientError) -> TransactionResult {
        TransactionResult(try await commit(transaction.message))
    }

    /// - Parameter usesMemory: false if only the members can decide whether the caller may read the keys.
    package func commit(
        _ transaction: Etcdserverpb_TxnRequest, usesMemory: Bool = true, timeout: Duration? = nil
    ) async throws(ClientError) -> Etcdserverpb_TxnResponse {
        let written = Array(Set(transaction.writtenRanges))
        if written.isEmpty {
            if usesMemory, let response = cachedResponse(to: transaction) { return response }
            let response = try await client.call(.txn, transaction, timeout: timeout)
            record(response.header)
            return response
        }
        let result = try await revokeAndWrite(written, .with { $0.requestTxn = transaction }, until: deadline(timeout))
        guard case .responseTxn(var response)? = result.responses.first?.response else { throw Self.unexpectedResponse }
        response.header = result.header
        return response
    }

    private static let unexpectedResponse = ClientError(
        code: .internalError,
        message: "an answer to another operation",
        stage: .responded
    )

    /// Writes a key. If this client owns the key, the new value is kept in memory.
    private func write(
        _ key: [UInt8], _ operation: Etcdserverpb_RequestOp, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) -> Etcdserverpb_TxnResponse {
        let ownership = state.withLock { state -> Int64? in
            guard state.lease != nil else { return nil }
            state.entries[key]?.writes += 1
            return state.entries[key]?.ownership
        }
        guard let ownership else { return try await revokeAndWrite([.key(key)], operation, until: deadline) }
        do throws(ClientError) {
            let transaction = Etcdserverpb_TxnRequest.with {
                $0.compare = [Transaction.Condition.createRevision(of: leasing(key), equals: ownership).message]
                $0.success = [operation, Transaction.Operation.get(key).message]
            }
            let result = try await client.call(.txn, transaction, timeout: deadline.map { $0 - .now })
            record(result.header)
            guard result.succeeded else {
                release(key, ownership)
                return try await revokeAndWrite([.key(key)], operation, until: deadline)
            }
            guard result.responses.count == 2 else { throw Self.unexpectedResponse }
            let pair = result.responses[1].responseRange.kvs.first
            state.withLock { state in
                guard var entry = state.entries[key], entry.ownership == ownership else { return }
                entry.writes -= 1
                if result.header.revision > entry.header.revision {
                    entry.pair = pair
                    entry.header = result.header
                }
                state.entries[key] = entry
            }
            if let pair, pair.lease != 0 { release(key, ownership) }
            return result
        } catch {
            // The write may have happened or not, so the value is unknown.
            release(key, ownership)
            throw error
        }
    }

    /// Carries out an operation if no key of the ranges has an owner. Otherwise it makes the owners release the keys first.
    private func revokeAndWrite(
        _ ranges: [KeyRange], _ operation: Etcdserverpb_RequestOp, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) -> Etcdserverpb_TxnResponse {
        let own = state.withLock { state in
            state.entries.filter { key, _ in ranges.contains { $0.contains(key) } }.map { ($0.key, $0.value.ownership) }
        }
        for (key, ownership) in own { await Self.wait(for: release(key, ownership), until: deadline) }
        let leasingRanges = ranges.map { leasing($0) }
        let outer = Etcdserverpb_TxnRequest.with {
            $0.compare = leasingRanges.map { Transaction.Condition($0, .equal, .createRevision(0)).message }
            $0.success = [operation]
            $0.failure = leasingRanges.map { Transaction.Operation.get($0).message }
        }
        while true {
            let result = try await client.call(.txn, outer, timeout: deadline.map { $0 - .now })
            record(result.header)
            if result.succeeded { return result }
            for case .responseRange(let owned)? in result.responses.map(\.response) {
                for leasing in owned.kvs { try await revoke(leasing, at: result.header.revision, until: deadline) }
            }
            // A cancelled task stops waiting for the deletion early, so the keys may still have an owner.
            if Task.isCancelled { throw ClientError(code: .cancelled, message: "context canceled") }
        }
    }

    /// Asks the owner of a leasing key to delete it, and waits until that is done. Returns without an error if it takes too
    /// long. The caller then tries again, because the owner may have missed the request.
    private func revoke(
        _ leasing: Mvccpb_KeyValue, at revision: Int64, until deadline: ContinuousClock.Instant?
    ) async throws(ClientError) {
        if leasing.lease != 0, leasing.lease == state.withLock({ $0.lease }) {
            // The leasing key belongs to this session: either the key was read again meanwhile, or the response to an
            // earlier attempt was lost. No other client deletes it.
            return await Self.wait(for: release(key(of: leasing.key), leasing.createRevision), until: deadline)
        }
        // The value is written even if another client has already written it: an owner that had just created the key may have
        // missed the first request.
        var request = PutRequest(Array(leasing.key), Array(Self.revocation))
        request.keepsLease = true
        let transaction = Transaction().when(
            .createRevision(of: Array(leasing.key), equals: leasing.createRevision)
        ).then(.put(request))
        let timeout = deadline.map { $0 - .now }
        guard try await client.commit(transaction, isRepeatable: true, timeout: timeout).succeeded else { return }
        try await Self.waitForRelease(until: deadline) { [client] () async throws(ClientError) in
            try await client.waitForDeletion(of: Array(leasing.key), from: revision + 1)
        }
    }
}

extension Etcdserverpb_Compare {
    /// Whether the condition holds for a key without a lease; nil if only a member can evaluate it.
    fileprivate func holds(for pair: Mvccpb_KeyValue?) -> Bool? {
        func compared<Number: Comparable>(_ left: Number, _ right: Number) -> Int { left < right ? -1 : left > right ? 1 : 0 }
        let order: Int
        switch target {
        case .value:
            // As in etcd, no condition on the value of a missing key holds.
            guard let pair else { return false }
            order = pair.value == value ? 0 : pair.value.lexicographicallyPrecedes(value) ? -1 : 1
        case .version: order = compared(pair?.version ?? 0, version)
        case .create: order = compared(pair?.createRevision ?? 0, createRevision)
        case .mod: order = compared(pair?.modRevision ?? 0, modRevision)
        case .lease: order = compared(0, lease)
        case .UNRECOGNIZED: return nil
        }
        switch result {
        case .equal: return order == 0
        case .notEqual: return order != 0
        case .less: return order < 0
        case .greater: return order > 0
        case .UNRECOGNIZED: return nil
        }
    }
}

extension Etcdserverpb_TxnRequest {
    /// The keys that the transaction may change, in either branch.
    fileprivate var writtenRanges: [KeyRange] {
        (success + failure).flatMap { operation -> [KeyRange] in
            switch operation.request {
            case .requestPut(let put): [.key(Array(put.key))]
            case .requestDeleteRange(let deletion): [KeyRange(start: Array(deletion.key), end: Array(deletion.rangeEnd))]
            case .requestTxn(let inner): inner.writtenRanges
            case .requestRange, nil: []
            }
        }
    }
}
