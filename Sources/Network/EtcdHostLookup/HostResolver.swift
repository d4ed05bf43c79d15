// Looks up the hosts of connections.
//
// NIO's own resolver looks up one host after the other for all connections of an event loop. If the name server of one host does
// not respond, each look-up of its name takes up to half a minute, and the other hosts could not be reached meanwhile.

package import NIOCore
import NIOPosix

/// Each host has a thread of its own while it is looked up. Connections to the same host share the result.
package struct HostResolver: Resolver, Sendable {
    private static let lookups = SharedLookups<[SocketAddress]>()

    private let eventLoop: any EventLoop
    private let find: @Sendable (_ host: String) -> [SocketAddress]

    /// - Parameter find: blocks until the addresses of the host are known. Only tests replace it.
    package init(
        _ eventLoop: any EventLoop,
        find: @escaping @Sendable (_ host: String) -> [SocketAddress] = { HostLookup.socketAddresses(of: $0) }
    ) {
        self.eventLoop = eventLoop
        self.find = find
    }

    package func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { addresses(of: host, .inet, port) }
    package func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        addresses(of: host, .inet6, port)
    }
    /// The system cannot cancel a look-up.
    package func cancelQueries() {}

    /// The addresses of both families, with port 0; empty if there are none.
    package func allAddresses(of host: String) -> EventLoopFuture<[SocketAddress]> {
        Self.lookups.result(for: host, on: eventLoop) { [find] in find(host) }
    }

    private func addresses(
        of host: String, _ family: NIOBSDSocket.ProtocolFamily, _ port: Int
    ) -> EventLoopFuture<[SocketAddress]> {
        allAddresses(of: host).flatMapThrowing { found in
            if found.isEmpty { throw HostLookupError(host: host) }
            return found.filter { $0.protocol == family }.map { address in
                var address = address
                address.port = port
                return address
            }
        }
    }
}
