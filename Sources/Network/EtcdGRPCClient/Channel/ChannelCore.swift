// The part of a channel that runs on its event loop: it connects, keeps calls until there is a connection, and ends them at
// their deadline.
//
// All new calls use one connection. After the server has announced the end of a connection (GOAWAY), its calls continue, and
// the next call opens a new connection. The same happens if watches and waits for locks use up the streams that the server allows.
// After a failed attempt to connect, calls fail at once until the next attempt is due, so that the caller can try another server.

import EtcdBase
import EtcdHostLookup
import NIOCore
import NIOPosix

/// The operations that callers request from a channel.
enum ChannelOperation: Sendable {
    case start(Int, CallRequest, any ResponseReceiver)
    case send(Int, [UInt8])
    case finishSending(Int)
    /// The reader of a stream has taken messages. The values are the call's number and the size of these messages in bytes.
    case take(Int, Int)
    case cancel(Int)
    case connect
    case close
}

final class ChannelCore {
    /// How long a server may take to send its settings.
    private static let handshakeTimeout = TimeAmount.seconds(20)

    private enum Phase {
        case idle
        case connecting(since: NIODeadline)
        /// The last attempt to connect has failed.
        case backoff(until: NIODeadline, reason: String)
        case closed
    }

    private let eventLoop: any EventLoop
    private var settings: ChannelSettings
    private var phase = Phase.idle { didSet { reportConnectivity() } }
    /// How many attempts to connect have failed since the last connection, and the reason of the last one.
    private var failures: (count: Int, reason: String)?
    /// Whether a connection is wanted although no call may wait for it.
    private var wantsConnection = false
    /// The connection that takes new calls.
    private var connection: HTTP2ClientHandler? { didSet { reportConnectivity() } }
    /// The connection whose server has not sent its settings yet.
    private var candidate: HTTP2ClientHandler?
    private var calls: [Int: Call] = [:]
    /// The numbers of calls that wait for a connection. Some of them may have ended. The calls themselves are not stored here:
    /// while a server cannot be reached, those that have ended would fill the memory.
    private var waiting = CircularBuffer<Int>()
    private var deadlines: DeadlineHeap<Call> = DeadlineHeap()
    private var timer: (due: NIODeadline, task: Scheduled<Void>)?

    init(_ settings: ChannelSettings, on eventLoop: any EventLoop) {
        self.settings = settings
        self.eventLoop = eventLoop
    }

    // MARK: Operations

    func perform(_ operations: [ChannelOperation]) {
        for operation in operations {
            switch operation {
            case .start(let number, let request, let receiver):
                start(Call(number: number, request: request, receiver: receiver))
            case .send(let number, let message):
                change(number) { $0.send(message, on: $1, ends: false) }
            case .finishSending(let number):
                change(number) { $0.finishSending($1) }
            case .take(let number, let bytes):
                change(number) { $0.take(bytes, of: $1) }
            case .cancel(let number):
                if let call = calls[number] { abandon(call, .cancelled) }
            case .connect:
                wantsConnection = connection == nil
                connectIfNeeded()
            case .close: close()
            }
        }
        continueCalls()
    }

    /// Starts waiting calls as far as the server allows, sends all data that is ready, and sets the timer.
    private func continueCalls() {
        if let connection {
            startWaitingCalls(on: connection)
            connection.deliver()
            connection.flush()
        }
        setTimer()
    }

    /// Runs `body` if the call has a stream. Does nothing otherwise.
    private func change(_ number: Int, _ body: (ClientSession, Call) -> Void) {
        guard let call = calls[number], let connection = call.connection else { return }
        body(connection.session, call)
        if connection !== self.connection {
            connection.deliver()
            connection.flush()
        }
    }

    private func start(_ call: Call) {
        if case .closed = phase { return call.receiver?.callEnded(.unprocessed("the connection is closing")) ?? () }
        calls[call.number] = call
        if let connection, waiting.isEmpty, connection.session.canStart { return begin(call, on: connection) }
        if case .backoff(let until, let reason) = phase, until > .now() { return end(call, .unprocessed(reason)) }
        // The server has not responded for longer than this call would wait. The caller can try another one at once.
        if case .connecting(let since) = phase, let limit = call.request.connectionDeadline, limit - .now() <= .now() - since {
            return end(call, .unprocessed("i/o timeout"))
        }
        call.deadline = [call.request.deadline, call.request.connectionDeadline].compactMap(\.self).min()
        if call.deadline != nil { deadlines.insert(call) }
        waiting.append(call.number)
        connectIfNeeded()
    }

    private func begin(_ call: Call, on connection: HTTP2ClientHandler) {
        if call.deadline != call.request.deadline || call.deadlineIndex == nil {
            deadlines.remove(call)
            call.deadline = call.request.deadline
            if call.deadline != nil { deadlines.insert(call) }
        }
        call.connection = connection
        if settings.silenceMax != nil, connection.silentSince == nil, !call.isLong { connection.silentSince = .now() }
        connection.session.start(call, timeout: call.deadline.map { $0 - .now() })
        if call.isStreaming { call.receiver?.callStarted() }
    }

    private func end(_ call: Call, _ failure: CallFailure?) {
        guard !call.isOver else { return }
        call.isOver = true
        call.connection = nil
        calls[call.number] = nil
        deadlines.remove(call)
        call.receiver?.callEnded(failure)
    }

    /// Ends a call from the client's side.
    private func abandon(_ call: Call, _ failure: CallFailure) {
        let connection = call.connection
        connection?.session.cancel(call)
        if let connection, connection === self.connection, let since = connection.silentSince, let limit = settings.silenceMax,
            .now() - since >= limit
        {
            connection.session.retire()
            self.connection = nil
            connectIfNeeded()
        }
        end(call, failure)
        connection?.flush()
        connection?.closeIfDone()
    }

    private func close() {
        phase = .closed
        let failure = CallFailure(.unavailable, "the connection is closing", .interrupted)
        let open = calls.values.sorted { $0.number < $1.number }
        let connections = open.map(\.connection) + [connection, candidate]
        for connection in connections.compactMap(\.self) where connection.endReason == nil {
            connection.session.writeGoAway(.noError)
            connection.end("the connection is closing", failure)
        }
        for call in open { end(call, .unprocessed("the connection is closing")) }
        waiting.removeAll()
        timer?.task.cancel()
        timer = nil
    }

    // MARK: Deadlines

    private func setTimer() {
        guard let due = deadlines.first?.deadline else { return }
        if let timer {
            if timer.due <= due { return }
            timer.task.cancel()
        }
        let task = eventLoop.assumeIsolated().scheduleTask(deadline: due) {
            self.timer = nil
            self.endLateCalls()
        }
        timer = (due, task)
    }

    private func endLateCalls() {
        let now = NIODeadline.now()
        while let call = deadlines.first, let deadline = call.deadline, deadline <= now {
            let isTooLate = call.request.deadline.map { $0 <= now } ?? false
            abandon(call, isTooLate ? .deadlineExceeded : .unprocessed("i/o timeout"))
        }
        continueCalls()
    }

    // MARK: Events of connections

    func take(_ event: ClientSession.Event) {
        switch event {
        case .received(let call, let message):
            guard !call.isOver else { return }
            guard call.isStreaming || !call.hasResponse else {
                call.connection?.session.cancel(call)
                return end(call, .secondResponse)
            }
            call.hasResponse = true
            call.receiver?.callReceived(message)
        case .drained(let call): if !call.isOver { call.receiver?.callDrained() }
        case .ended(let call, let failure): end(call, failure?.considering(deadline: call.deadline, now: .now()))
        }
    }

    func connectionIsReady(_ connection: HTTP2ClientHandler) {
        candidate = nil
        failures = nil
        wantsConnection = false
        self.connection = connection
        phase = .idle
    }

    /// Begins the calls that wait, as far as the server allows.
    func startWaitingCalls(on connection: HTTP2ClientHandler) {
        guard connection === self.connection else { return }
        let session = connection.session
        while session.canStart, let number = waiting.popFirst() {
            if let call = calls[number] { begin(call, on: connection) }
        }
        // Watches can last for months, and so can waits for locks. The calls that need their streams get another connection.
        if !waiting.isEmpty, session.isFullOfLongCalls { session.retire() }
        if session.isClosing { self.connection = nil }
        connectIfNeeded()
        setTimer()
    }

    func connectionEnded(_ connection: HTTP2ClientHandler) {
        // gRPC's rule for a server that allows fewer probes. Otherwise it would end each further connection, too.
        if connection.session.hasPingedTooOften, let time = settings.keepaliveTime, time < .hours(1) {
            settings.keepaliveTime = time * 2
        }
        if connection === self.connection {
            self.connection = nil
            connectIfNeeded()
        } else if connection === candidate {
            connectingFailed(connection.endReason ?? "")
        }
    }

    // MARK: Connecting

    private func reportConnectivity() {
        guard let report = settings.onConnectivity else { return }
        if case .closed = phase { return report(.failing(reason: "the connection is closing")) }
        if connection != nil { return report(.ready) }
        if let failures { return report(.failing(reason: failures.reason)) }
        if case .connecting = phase { return report(.connecting(since: .now)) }
        report(.idle)
    }

    private func connectIfNeeded() {
        guard connection == nil else { return }
        switch phase {
        case .connecting, .closed: break
        case .backoff(let until, _) where until > .now(): break
        case .idle, .backoff: if wantsConnection || waiting.contains(where: { calls[$0] != nil }) { connect() }
        }
    }

    private func connect() {
        phase = .connecting(since: .now())
        let settings = settings
        let bootstrap = ClientBootstrap(group: eventLoop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            // The system then closes the connection to a server that has vanished, as with Go's client. This takes about two hours.
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .connectTimeout(Self.handshakeTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let proxy = settings.proxy {
                        try channel.pipeline.syncOperations.addHandler(proxy.tunnel(userAgent: settings.userAgent))
                    }
                    try settings.secure?(channel)
                    try channel.pipeline.syncOperations.addHandler(HTTP2ClientHandler(settings))
                }
            }
        let channel =
            switch settings.proxy.map({ .host($0.host, port: $0.port) }) ?? settings.target {
            case .host(let host, let port):
                // An IP address needs no lookup. If a name has several addresses, the first one that accepts the connection is
                // used.
                if let address = try? SocketAddress(ipAddress: host, port: port) {
                    bootstrap.connect(to: address)
                } else {
                    bootstrap.resolver(settings.resolver(eventLoop)).connect(host: host, port: port)
                }
            case .socket(let path): bootstrap.connect(unixDomainSocketPath: path)
            }
        channel.assumeIsolated().whenComplete { result in
            switch result {
            case .success(let channel): self.connected(channel)
            case .failure(let error):
                let reason = connectionFailureText(error, isSecure: settings.secure != nil)
                self.connectingFailed(settings.proxy?.failureText(reason) ?? reason)
            }
        }
    }

    private func connected(_ channel: any Channel) {
        guard let connection = try? channel.pipeline.syncOperations.handler(type: HTTP2ClientHandler.self) else {
            channel.close(promise: nil)
            return connectingFailed("EOF")
        }
        if let reason = connection.endReason { return connectingFailed(reason) }
        guard case .connecting = phase else { return connection.end("the connection is closing") }
        candidate = connection
        connection.owner = self
        connection.announceIfReady()
        eventLoop.assumeIsolated().scheduleTask(in: Self.handshakeTimeout) {
            if self.candidate === connection { connection.end("i/o timeout") }
        }
    }

    private func connectingFailed(_ reason: String) {
        candidate = nil
        guard case .connecting = phase else { return }
        var pause = Double(settings.backoff.nanoseconds)
        let earlier = failures?.count ?? 0
        for _ in 0..<earlier where pause < Double(settings.backoffMax.nanoseconds) { pause *= 1.6 }
        pause = min(pause, Double(settings.backoffMax.nanoseconds)) * Double.random(in: 0.8...1.2)
        failures = (min(earlier + 1, 20), reason)
        let due = NIODeadline.now() + .nanoseconds(Int64(pause))
        phase = .backoff(until: due, reason: reason)
        if settings.onConnectivity != nil {
            // The observer sends no calls to a failing channel while it has others, so the channel has to try again by itself.
            wantsConnection = true
            eventLoop.assumeIsolated().scheduleTask(deadline: due) { self.connectIfNeeded() }
        }
        while let number = waiting.popFirst() {
            if let call = calls[number] { end(call, .unprocessed(reason)) }
        }
    }
}
