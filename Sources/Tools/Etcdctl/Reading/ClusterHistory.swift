// Reads past states and past events of a running cluster.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Synchronization

struct ClusterHistory: KeyReader {
    let client: Client
    /// A client that refuses responses of more than `wholeResponseBytesMax`.
    private let limitedClient: Client
    /// The limit for each request, and for the silence of a watch.
    let timeout: Duration
    let header: Etcdserverpb_ResponseHeader
    /// The keys that the command is about. The user may have no permission for others.
    let selection: KeySelection
    /// A read of one key that the user may read.
    private let probe: Etcdserverpb_RangeRequest
    /// The member that gets all reads; nil for any.
    private let endpoint: String?

    /// Go etcd needs a minute to cut the events of 100,000 deletions into fragments. So fragments are asked for only after a response
    /// was larger than this.
    private static let wholeResponseBytesMax = 16 << 20
    /// Leaves Go etcd the time for a fragment.
    private static let timeoutDefault = Duration.seconds(120)

    init(_ call: Invocation, _ selection: KeySelection) async throws {
        try await self.init(try await Self.client(for: call), call, selection, probing: selection.intervals[0].start)
    }

    /// - Parameter key: any that the user may read.
    init(_ client: Client, _ call: Invocation, _ selection: KeySelection, probing key: Bytes) async throws {
        self.client = client
        var limited = client.configuration
        limited.responseBytesMax = min(limited.responseBytesMax, Self.wholeResponseBytesMax)
        limitedClient = try Client(limited)
        timeout = Settings.isSet("command-timeout", call) ? Settings.duration("command-timeout", call) : Self.timeoutDefault
        let isSerializable = call.string("consistency") == "s"
        let probe = Etcdserverpb_RangeRequest.with { ($0.key, $0.countOnly, $0.serializable) = (key.data, true, isSerializable) }
        // These requests have the usual time limit, so that the command fails soon if no member can be reached.
        if isSerializable, client.configuration.endpoints.count > 1 {
            (endpoint, header) = try await Self.newestMember(probe, client)
        } else {
            (endpoint, header) = (nil, try await client.call(.range, probe).header)
        }
        self.probe = probe
        self.selection = selection
    }

    static func client(for call: Invocation) async throws -> Client {
        // Refusals are expected, because they are the only way to learn a member's limits. So they are not logged.
        try await connect(call, logger: Settings.isOn("debug", call) ? "etcd-client" : nil).client
    }

    /// Serializable reads stay with one member, because the others may never reach its revision.
    private static func newestMember(_ probe: Etcdserverpb_RangeRequest, _ client: Client) async throws
        -> (String?, Etcdserverpb_ResponseHeader)
    {
        let endpoints = client.configuration.endpoints
        let results = await inParallel(endpoints) { endpoint -> Result<Etcdserverpb_ResponseHeader, ClientError> in
            do throws(ClientError) {
                return .success(try await client.call(.range, probe, at: endpoint).header)
            } catch {
                return .failure(error)
            }
        }
        let revisions: [Int64] = results.map { (try? $0.get().revision) ?? -1 }
        let best = revisions.indices.max { revisions[$0] < revisions[$1] } ?? 0
        return (endpoints[best], try results[best].get())
    }

    // MARK: States

    func currentRevision() async throws -> Int64 { try await range(probe, with: client).header.revision }

    func isCompacted(_ revision: Int64) async throws -> Bool {
        var request = probe
        request.revision = revision
        do {
            _ = try await range(request, with: client)
            return false
        } catch let error as ClientError where error.matches(.compacted) {
            return true
        }
    }

    private func range(_ request: Etcdserverpb_RangeRequest, with client: Client) async throws -> Etcdserverpb_RangeResponse {
        var request = request
        request.serializable = probe.serializable
        guard let endpoint else { return try await client.call(.range, request, timeout: timeout) }
        return try await client.call(.range, request, at: endpoint, timeout: timeout)
    }

    func page(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse? {
        do {
            return try await range(request, with: limitedClient)
        } catch let error as ClientError where error.needsSmallerRequest {
            return nil
        }
    }

    func read(_ requests: ArraySlice<Etcdserverpb_RangeRequest>) async throws -> [Etcdserverpb_RangeResponse] {
        guard let first = requests.first else { return [] }
        if requests.count == 1 { return [try await range(first, with: client)] }
        do {
            let operations = requests.map { request in Etcdserverpb_RequestOp.with { $0.requestRange = request } }
            let responses = try await limitedClient.call(.txn, .with { $0.success = operations }, timeout: timeout).responses
            guard responses.count == requests.count else {
                throw CommandExit(ExitCode.error, "the member has sent \(responses.count) responses to \(requests.count) reads")
            }
            return responses.map(\.responseRange)
        } catch let error as ClientError where error.needsSmallerRequest {
            let half = requests.count / 2
            return try await read(requests.prefix(half)) + read(requests.dropFirst(half))
        }
    }

    // MARK: Events

    /// Like a linearizable read, a watch is refused by a learner, and waits for a leader.
    func canWatch() async -> Bool {
        guard probe.serializable else { return true }
        var request = probe
        request.serializable = false
        return (try? await client.call(.range, request, timeout: MemberQueries.statusTimeout)) != nil
    }

    /// Passes the events of the revisions from `first` to `last` to `add`, as far as they are not compacted, one interval after
    /// the other.
    /// - Parameter needsPuts: if false, `add` may get only deletions.
    /// - Returns: the result, and the revision at which it begins. That is above `first` after a compaction.
    func reduce<Value: Sendable>(
        from first: Int64, through last: Int64, needsPuts: Bool, into empty: Value,
        _ add: @escaping @Sendable (inout Value, Mvccpb_Event) -> Void
    ) async throws -> (value: Value, start: Int64) {
        var result = (value: empty, start: first)
        for interval in selection.intervals {
            result = try await reduce(interval, from: result.start, through: last, needsPuts: needsPuts, into: result.value) {
                if case let key = Bytes($1.kv.key), interval.contains(key), selection.contains(key) { add(&$0, $1) }
            }
        }
        return result
    }

    /// - Parameter add: may also get events outside of the interval.
    private func reduce<Value: Sendable>(
        _ interval: KeyInterval, from first: Int64, through last: Int64, needsPuts: Bool, into empty: Value,
        _ add: @escaping @Sendable (inout Value, Mvccpb_Event) -> Void
    ) async throws -> (value: Value, start: Int64) {
        // A watch does not say when it has sent the past. Progress reports do, but those of old releases can overtake the events. Each
        // revision has an event, so a watch of all keys needs no reports.
        let version = try? await client.call(.status, .init(), timeout: timeout).version
        var watchesAll = !Self.reportsProgressInOrder(version ?? "")
        var (start, needsFragments) = (first, false)
        while start <= last {
            // The event of a compaction's own revision may be gone.
            let needsReports = !watchesAll || start == last
            var request = Etcdserverpb_WatchCreateRequest()
            let watched = needsReports ? interval : .all
            (request.key, request.rangeEnd) = (Data(watched.start.array), watched.range.end.data)
            (request.startRevision, request.fragment) = (start, needsFragments)
            if needsReports, !needsPuts { request.filters = [.noput] }
            // Go etcd sends a thousand revisions at once. With their values they often exceed the limit, and would always be slow.
            let watcher = needsFragments || needsPuts ? client : limitedClient
            do {
                return (try await watch(request, with: watcher, through: last, needsReports: needsReports, into: empty, add), start)
            } catch let error as ClientError {
                if let revision = error.compactRevision, revision > start {
                    start = revision
                } else if !needsFragments, error.needsSmallerRequest {
                    needsFragments = true
                } else if !needsReports, error.matches(.permissionDenied) {
                    watchesAll = false
                } else {
                    throw error
                }
            }
        }
        return (empty, start)
    }

    static func reportsProgressInOrder(_ version: String) -> Bool {
        !version.split(separator: ".").map { Int($0) ?? 0 }.lexicographicallyPrecedes([3, 5, 13])
    }

    /// Ends the watch when all events have arrived.
    private struct Completion: Error {}

    private final class Collection<Value: Sendable>: Sendable {
        struct State {
            var value: Value
            /// The number of progress reports since the last event.
            var reports = 0
            var responses = 0
            var isComplete = false
        }

        let state: Mutex<State>

        init(_ value: Value) { state = Mutex(State(value: value)) }
    }

    private func watch<Value: Sendable>(
        _ request: Etcdserverpb_WatchCreateRequest, with client: Client, through last: Int64, needsReports: Bool, into empty: Value,
        _ add: @escaping @Sendable (inout Value, Mvccpb_Event) -> Void
    ) async throws -> Value {
        let collection = Collection(empty)
        let progress = AsyncStream(unfolding: { () async -> Etcdserverpb_WatchRequest? in
            try? await Task.sleep(for: HistoryCommand.progressInterval)
            return Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }
        })
        @Sendable func receive(_ response: Etcdserverpb_WatchResponse) throws {
            guard !response.canceled else { return }
            try collection.state.withLock { state in
                state.responses += 1
                for event in response.events where event.kv.modRevision <= last {
                    add(&state.value, event)
                }
                if let reached = response.events.last?.kv.modRevision {
                    state.reports = 0
                    state.isComplete = reached > last || reached == last && !response.fragment
                } else if needsReports, response.header.revision >= last {
                    state.reports += 1
                    state.isComplete = state.reports >= KeyHistory.reportsMin
                }
                if state.isComplete { throw Completion() }
            }
        }
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await client.watch(request, requests: needsReports ? progress : nil, receive: receive) }
                group.addTask {
                    var seen: Int
                    repeat {
                        seen = collection.state.withLock { $0.responses }
                        try await Task.sleep(for: timeout)
                    } while collection.state.withLock({ $0.responses }) > seen
                    throw CommandExit(ExitCode.error, "no member has sent the history for \(goText(timeout))")
                }
                defer { group.cancelAll() }
                try await group.next()
            }
        } catch {
            // A watch always ends with an error.
            if !collection.state.withLock({ $0.isComplete }) { throw error }
        }
        return collection.state.withLock { $0.value }
    }
}

extension ClientError {
    func matches(_ known: EtcdError) -> Bool { message.hasSuffix(known.message) }

    /// Whether a member or the client has refused a message because of its size. Members don't tell their limits.
    var needsSmallerRequest: Bool {
        matches(.tooManyOps) || matches(.requestTooLarge) || code == .resourceExhausted && message.contains("larger than max")
    }
}
