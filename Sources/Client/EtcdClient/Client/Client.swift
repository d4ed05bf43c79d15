// The client: its endpoints, and one channel for each of them. `Client+Balancing` chooses one, `Client+Calls` makes the
// calls, `Client+Credentials` gets tokens.
// Invariants: a channel is created on first use and then kept. If its endpoint is removed, it closes when its last unary
// call has ended.

import CoreMetrics
import EtcdGRPCClient
import EtcdMessages
package import NIOCore
import SwiftProtobuf
import Synchronization

/// A client of an etcd cluster. Any number of tasks can share one client.
///
/// The client distributes calls over the members. If a member fails, it repeats a call at another one, if that is safe.
/// Most methods throw ``ClientError``: with the member's own code and message, with `deadlineExceeded` after
/// ``ClientConfiguration/requestTimeout``, or with `cancelled` if the task was cancelled or the client is closed.
public final class Client: Sendable {
    /// The settings that the client was created with.
    public let configuration: ClientConfiguration
    /// Metrics of calls; nil if the program records none.
    let metrics: ClientMetrics?
    /// The interceptors of the configuration, and the one for metrics.
    let interceptors: [any ClientInterceptor]
    let state: Mutex<State>
    /// The event loop for all connections; nil for any event loops.
    private let eventLoop: (any EventLoop)?

    struct State {
        var balancer: Balancer
        var channels: [ChannelKey: EndpointChannel] = [:]
        /// Opens when the state of a channel or the list of endpoints changes; nil while no call waits for that.
        var change: Latch?
        var token: String?
        var tokenExchange: TokenExchange?
        var syncTask: Task<Void, Never>?
        var isClosed = false
    }

    /// Identifies a connection. Without TLS settings, `host:port` and `http://host:port` are the same connection.
    struct ChannelKey: Hashable {
        let address: Endpoint.Address
        let isSecure: Bool
    }

    /// Creates a client. It connects when the first call is made.
    /// - Throws: ``ClientError`` with `invalidArgument` if there is no endpoint.
    public convenience init(_ configuration: ClientConfiguration) throws(ClientError) {
        try self.init(configuration, eventLoop: nil)
    }

    /// - Parameter eventLoop: handles all connections. Calls from this event loop then need no other thread. Nil for any event loops.
    package init(_ configuration: ClientConfiguration, eventLoop: (any EventLoop)?) throws(ClientError) {
        guard !configuration.endpoints.isEmpty else {
            throw ClientError(code: .invalidArgument, message: "etcdclient: no available endpoints")
        }
        for endpoint in configuration.endpoints { try Endpoint(endpoint).checkScheme() }
        self.configuration = configuration
        self.eventLoop = eventLoop
        metrics = ClientMetrics(MetricsSystem.factory)
        interceptors = metrics.map { [$0] + configuration.interceptors } ?? configuration.interceptors
        state = Mutex(
            State(
                balancer: Balancer(
                    endpoints: configuration.endpoints.map(Endpoint.init),
                    policy: configuration.balancing
                )
            )
        )
        if case .token(let token) = configuration.credentials { state.withLock { $0.token = token } }
        if let interval = configuration.autoSyncInterval {
            let task = Task { [weak self] in
                while !Task.isCancelled {
                    try? await Task.sleep(for: interval)
                    guard let self, !Task.isCancelled else { return }
                    try? await self.sync()
                }
            }
            state.withLock { $0.syncTask = task }
        }
    }

    deinit { close() }

    /// Closes all connections. Calls under way fail, and later calls throw ``ClientError`` with `cancelled`.
    public func close() {
        let (channels, syncTask) = state.withLock { state in
            state.isClosed = true
            defer { state.channels = [:] }
            return (Array(state.channels.values), state.syncTask)
        }
        syncTask?.cancel()
        for channel in channels { channel.close() }
    }

    /// The addresses of the members that the client uses, in the form of ``ClientConfiguration/endpoints``.
    ///
    /// They can be replaced at any time; an empty list is ignored. At members that are no longer in the list, calls under
    /// way are completed, while watches and lease renewals continue at other members.
    public var endpoints: [String] {
        get { state.withLock { $0.balancer.endpoints.map(\.text) } }
        set {
            let list = newValue.map(Endpoint.init)
            guard !list.isEmpty else { return }
            let kept = Set(list.map(key))
            let removed = state.withLock { state in
                state.balancer.replace(list)
                let removed = state.channels.filter { !kept.contains($0.key) }
                for key in removed.keys { state.channels[key] = nil }
                return Array(removed.values)
            }
            for channel in removed { channel.retire() }
            wakeWaitingCalls()
        }
    }

    /// Replaces ``endpoints`` by the client URLs that the cluster's members advertise. Learners are left out, because they
    /// refuse most requests.
    /// - Throws: ``ClientError`` if the list of members cannot be read.
    public func sync() async throws(ClientError) {
        let members = try await call(.memberList, Etcdserverpb_MemberListRequest.with { $0.linearizable = true })
            .members
        let found = members.filter { !$0.isLearner }.flatMap(\.clientUrls)
        if !found.isEmpty { endpoints = found }
    }

    // MARK: Channels

    func key(_ endpoint: Endpoint) -> ChannelKey {
        ChannelKey(address: endpoint.address, isSecure: endpoint.isSecure ?? (configuration.security != nil))
    }

    func channel(to endpoint: Endpoint) throws(ClientError) -> EndpointChannel {
        try endpoint.checkScheme()
        let key = key(endpoint)
        let (known, isClosed) = state.withLock { ($0.channels[key], $0.isClosed) }
        if isClosed { throw ClientError(code: .cancelled, message: "the client is closed") }
        if let known { return known }
        // An endpoint with the scheme http gets no TLS, even if certificates are configured.
        let security = key.isSecure ? configuration.security ?? TransportSecurity() : nil
        let created = try EndpointChannel(
            endpoint: endpoint,
            settings: EndpointSettings(
                security: security,
                keepaliveTime: configuration.keepaliveTime,
                keepaliveTimeout: configuration.keepaliveTimeout,
                requestBytesMax: configuration.requestBytesMax,
                responseBytesMax: configuration.responseBytesMax,
                eventLoop: eventLoop,
                proxy: try configuration.proxyRules?.proxy(for: endpoint),
                onConnectivity: { [weak self] in self?.wakeWaitingCalls() }
            )
        )
        let current = state.withLock { state -> EndpointChannel? in
            if state.isClosed { return nil }
            if let other = state.channels[key] { return other }
            state.channels[key] = created
            return created
        }
        if current !== created { created.close() }
        guard let current else { throw ClientError(code: .cancelled, message: "the client is closed") }
        return current
    }
}
