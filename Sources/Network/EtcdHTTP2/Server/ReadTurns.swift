// Limits how long reading keeps an event loop busy. If one client has many connections, each with many requests, the event loop
// would otherwise handle all of them before it looks at the next request of another client.

package import EtcdBase
package import NIOCore

/// Decides which connections are read next. Shared by the connections of one event loop, and confined to it.
///
/// NIO asks for each read, and reads once. While enough was read for now, further connections wait until the event loop has looked
/// at its sockets again, and the clients take turns. So a client with few requests is read as soon as they arrive.
package final class ReadTurns {
    /// After this cost, further connections wait. About a hundred small requests, which take half a millisecond.
    private static let costMax = 64 << 10
    /// The same for HTTP/2 while all connections belong to one client. A connection that has to wait costs two more system calls, and
    /// only the handshakes of new clients gain from it. These wait for up to eight milliseconds.
    private static let loneCostMax = 1 << 20
    /// What a request costs, compared with reading a byte.
    static let requestCost = 512
    /// The time in which the event loop reads one byte's worth of requests.
    private static let nanosecondsPerCost: Int64 = 8

    /// Expensive work is this many times as long as the pause after it. During a flood of TLS handshakes, the event loop also has to
    /// prepare many new connections before it looks at its sockets.
    private static let workPerPause: Int64 = 8
    private static let pauseMin = TimeAmount.microseconds(100)

    /// The cost of all reads since the event loop has looked at its sockets, or waiting connections were read.
    var cost = 0
    private var waiting = FairQueue<CallerName, () -> Int>()
    private var isScheduled = false
    /// The number of connections of each client.
    private var connections: [CallerName: Int] = [:]

    package init() {}

    /// Whether the next connection has to wait.
    package var isOver: Bool { hasDoneEnough || !waiting.isEmpty }

    /// Whether `cost` has reached its limit.
    var hasDoneEnough: Bool { cost >= Self.costMax }

    /// Whether the next read of an HTTP/2 connection has to wait.
    var isOverForHTTP2: Bool { connections.count == 1 ? cost >= Self.loneCostMax : isOver }

    /// To be called when the event loop has read all connections with new data. Their cost no longer counts unless others wait.
    package func socketsWereRead() {
        if waiting.isEmpty { cost = 0 }
    }

    /// Counts a connection until it is closed.
    package func add(_ channel: any Channel, of caller: CallerName) {
        connections[caller, default: 0] += 1
        channel.closeFuture.assumeIsolated().whenComplete { [self] _ in
            connections[caller] = connections[caller].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
    }

    /// Queues a connection.
    /// - Parameter read: makes the socket be read once, and returns the cost of the read before it.
    func wait(_ caller: CallerName, _ eventLoop: any EventLoop, _ read: @escaping () -> Int) {
        waiting.append(read, from: caller)
        if isScheduled { return }
        isScheduled = true
        // Runs after the event loop has read all connections with new data.
        eventLoop.assumeIsolated().execute { self.run(eventLoop) }
    }

    /// Queues work for a client that takes longer than reading its bytes.
    /// - Parameter work: does the work, and passes its duration to `charge`.
    package func schedule(for caller: CallerName, on eventLoop: any EventLoop, _ work: @escaping () -> Void) {
        wait(caller, eventLoop) { [self] in
            let before = cost
            defer { cost = before }
            work()
            return cost - before
        }
    }

    /// Counts work that has taken some time.
    package func charge(_ duration: Duration) { cost += Int(max(0, duration.wholeNanoseconds) / Self.nanosecondsPerCost) }

    private func run(_ eventLoop: any EventLoop) {
        cost = 0
        while cost < Self.costMax, let (_, read) = waiting.popFirst() {
            let expected = read()
            waiting.charge(expected)
            cost += expected
        }
        let pause = TimeAmount.nanoseconds(Int64(cost) * Self.nanosecondsPerCost / Self.workPerPause)
        // The reads that were just requested are counted when the event loop makes them.
        cost = 0
        isScheduled = !waiting.isEmpty
        guard isScheduled else { return }
        eventLoop.assumeIsolated().executeAfterSockets(pause: max(Self.pauseMin, pause)) { self.run(eventLoop) }
    }
}
