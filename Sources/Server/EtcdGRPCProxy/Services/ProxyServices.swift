// Passes each request to its service. Requests that the proxy does not change are forwarded to a member as they are.

import EtcdBase
import EtcdClient
import EtcdMessages
import EtcdMetrics
import FoundationEssentials
import SwiftProtobuf

final class ProxyServices: Sendable {
    let upstream: Upstream
    let keys: KVProxy
    let leases: LeaseProxy
    let watches: WatchProxy
    let cluster: ClusterProxy
    let namespace: KeyNamespace
    let anonymousAccess: AnonymousAccess

    init(
        upstream: Upstream,
        keys: KVProxy,
        leases: LeaseProxy,
        watches: WatchProxy,
        cluster: ClusterProxy,
        namespace: KeyNamespace,
        anonymousAccess: AnonymousAccess
    ) {
        self.upstream = upstream
        self.keys = keys
        self.leases = leases
        self.watches = watches
        self.cluster = cluster
        self.namespace = namespace
        self.anonymousAccess = anonymousAccess
    }

    /// Serves a call with a stream of responses to its end.
    func serve(_ call: ProxyCall) async {
        do {
            try await run(call)
            call.finish(nil)
        } catch is CancellationError {
            // The client has disconnected or cancelled the call and does not get this status.
            call.finish(.canceled)
        } catch let error as EtcdError {
            call.finish(error)
        } catch {
            call.finish(Upstream.status(error, hasDeadline: true))
        }
    }

    private func run(_ call: ProxyCall) async throws {
        if call.rpc == .watch { return try await watches.serve(call) }
        var requests = call.requests.makeAsyncIterator()
        guard let first = await requests.next() else {
            if Task.isCancelled { throw CancellationError() }
            throw EtcdError(code: .internalError, message: "EOF")
        }
        try await stream(call, first.array, call.caller)
    }

    // MARK: Requests with one response

    func response(to rpc: RPC, _ request: [UInt8], _ caller: Caller) throws(EtcdError) -> ResponseSource {
        switch rpc {
        case .range: try keys.range(request, caller)
        case .put: try keys.put(request, caller)
        case .deleteRange: try keys.deleteRange(request, caller)
        case .txn: try keys.txn(request, caller)
        case .compact: try keys.compact(request)
        case .leaseKeepAlive: try leases.keepAlive(request, caller)
        // The proxy does not know the keys of the lease.
        case .leaseRevoke: keys.invalidating(KVProxy.allKeys, try leases.revoke(request))
        case .leaseTimeToLive where !namespace.isEmpty:
            .member(request).changing(Etcdserverpb_LeaseTimeToLiveResponse.self) { [namespace] in
                namespace.removePrefix(from: &$0)
            }
        case .memberList: try cluster.memberList(request)
        case .authEnable, .authDisable:
            .member(request).then { [anonymousAccess] in
                anonymousAccess.invalidate()
                return $0
            }
        case .lock, .unlock, .electionCampaign, .electionProclaim, .electionLeader, .electionResign:
            keys.invalidating(try Self.written(rpc, request), namespace.isEmpty ? .member(request) : try queue(rpc, request))
        // The response would name clients and keys outside the namespace.
        case .clientUsage where !namespace.isEmpty, .prefixUsage where !namespace.isEmpty, .queueUsage where !namespace.isEmpty:
            throw .permissionDenied
        default: .member(request)
        }
    }

    /// The keys and ranges that a call for a lock or an election may change.
    private static func written(_ rpc: RPC, _ request: [UInt8]) throws(EtcdError) -> [(Bytes, Bytes)] {
        func queue(_ name: Data) -> [(Bytes, Bytes)] { [(Bytes(Array(name) + Array("/".utf8)), Bytes(Array(name) + Array("0".utf8)))] }
        func single(_ key: Data) -> [(Bytes, Bytes)] { [(Bytes(Array(key)), Bytes())] }
        switch rpc {
        case .lock: return queue(try Upstream.decode(V3lockpb_LockRequest.self, request).name)
        case .electionCampaign: return queue(try Upstream.decode(V3electionpb_CampaignRequest.self, request).name)
        case .unlock: return single(try Upstream.decode(V3lockpb_UnlockRequest.self, request).key)
        case .electionProclaim: return single(try Upstream.decode(V3electionpb_ProclaimRequest.self, request).leader.key)
        case .electionResign: return single(try Upstream.decode(V3electionpb_ResignRequest.self, request).leader.key)
        default: return []
        }
    }

    /// Adds the namespace to names and keys in requests for locks and elections, and removes it from the responses.
    private func queue(_ rpc: RPC, _ request: [UInt8]) throws(EtcdError) -> ResponseSource {
        let namespace = namespace
        switch rpc {
        case .lock:
            var message = try Upstream.decode(V3lockpb_LockRequest.self, request)
            message.name = namespace.prefix + message.name
            return .member(try Upstream.encode(message)).changing(V3lockpb_LockResponse.self) {
                $0.key = namespace.unprefixed($0.key)
            }
        case .unlock:
            var message = try Upstream.decode(V3lockpb_UnlockRequest.self, request)
            message.key = namespace.prefixed(message.key)
            return .member(try Upstream.encode(message))
        case .electionCampaign:
            var message = try Upstream.decode(V3electionpb_CampaignRequest.self, request)
            message.name = namespace.prefix + message.name
            return .member(try Upstream.encode(message)).changing(V3electionpb_CampaignResponse.self) {
                guard $0.hasLeader else { return }
                $0.leader.name = namespace.unprefixed($0.leader.name)
                $0.leader.key = namespace.unprefixed($0.leader.key)
            }
        case .electionProclaim:
            var message = try Upstream.decode(V3electionpb_ProclaimRequest.self, request)
            if message.hasLeader { addPrefix(to: &message.leader) }
            return .member(try Upstream.encode(message))
        case .electionResign:
            var message = try Upstream.decode(V3electionpb_ResignRequest.self, request)
            if message.hasLeader { addPrefix(to: &message.leader) }
            return .member(try Upstream.encode(message))
        default:
            var message = try Upstream.decode(V3electionpb_LeaderRequest.self, request)
            message.name = namespace.prefix + message.name
            return .member(try Upstream.encode(message)).changing(V3electionpb_LeaderResponse.self) {
                if $0.hasKv { namespace.removePrefix(from: &$0.kv) }
            }
        }
    }

    private func addPrefix(to leader: inout V3electionpb_LeaderKey) {
        leader.name = namespace.prefix + leader.name
        leader.key = namespace.prefixed(leader.key)
    }

    // MARK: Streaming calls

    private func stream(_ call: ProxyCall, _ request: [UInt8], _ caller: Caller) async throws(EtcdError) {
        let namespace = namespace
        var request = request
        if !namespace.isEmpty, call.rpc == .rangeStream {
            var message = try Upstream.decode(Etcdserverpb_RangeRequest.self, request)
            namespace.addPrefix(to: &message)
            request = try Upstream.encode(message)
        }
        if !namespace.isEmpty, call.rpc == .electionObserve {
            var message = try Upstream.decode(V3electionpb_LeaderRequest.self, request)
            message.name = namespace.prefix + message.name
            request = try Upstream.encode(message)
        }
        try await upstream.stream(call.rpc, request, for: caller) { bytes in
            var bytes = bytes
            if !namespace.isEmpty, call.rpc == .rangeStream {
                var response = try Upstream.decode(Etcdserverpb_RangeStreamResponse.self, bytes)
                namespace.removePrefix(from: &response)
                bytes = try Upstream.encode(response)
            }
            if !namespace.isEmpty, call.rpc == .electionObserve {
                var response = try Upstream.decode(V3electionpb_LeaderResponse.self, bytes)
                if response.hasKv { namespace.removePrefix(from: &response.kv) }
                bytes = try Upstream.encode(response)
            }
            try await call.sendWaiting(Bytes(bytes))
        }
    }

    // MARK: The proxy itself

    /// Sends a linearizable read through this proxy.
    /// - Throws: the error of the read, if no member has responded successfully.
    func probe(timeout: Duration) async throws(EtcdError) {
        let request = try Upstream.encode(Etcdserverpb_RangeRequest.with { $0.key = .init("a".utf8) })
        let caller = Caller(timeout: timeout)
        _ = try await upstream.response(from: try keys.range(request, caller), to: .range, for: caller)
    }

    private static let metricHelp = [
        "etcd_grpc_proxy_cache_hits_total": "Total number of cache hits",
        "etcd_grpc_proxy_cache_keys_total": "Total number of keys/ranges cached",
        "etcd_grpc_proxy_cache_misses_total": "Total number of cache misses",
        "etcd_grpc_proxy_events_coalescing_total": "Total number of events coalescing",
        "etcd_grpc_proxy_watchers_coalescing_total": "Total number of current watchers coalescing",
    ]

    func metricsPage() -> String {
        let cache = keys.cacheNumbers
        let watching = watches.numbers
        var page = MetricPage(help: Self.metricHelp)
        page.gauge("etcd_grpc_proxy_cache_hits_total", cache.hits)
        page.gauge("etcd_grpc_proxy_cache_keys_total", cache.keys)
        page.gauge("etcd_grpc_proxy_cache_misses_total", cache.misses)
        page.counter("etcd_grpc_proxy_events_coalescing_total", watching.events)
        page.gauge("etcd_grpc_proxy_watchers_coalescing_total", watching.watchers)
        return page.text()
    }
}
