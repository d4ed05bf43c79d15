// Limits the connections of a group of ports, so that they cannot take the file descriptors that the process needs for other work.

import Dispatch
import NIOCore
import Synchronization

/// Beyond the limit, new connections wait in the backlog until others end.
package final class ConnectionLimit: Sendable {
    /// How long a listener waits for a slot before it checks again whether it is closed, or whether a connection has become idle.
    private static let waitInterval = DispatchTimeInterval.milliseconds(20)
    /// A connection that has never sent a byte counts as idle after this time, because real clients send at once.
    private static let silenceMax = TimeAmount.milliseconds(100)

    private let freeSlots: DispatchSemaphore
    private let idleAfter: TimeAmount?
    /// The open connections that may be closed for new ones.
    private let connections = Mutex<[ObjectIdentifier: (channel: any Channel, activity: ConnectionActivity)]>([:])

    /// - Parameter idleAfter: while a new connection waits, one that had no traffic for this long is closed. Nil closes none.
    package init(_ count: Int, idleAfter: Duration? = nil) {
        freeSlots = DispatchSemaphore(value: max(1, count))
        self.idleAfter = idleAfter.map { TimeAmount($0) }
    }

    /// Takes a slot for a connection that waits in the backlog. Blocks briefly, and returns nil if no slot has become free.
    func takeSlot() -> ConnectionSlot? {
        if freeSlots.wait(timeout: .now()) == .success { return ConnectionSlot(self) }
        closeIdleConnection()
        return freeSlots.wait(timeout: .now() + Self.waitInterval) == .success ? ConnectionSlot(self) : nil
    }

    fileprivate func returnSlot() { freeSlots.signal() }

    /// Observes the traffic of a connection, if idle connections are closed. Called on the connection's event loop.
    fileprivate func observe(_ channel: any Channel) throws {
        guard let idleAfter else { return }
        let activity = ConnectionActivity(idleFrom: .now() + Self.silenceMax, idleAfter: idleAfter)
        try channel.pipeline.syncOperations.addHandler(activity)
        let key = ObjectIdentifier(activity)
        connections.withLock { $0[key] = (channel, activity) }
        channel.closeFuture.whenComplete { [self] _ in connections.withLock { $0[key] = nil } }
    }

    private func closeIdleConnection() {
        let first = connections.withLock { $0.values.min { $0.activity.idleFrom < $1.activity.idleFrom } }
        guard let first, first.activity.idleFrom <= .now() else { return }
        // Closing begins in front of the other handlers, because TLS would wait for the client's reply.
        first.channel.eventLoop.execute { try? first.channel.pipeline.syncOperations.context(handler: first.activity).close(promise: nil) }
    }
}

/// The permission for one connection. It returns to its limit when the last reference to it ends.
final class ConnectionSlot: Sendable {
    private let limit: ConnectionLimit

    fileprivate init(_ limit: ConnectionLimit) { self.limit = limit }

    deinit { limit.returnSlot() }

    /// Keeps the slot until the channel is closed. Called on the channel's event loop, before other handlers are added.
    func keep(for channel: any Channel) throws {
        channel.closeFuture.whenComplete { _ in withExtendedLifetime(self) {} }
        try limit.observe(channel)
    }
}

/// The first handler of a connection. Records when bytes last passed.
private final class ConnectionActivity: ChannelDuplexHandler, Sendable {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    private let deadline: Atomic<UInt64>
    private let idleAfter: TimeAmount

    init(idleFrom: NIODeadline, idleAfter: TimeAmount) {
        deadline = Atomic(idleFrom.uptimeNanoseconds)
        self.idleAfter = idleAfter
    }

    /// When the connection begins to count as idle, if no more bytes pass.
    var idleFrom: NIODeadline { .uptimeNanoseconds(deadline.load(ordering: .relaxed)) }

    private func record() { deadline.store((NIODeadline.now() + idleAfter).uptimeNanoseconds, ordering: .relaxed) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        record()
        context.fireChannelRead(data)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        record()
        context.write(data, promise: promise)
    }
}
