// The watch service of the proxy: many watchers of one range with the same credentials cost the members one watch.
//
// `WatchGroups` assigns watchers to watches on the members. This file has the streams of clients, the streams to members, and
// one lock for both, so that each watcher gets its responses in order.

import EtcdBase
import EtcdClient
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Synchronization

final class WatchProxy: Sendable {
    private let upstream: Upstream
    private let namespace: KeyNamespace
    private let state = Mutex(State())

    private struct State {
        var groups = WatchGroups()
        var streams: [Int: ClientStream] = [:]
        var nextStream = 0
        /// The client stream of each watcher, and the watch ID that the client knows.
        var clientWatches: [WatchGroups.WatcherID: (stream: Int, id: Int64)] = [:]
        var tasks: [WatchGroups.UpstreamID: UpstreamTask] = [:]
        /// The header of the last response of a member.
        var header = Etcdserverpb_ResponseHeader()
    }

    private struct ClientStream {
        let call: ProxyCall
        var watchers: [Int64: WatchGroups.WatcherID] = [:]
        var nextID: Int64 = 0
        /// The upstream watches that have not reported their progress yet. When all of them have, the client gets the progress
        /// notification that it requested.
        var awaited: Set<WatchGroups.UpstreamID> = []
        /// The newest revision that the client has got in an event, a progress notification or the response to a new watch.
        var revision: Int64 = 0
    }

    private struct UpstreamTask {
        let task: Task<Void, Never>
        var requests: AsyncStream<Etcdserverpb_WatchRequest>.Continuation?
    }

    /// The pause before a broken stream of an upstream watch is reopened.
    private static let resumePause = Duration.milliseconds(100)
    /// The pause before progress is requested again from upstream watches that were behind others of the same client.
    private static let progressPause = Duration.milliseconds(20)

    init(_ upstream: Upstream, _ namespace: KeyNamespace) {
        self.upstream = upstream
        self.namespace = namespace
    }

    var numbers: (watchers: Int, events: UInt64) {
        state.withLock { ($0.groups.watchersCoalesced, $0.groups.eventsCoalesced) }
    }

    // MARK: Streams of clients

    func serve(_ call: ProxyCall) async throws {
        let stream = state.withLock { state in
            defer { state.nextStream += 1 }
            state.streams[state.nextStream] = ClientStream(call: call)
            return state.nextStream
        }
        defer { close(stream) }
        let caller = call.caller
        for await bytes in call.requests {
            // The generated decoder needs quadratic time for a request that repeats a field, so the direct one reads it first.
            let plain = try Upstream.decode(bytes.array, WatchRequest.init(decoding:)).encoded()
            let request = try Upstream.decode(Etcdserverpb_WatchRequest.self, plain.array)
            switch request.requestUnion {
            case .createRequest(let create): try await self.create(create, on: stream, caller)
            case .cancelRequest(let cancel): self.cancel(cancel.watchID, on: stream)
            case .progressRequest: state.withLock { Self.requestProgress(of: stream, &$0) }
            case nil: break
            }
        }
        // A client that has closed its side of the stream still receives events.
        while true { try await Task.sleep(for: .seconds(3600)) }
    }

    private func close(_ stream: Int) {
        state.withLock { state in
            guard let closed = state.streams.removeValue(forKey: stream) else { return }
            for watcher in closed.watchers.values { Self.drop(watcher, &state) }
        }
    }

    private static func drop(_ watcher: WatchGroups.WatcherID, _ state: inout State) {
        state.clientWatches[watcher] = nil
        if let upstream = state.groups.remove(watcher) { end(upstream, &state) }
    }

    private static func end(_ upstream: WatchGroups.UpstreamID, _ state: inout State) {
        state.tasks.removeValue(forKey: upstream)?.task.cancel()
        for (number, stream) in state.streams where stream.awaited.contains(upstream) {
            // The client's watchers have moved to another upstream watch: request the progress of that one instead.
            state.streams[number]?.awaited.remove(upstream)
            requestProgress(of: number, &state)
        }
    }

    private func create(_ request: Etcdserverpb_WatchCreateRequest, on stream: Int, _ caller: Caller) async throws {
        let key = request.key.isEmpty ? Data([0]) : request.key
        let end = request.rangeEnd
        if request.startRevision < 0 { return refuse(EtcdError.compacted.message, on: stream) }
        if !end.isEmpty, end != Data([0]), !key.lexicographicallyPrecedes(end) {
            return refuse(EtcdError.emptyWatcherRange.message, on: stream)
        }
        let (from, to) = namespace.prefixed(key: key, end: end)
        let header: Etcdserverpb_ResponseHeader
        do throws(EtcdError) {
            header = try await probe(key: from, end: to, caller)
        } catch {
            switch error {
            // Go's clients renew their token only if the reason for the cancellation is the complete text of the error ("rpc
            // error: code = …").
            case .invalidAuthToken, .authOldRevision: return refuse(error.description, on: stream)
            // After these errors, clients open the stream again with all its watches. After any other, they would give up all of them.
            case let error where [.unavailable, .internalError, .canceled].contains(error.code): throw error
            default: return refuse(error.message, on: stream)
            }
        }
        state.withLock { state in
            // The stream is moved out while it changes. Otherwise each new watch would copy all earlier ones.
            guard var client = state.streams.removeValue(forKey: stream) else { return }
            state.header = header
            var id = request.watchID
            if id != 0, client.watchers[id] != nil {
                state.streams[stream] = client
                return Self.refuse(EtcdError.watcherDuplicateID.message, client.call, header)
            }
            if id == 0 {
                while client.watchers[client.nextID] != nil { client.nextID += 1 }
                id = client.nextID
                client.nextID += 1
            }
            let newEventsOnly = request.startRevision == 0
            let assignment = state.groups.add(
                .init(key: from, end: to, credentials: caller.credentials),
                next: newEventsOnly ? header.revision + 1 : request.startRevision,
                newEventsOnly: newEventsOnly,
                .init(
                    wantsPrevious: request.prevKv,
                    skipsPuts: request.filters.contains(.noput),
                    skipsDeletes: request.filters.contains(.nodelete),
                    wantsProgress: request.progressNotify
                )
            )
            client.watchers[id] = assignment.watcher
            state.streams[stream] = client
            state.clientWatches[assignment.watcher] = (stream, id)
            var created = Etcdserverpb_WatchResponse()
            created.header = header
            if newEventsOnly { created.header.revision = assignment.next - 1 }
            created.watchID = id
            created.created = true
            // A later progress notification must not have an older revision than this response. The watch may share an upstream
            // watch whose member has reported its progress long ago, or never.
            state.streams[stream]?.revision = max(client.revision, created.header.revision)
            Self.send(created, client.call)
            if assignment.isNew { open(assignment.upstream, key: from, end: to, caller, &state) }
            // A notification speaks for all watchers of the stream, so one that was requested before must wait for this one, too.
            if !client.awaited.isEmpty { Self.requestProgress(of: stream, &state) }
        }
    }

    /// Checks that the client may read the range, and returns the current revision.
    private func probe(key: Data, end: Data, _ caller: Caller) async throws(EtcdError) -> Etcdserverpb_ResponseHeader {
        let request = Etcdserverpb_RangeRequest.with {
            $0.key = key
            $0.rangeEnd = end
            $0.serializable = true
            $0.countOnly = true
            $0.limit = 1
        }
        let response = try await upstream.send(.range, try Upstream.encode(request), for: caller)
        return try Upstream.decode(Etcdserverpb_RangeResponse.self, response).header
    }

    private func refuse(_ reason: String, on stream: Int) {
        state.withLock { state in
            guard let client = state.streams[stream] else { return }
            Self.refuse(reason, client.call, state.header)
        }
    }

    private static func refuse(_ reason: String, _ call: ProxyCall, _ header: Etcdserverpb_ResponseHeader) {
        var response = Etcdserverpb_WatchResponse()
        response.header = header
        response.watchID = -1
        response.created = true
        response.canceled = true
        response.cancelReason = reason
        send(response, call)
    }

    private func cancel(_ id: Int64, on stream: Int) {
        state.withLock { state in
            guard let call = state.streams[stream]?.call, let watcher = state.streams[stream]?.watchers.removeValue(forKey: id) else {
                return
            }
            Self.drop(watcher, &state)
            var response = Etcdserverpb_WatchResponse()
            response.header = state.header
            response.watchID = id
            response.canceled = true
            Self.send(response, call)
        }
    }

    private static func send(_ response: Etcdserverpb_WatchResponse, _ call: ProxyCall) {
        // Encoding can only fail for missing required fields, and these messages have none.
        guard let bytes = try? Upstream.encode(response) else { return }
        call.send(Bytes(bytes))
    }

    // MARK: Progress

    /// Requests progress from all upstream watches that serve a client's stream. As in etcd, a client without watchers gets no
    /// notification.
    private static func requestProgress(of stream: Int, _ state: inout State) {
        guard let client = state.streams[stream] else { return }
        let upstreams = state.groups.upstreams(of: client.watchers.values)
        state.streams[stream]?.awaited = upstreams
        for upstream in upstreams { state.tasks[upstream]?.requests?.yield(.with { $0.progressRequest = .init() }) }
    }

    private func recordProgress(_ revision: Int64, from upstream: WatchGroups.UpstreamID, _ state: inout State) {
        state.groups.recordProgress(revision, of: upstream)
        for (number, client) in state.streams where client.awaited.contains(upstream) {
            state.streams[number]?.awaited.remove(upstream)
            if client.awaited.count == 1 { sendProgress(to: number, &state) }
        }
    }

    /// Sends the requested notification when all upstream watches have reported their progress. It has the lowest of their
    /// revisions. If the client has already got a later event from one of them, they have to report their progress again.
    private func sendProgress(to stream: Int, _ state: inout State) {
        guard let client = state.streams[stream], let revision = state.groups.progress(of: client.watchers.values) else { return }
        guard revision >= client.revision else { return requestProgressLater(of: stream) }
        state.streams[stream]?.revision = revision
        var response = Etcdserverpb_WatchResponse()
        response.header = state.header
        response.header.revision = revision
        response.watchID = -1
        Self.send(response, client.call)
    }

    private func requestProgressLater(of stream: Int) {
        Task {
            try? await Task.sleep(for: Self.progressPause)
            state.withLock { state in
                // The client may have repeated its request in the meantime.
                if state.streams[stream]?.awaited.isEmpty == true { Self.requestProgress(of: stream, &state) }
            }
        }
    }

    // MARK: Streams to members

    private func open(_ id: WatchGroups.UpstreamID, key: Data, end: Data, _ caller: Caller, _ state: inout State) {
        state.tasks[id] = UpstreamTask(
            task: Task { [self] in await follow(id, key: key, end: end, caller) }
        )
    }

    /// Runs an upstream watch until it has no watchers left. Reopens a broken stream where it stopped.
    private func follow(_ id: WatchGroups.UpstreamID, key: Data, end: Data, _ caller: Caller) async {
        // The number of consecutive attempts without a response, and whether a member reported that there is no leader.
        var (failures, isLeaderless) = (0, false)
        while !Task.isCancelled {
            let (requests, continuation) = AsyncStream.makeStream(of: Etcdserverpb_WatchRequest.self)
            let next: Int64? = state.withLock { state in
                state.tasks[id]?.requests = continuation
                // Repeats a progress request that the broken stream did not answer.
                if state.streams.values.contains(where: { $0.awaited.contains(id) }) {
                    continuation.yield(.with { $0.progressRequest = .init() })
                }
                return state.groups.next(of: id)
            }
            guard let next else { return }
            // Whether the member has cancelled the watch; nil before its first response.
            let isCancelled = SharedValue<Bool>()
            let create = Etcdserverpb_WatchRequest.with {
                $0.createRequest = .with {
                    $0.key = key
                    $0.rangeEnd = end
                    $0.startRevision = next
                    $0.progressNotify = true
                    $0.prevKv = true
                }
            }
            do {
                try await Client.$forwardedMetadata.withValue(caller.forWatching) {
                    try await upstream.client.stream(
                        .watch,
                        send: { [self] writer in
                            try await writer.write(create)
                            var current: Int64?
                            for await request in requests {
                                if current ?? 0 < next { current = try? await probe(key: key, end: Data(), caller).revision }
                                // A member reports no progress before a watch's first revision. Until then, no event can be missing.
                                if current == next - 1 {
                                    state.withLock { recordProgress(next - 1, from: id, &$0) }
                                } else {
                                    try await writer.write(request)
                                }
                            }
                            while true { try await Task.sleep(for: .seconds(3600)) }
                        },
                        receive: { [self] response in
                            isCancelled.value = response.canceled
                            take(response, from: id)
                            if response.canceled { throw CancellationError() }
                        }
                    )
                }
            } catch {
                let failure = error as? ClientError
                if isCancelled.value != nil { (failures, isLeaderless) = (0, false) }
                failures += 1
                if failure?.message == EtcdError.noLeader.message { isLeaderless = true }
                if isLeaderless, failures >= upstream.client.endpoints.count { finishCallsRequiringLeader(id) }
                // If the task goes on after a cancellation, some watchers are left, and the watch is reopened for them.
                if failure?.isTransient != true, isCancelled.value != true, !Task.isCancelled { fail(id, failure?.message ?? "") }
            }
            try? await Task.sleep(for: Self.resumePause)
        }
    }

    /// Ends the streams of clients that requested an error while there is no leader. Called when no member has a leader.
    private func finishCallsRequiringLeader(_ id: WatchGroups.UpstreamID) {
        for call in calls(servedBy: id) where call.caller.requiresLeader { call.finish(.noLeader) }
    }

    private func calls(servedBy id: WatchGroups.UpstreamID) -> [ProxyCall] {
        state.withLock { state in
            state.streams.values.filter { state.groups.upstreams(of: $0.watchers.values).contains(id) }.map(\.call)
        }
    }

    /// Whether a member cancelled the watch because the token has expired, which happens after some minutes without a call. The
    /// proxy must then end the client's stream: the client opens a new one with a new token and misses no events. If the proxy
    /// cancelled only the watch, the client would not restart it.
    private func isTokenRefused(_ response: Etcdserverpb_WatchResponse) -> Bool {
        response.canceled
            && [EtcdError.invalidAuthToken, .authOldRevision].contains { response.cancelReason.contains($0.message) }
    }

    /// Cancels the watchers with the reason, because no stream to a member can be opened.
    private func fail(_ id: WatchGroups.UpstreamID, _ reason: String) {
        var response = Etcdserverpb_WatchResponse()
        response.header = state.withLock { $0.header }
        response.canceled = true
        response.cancelReason = reason
        take(response, from: id)
    }

    private func take(_ response: Etcdserverpb_WatchResponse, from id: WatchGroups.UpstreamID) {
        if isTokenRefused(response) {
            // The calls are finished here, so the cancellations that are sent below no longer reach them.
            let error = EtcdError(code: .unavailable, message: EtcdError.invalidAuthToken.message)
            for call in calls(servedBy: id) { call.finish(error) }
        }
        state.withLock { state in
            if response.hasHeader { state.header = response.header }
            if response.watchID == -1, response.events.isEmpty, !response.canceled {
                return recordProgress(response.header.revision, from: id, &state)
            }
            let delivery = state.groups.take(response, from: id)
            for (watcher, message) in delivery.messages {
                guard let (stream, watchID) = state.clientWatches[watcher], let client = state.streams[stream] else { continue }
                var message = message
                message.watchID = watchID
                if !namespace.isEmpty { namespace.removePrefix(from: &message) }
                let revision = message.events.last?.kv.modRevision ?? message.header.revision
                state.streams[stream]?.revision = max(client.revision, revision)
                Self.send(message, client.call)
            }
            for watcher in delivery.cancelled {
                guard let (stream, watchID) = state.clientWatches.removeValue(forKey: watcher) else { continue }
                state.streams[stream]?.watchers[watchID] = nil
            }
            for upstream in delivery.ended { Self.end(upstream, &state) }
        }
    }
}
