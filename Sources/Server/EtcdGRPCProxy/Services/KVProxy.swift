// The KV service of the proxy: serializable reads come from the cache if possible, everything else from the members. Requests
// with a token always go to the members, because only they know the user's current permissions.

import EtcdBase
import EtcdClient
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Synchronization

final class KVProxy: Sendable {
    private let upstream: Upstream
    private let namespace: KeyNamespace
    private let cache = Mutex(RangeCache())
    private let anonymousAccess: AnonymousAccess
    /// Whether a serializable read must not return an older revision than an earlier read.
    private let isOrdered: Bool
    /// The newest revision that any read returned; used for ordered reads.
    private let newest = Mutex<Int64>(0)
    /// Keeps in memory the keys that this proxy owns through leasing keys. Other proxies revoke the ownership before they
    /// write. Nil without `--experimental-leasing-prefix`.
    private let leasing: LeasingKV?

    init(
        _ upstream: Upstream, _ namespace: KeyNamespace, isOrdered: Bool, leasing: LeasingKV?, _ anonymousAccess: AnonymousAccess
    ) {
        self.anonymousAccess = anonymousAccess
        self.leasing = leasing
        self.upstream = upstream
        self.namespace = namespace
        self.isOrdered = isOrdered
    }

    var cacheNumbers: (keys: Int, hits: Int, misses: Int) { cache.withLock { ($0.count, $0.hits, $0.misses) } }

    // MARK: Reads

    func range(_ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        let request = try Upstream.decode(bytes, RangeRequest.init(decoding:))
        // A request with fields that this version doesn't know goes to a member, because the cache would ignore those fields.
        guard caller.isAnonymous, request.encodedSize == bytes.count else { return try read(bytes, caller) }
        var same = request
        same.serializable = true
        let cacheKey = RangeCache.CacheKey(
            request: same.encoded(),
            key: request.key,
            end: request.rangeEnd,
            revision: max(0, request.revision)
        )
        if request.serializable, let found = cache.withLock({ $0.find(cacheKey) }) {
            if let isOpen = anonymousAccess.known { return try respond(found, isOpen, cacheKey, bytes, caller) }
            return .steps { [self] () throws(EtcdError) in
                let source = try respond(found, await anonymousAccess.isOpen(), cacheKey, bytes, caller)
                return try await upstream.response(from: source, to: .range, for: caller)
            }
        }
        return try fill(cacheKey, bytes, caller)
    }

    /// Responds from the cache if the members serve callers without a token.
    private func respond(
        _ found: RangeCache.Found, _ isOpen: Bool, _ cacheKey: RangeCache.CacheKey, _ bytes: [UInt8], _ caller: Caller
    ) throws(EtcdError) -> ResponseSource {
        guard isOpen else {
            cache.withLock { $0.removeAll() }
            return try fill(cacheKey, bytes, caller)
        }
        switch found {
        case .response(let response): return .known(.success(response))
        case .compacted: return .known(.failure(.compacted))
        }
    }

    /// Reads from a member and caches the response. The response to a linearizable read is cached too, because it can also answer a
    /// serializable read.
    private func fill(_ cacheKey: RangeCache.CacheKey, _ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        let source = try read(bytes, caller)
        let fill = cache.withLock { $0.begin(cacheKey) }
        return source.then { [self] result in
            cache.withLock { $0.end(fill, try? result.get()) }
            return result
        }
    }

    /// Reads from a member, within the namespace if there is one.
    private func read(_ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        if namespace.isEmpty, leasing == nil, !isOrdered { return .member(bytes) }
        var request = try Upstream.decode(Etcdserverpb_RangeRequest.self, bytes)
        namespace.addPrefix(to: &request)
        let source: ResponseSource
        if leasing == nil, !isOrdered {
            source = .member(try Upstream.encode(request))
        } else {
            source = .steps { [self, request] () throws(EtcdError) in try await read(request, caller) }
        }
        if namespace.isEmpty { return source }
        return source.changing(Etcdserverpb_RangeResponse.self) { [namespace] in namespace.removePrefix(from: &$0) }
    }

    private func read(_ request: Etcdserverpb_RangeRequest, _ caller: Caller) async throws(EtcdError) -> [UInt8] {
        if let leasing, await canReadFromMemory(caller) {
            let isSerializable = request.serializable
            let response = try await lease(caller) { timeout in
                if let cached = leasing.cachedResponse(to: request) { return Etcdserverpb_RangeResponse?.some(cached) }
                return isSerializable ? nil : try await leasing.range(request, timeout: timeout)
            }
            if let response {
                newest.withLock { $0 = max($0, response.header.revision) }
                return try Upstream.encode(response)
            }
        }
        return try await read(try Upstream.encode(request), isSerializable: request.serializable, caller)
    }

    /// Whether keys that this proxy owns may be read from memory.
    private func canReadFromMemory(_ caller: Caller) async -> Bool {
        guard leasing != nil, caller.isAnonymous else { return false }
        return await anonymousAccess.isOpen()
    }

    /// Runs an operation of `LeasingKV` with the client's metadata and deadline.
    private func lease<Response: Sendable>(
        _ caller: Caller,
        _ body: @Sendable (_ timeout: Duration?) async throws -> Response
    ) async throws(EtcdError) -> Response {
        do {
            return try await Client.$forwardedMetadata.withValue(caller.metadata) { try await body(caller.remaining) }
        } catch {
            throw Upstream.status(error, hasDeadline: caller.deadline != nil)
        }
    }

    /// Sends the read to a member. For an ordered serializable read, tries the other members if the response is older than an
    /// earlier one.
    private func read(_ request: [UInt8], isSerializable: Bool, _ caller: Caller) async throws(EtcdError) -> [UInt8] {
        let response = try await upstream.send(.range, request, for: caller)
        guard isOrdered else { return response }
        let seen = newest.withLock { $0 }
        if try record(response) >= seen || !isSerializable { return response }
        for endpoint in upstream.client.endpoints {
            guard let other = try? await upstream.send(.range, request, at: endpoint, for: caller) else { continue }
            if try record(other) >= seen { return other }
        }
        throw EtcdError(
            code: .unknown,
            message: "etcdclient: no cluster members have a revision higher than the previously received revision"
        )
    }

    private func record(_ response: [UInt8]) throws(EtcdError) -> Int64 {
        let revision = try Upstream.decode(Etcdserverpb_RangeResponse.self, response).header.revision
        newest.withLock { $0 = max($0, revision) }
        return revision
    }

    // MARK: Writes

    func put(_ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        let key = try Upstream.decode(bytes, PutRequest.init(decoding:)).key
        let source = try write(
            bytes,
            caller,
            { (request: inout Etcdserverpb_PutRequest) in namespace.addPrefix(to: &request) },
            { [namespace] (response: inout Etcdserverpb_PutResponse) in namespace.removePrefix(from: &response) },
            { try await $0.put($1, timeout: $2) }
        )
        return invalidating([(key, Bytes())], source)
    }

    func deleteRange(_ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        let request = try Upstream.decode(bytes, DeleteRangeRequest.init(decoding:))
        let source = try write(
            bytes,
            caller,
            { (request: inout Etcdserverpb_DeleteRangeRequest) in namespace.addPrefix(to: &request) },
            { [namespace] (response: inout Etcdserverpb_DeleteRangeResponse) in namespace.removePrefix(from: &response) },
            { try await $0.delete($1, timeout: $2) }
        )
        return invalidating([(request.key, request.rangeEnd)], source)
    }

    func txn(_ bytes: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        let request = try Upstream.decode(bytes, TxnRequest.init(decoding:))
        // The generated decoder needs quadratic time for a request that repeats a field, so it gets the request encoded again.
        let source = try write(
            namespace.isEmpty && leasing == nil ? bytes : request.encoded().array,
            caller,
            { (request: inout Etcdserverpb_TxnRequest) in namespace.addPrefix(to: &request) },
            { [namespace] (response: inout Etcdserverpb_TxnResponse) in namespace.removePrefix(from: &response) },
            { [self] in try await $0.commit($1, usesMemory: await canReadFromMemory(caller), timeout: $2) }
        )
        let written = Self.written(request)
        return invalidating(written.count > Self.invalidationsMax ? Self.allKeys : written, source)
    }

    static let allKeys: [(Bytes, Bytes)] = [([0], [0])]

    /// A transaction with more writes invalidates all keys, because each write is compared with each cached range.
    private static let invalidationsMax = 256

    /// The keys and ranges that a transaction may write in either branch.
    private static func written(_ request: TxnRequest) -> [(Bytes, Bytes)] {
        (request.success + request.failure).flatMap { operation -> [(Bytes, Bytes)] in
            switch operation {
            case .put(let put): [(put.key, Bytes())]
            case .deleteRange(let deletion): [(deletion.key, deletion.rangeEnd)]
            case .txn(let inner): written(inner)
            case .range, .none: []
            }
        }
    }

    func compact(_ bytes: [UInt8]) throws(EtcdError) -> ResponseSource {
        let revision = try Upstream.decode(bytes, CompactionRequest.init(decoding:)).revision
        return .member(bytes).then { [self] result in
            if case .success = result { cache.withLock { $0.compact(revision) } }
            return result
        }
    }

    /// Writes to a member, within the namespace if there is one, or through `LeasingKV`.
    private func write<Request: SwiftProtobuf.Message & Sendable, Response: SwiftProtobuf.Message & Sendable>(
        _ bytes: [UInt8],
        _ caller: Caller,
        _ addPrefix: (inout Request) -> Void,
        _ removePrefix: @escaping @Sendable (inout Response) -> Void,
        _ leased: @escaping @Sendable (LeasingKV, Request, _ timeout: Duration?) async throws -> Response
    ) throws(EtcdError) -> ResponseSource {
        if namespace.isEmpty, leasing == nil { return .member(bytes) }
        var request = try Upstream.decode(Request.self, bytes)
        addPrefix(&request)
        let source: ResponseSource
        if let leasing {
            source = .steps { [self, request] () throws(EtcdError) in
                try Upstream.encode(try await lease(caller) { try await leased(leasing, request, $0) })
            }
        } else {
            source = .member(try Upstream.encode(request))
        }
        return namespace.isEmpty ? source : source.changing(Response.self, removePrefix)
    }

    /// Removes cached responses both before and after the write: a response that was read during the write may contain the old
    /// or the new value.
    func invalidating(_ written: [(Bytes, Bytes)], _ source: ResponseSource) -> ResponseSource {
        invalidate(written)
        return source.then { [self] result in
            invalidate(written)
            return result
        }
    }

    private func invalidate(_ written: [(Bytes, Bytes)]) {
        cache.withLock { cache in
            for (key, end) in written { cache.invalidate(key: key, end: end) }
        }
    }
}
