// A listening socket, and the thread that accepts its connections. All ports of the member and of the proxies are of this type.
//
// NIO's server channel is not used for two reasons. It closes the port for good after most errors of `accept`, although Linux also
// reports the network errors of a single connection that way. And it cannot be bound before the event loops of its connections exist.

import CEtcdSystem
import Dispatch
import EtcdBase
import EtcdThreads
import Glibc
package import NIOCore
import NIOPosix
import Synchronization

/// Connections wait in the backlog from `init` until `accept`.
package final class Listener: Sendable {
    /// The pause after a failure of `accept` doubles between these limits, in milliseconds, as in Go's servers.
    private static let pauses: ClosedRange<Int32> = 5...1000

    /// A socket takes no more while it has this much that it has not sent. Without that limit, a client that stops reading keeps
    /// megabytes in the kernel, which cgroups of version 2 charge to the process. What is on its way does not count, so long lines
    /// stay fast.
    private static let unsentBytesMax: Int32 = 64 << 10

    /// The address with the port that the system has chosen, if port 0 was requested.
    package let address: SocketAddress
    private let descriptor: Int32
    /// Two connected sockets. `close` shuts down the second one and `pause` writes to it, which wakes the thread.
    private let wake: (watched: Int32, closed: Int32)
    /// The file of a Unix socket.
    private let file: stat?
    private let isClosed = Mutex(false)
    private let thread = DispatchGroup()

    /// Binds the address and listens. Replaces the file of an earlier Unix socket.
    /// - Parameters:
    ///   - sharesPort: whether other processes may listen on the same port.
    ///   - keepaliveSeconds: how long a connection may be idle before the system probes it, and the time between two probes. Without
    ///     probes, the connections of failed machines would stay open for ever. The default is etcd's.
    package init(_ address: SocketAddress, sharesPort: Bool = false, keepaliveSeconds: Int32 = 30) throws(IOError) {
        let descriptor = socket(address.protocol.rawValue, Self.socketType | Int32(SOCK_NONBLOCK.rawValue), 0)
        try Self.check(descriptor, "socket")
        var pair: [Int32] = [-1, -1]
        do throws(IOError) {
            if let path = address.pathname {
                if let file = Self.status(path), file.st_mode & S_IFMT == S_IFSOCK { unlink(path) }
            } else {
                try Self.setTCPOptions(descriptor, address, sharesPort: sharesPort, keepaliveSeconds: keepaliveSeconds)
            }
            try Self.check(address.withSockAddr { bind(descriptor, $0, socklen_t($1)) }, "bind")
            // The system lowers the backlog to its own limit.
            try Self.check(listen(descriptor, Int32(UInt16.max)), "listen")
            try Self.check(socketpair(AF_UNIX, Self.socketType, 0, &pair), "socketpair")
        } catch {
            _ = Glibc.close(descriptor)
            throw error
        }
        var bound = address
        if address.port == 0 { bound.port = Self.port(of: descriptor) }
        self.address = bound
        self.descriptor = descriptor
        wake = (pair[0], pair[1])
        file = address.pathname.flatMap(Self.status)
    }

    deinit { close() }

    /// Accepts connections until `close` or `pause`.
    /// - Parameters:
    ///   - group: the event loops that take the connections in turn.
    ///   - failed: receives each error of `accept`, after which the listener pauses and goes on.
    ///   - prepare: sets up a connection on its event loop, before it becomes active. An error closes the connection.
    /// - Returns: false if the listener is already closed.
    @discardableResult
    package func accept(
        on group: any EventLoopGroup, limit: ConnectionLimit, failed: @escaping @Sendable (_ reason: String) -> Void,
        prepare: @escaping @Sendable (any Channel) throws -> Void
    ) -> Bool {
        accept(on: group, limit: limit, failed: failed, prepare: prepare, systemCall: { socket_accept($0) })
    }

    /// - Parameter systemCall: accepts one connection. Tests replace it.
    @discardableResult
    func accept(
        on group: any EventLoopGroup, limit: ConnectionLimit, failed: @escaping @Sendable (_ reason: String) -> Void,
        prepare: @escaping @Sendable (any Channel) throws -> Void, systemCall: @escaping @Sendable (Int32) -> Int32
    ) -> Bool {
        let isOpen = isClosed.withLock { isClosed in
            if !isClosed { thread.enter() }
            return !isClosed
        }
        guard isOpen else { return false }
        startThread(named: "etcd-accept", stackBytes: 1 << 20) { [self] in
            defer { thread.leave() }
            var pause = Self.pauses.lowerBound
            while wait(forConnection: true, milliseconds: -1) {
                guard let slot = limit.takeSlot() else { continue }
                let accepted = systemCall(descriptor)
                let number = errno
                if accepted >= 0 {
                    pause = Self.pauses.lowerBound
                    Self.handOver(accepted, slot, to: group, prepare)
                } else if ![EAGAIN, EINTR, ECONNABORTED].contains(number) {
                    failed("accept: \(systemText(number))")
                    _ = wait(forConnection: false, milliseconds: pause)
                    pause = min(2 * pause, Self.pauses.upperBound)
                }
            }
        }
        return true
    }

    /// Ends `accept`, so that new connections wait in the backlog until it is called again. Blocks until the thread has ended.
    package func pause() {
        isClosed.withLock { isClosed in
            var byte: UInt8 = 0
            guard !isClosed, write(wake.closed, &byte, 1) == 1 else { return }
            thread.wait()
            _ = read(wake.watched, &byte, 1)
        }
    }

    /// Closes the port, and removes the file of a Unix socket. Accepted connections stay open. Blocks until the thread has ended.
    package func close() {
        guard !isClosed.withLock({ exchange(&$0, with: true) }) else { return }
        shutdown(wake.closed, Int32(SHUT_WR))
        thread.wait()
        // If the next member has started already, the file is its socket. No other file gets the same number while this one is open.
        if let path = address.pathname, let named = Self.status(path), named.st_dev == file?.st_dev, named.st_ino == file?.st_ino {
            unlink(path)
        }
        for each in [descriptor, wake.watched, wake.closed] { _ = Glibc.close(each) }
    }

    /// - Parameter milliseconds: the longest wait; -1 for no limit.
    /// - Returns: false if the listener is being closed.
    private func wait(forConnection: Bool, milliseconds: Int32) -> Bool {
        var watched = (forConnection ? [wake.watched, descriptor] : [wake.watched]).map {
            pollfd(fd: $0, events: Int16(POLLIN), revents: 0)
        }
        let count = nfds_t(watched.count)
        // After an interruption, the caller finds no connection and waits again.
        _ = poll(&watched, count, milliseconds)
        return watched[0].revents == 0
    }

    private static func handOver(
        _ descriptor: Int32, _ slot: ConnectionSlot, to group: any EventLoopGroup,
        _ prepare: @escaping @Sendable (any Channel) throws -> Void
    ) {
        // The bootstrap sets TCP_NODELAY, and closes the channel after an error.
        _ = ClientBootstrap(group: group).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try slot.keep(for: channel)
                try prepare(channel)
            }
        }.withConnectedSocket(descriptor)
    }

    // MARK: System calls

    private static let socketType = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)

    private static func check(_ result: Int32, _ call: String) throws(IOError) {
        if result < 0 { throw IOError(errnoCode: errno, reason: call) }
    }

    private static func status(_ path: String) -> stat? {
        var file = stat()
        return lstat(path, &file) == 0 ? file : nil
    }

    /// The connections inherit these options.
    private static func setTCPOptions(
        _ descriptor: Int32, _ address: SocketAddress, sharesPort: Bool, keepaliveSeconds: Int32
    ) throws(IOError) {
        func set(_ level: Int32, _ name: Int32, _ value: Int32) -> Int32 {
            var value = value
            return setsockopt(descriptor, level, name, &value, socklen_t(MemoryLayout<Int32>.size))
        }
        // On a system that forbids this option, the port takes only IPv6 connections.
        if address.protocol == .inet6 { _ = set(Int32(IPPROTO_IPV6), IPV6_V6ONLY, 0) }
        // Some sandboxes lack this option.
        _ = set(Int32(IPPROTO_TCP), TCP_NOTSENT_LOWAT, unsentBytesMax)
        if sharesPort { try check(set(SOL_SOCKET, SO_REUSEPORT, 1), "setsockopt") }
        for name in [SO_REUSEADDR, SO_KEEPALIVE] { try check(set(SOL_SOCKET, name, 1), "setsockopt") }
        for name in [TCP_KEEPIDLE, TCP_KEEPINTVL] { try check(set(Int32(IPPROTO_TCP), name, keepaliveSeconds), "setsockopt") }
    }

    private static func port(of descriptor: Int32) -> Int {
        // The buffer is large enough for an address of either version, and both have the port in their second 16 bits.
        var words = [UInt16](repeating: 0, count: 64)
        var size = socklen_t(2 * words.count)
        _ = words.withUnsafeMutableBytes { getsockname(descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), &size) }
        return Int(UInt16(bigEndian: words[1]))
    }
}
