// Detects that the other side of a connection no longer responds, by the kernel's TCP keepalive probes.

import Glibc
package import NIOCore

package struct KeepAlive: Sendable {
    /// The kernel sends a probe after this long without traffic.
    package var time: TimeAmount
    /// How long the response to a probe, or the acknowledgement of sent data, may take. If it is nil, the system decides, and a server
    /// that only pauses keeps its connection.
    package var timeout: TimeAmount?

    package init(time: TimeAmount, timeout: TimeAmount? = nil) {
        self.time = time
        self.timeout = timeout
    }

    /// The socket options for both durations. The kernel expects whole seconds in the first two options and milliseconds in the
    /// last.
    var options: [(NIOBSDSocket.Option, SocketOptionValue)] {
        let seconds = max(1, time.nanoseconds / 1_000_000_000)
        let limit = timeout.map { timeout in
            (NIOBSDSocket.Option(rawValue: TCP_USER_TIMEOUT), SocketOptionValue(clamping: max(1, timeout.nanoseconds / 1_000_000)))
        }
        return [
            (NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE), SocketOptionValue(clamping: seconds)),
            (NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL), SocketOptionValue(clamping: seconds)),
        ] + [limit].compactMap(\.self)
    }
}

extension Channel {
    /// Has the kernel close the connection if sent data stay unacknowledged for so long. Sockets other than TCP's lack this option.
    package func limitUnacknowledgedTime(_ timeout: TimeAmount) {
        let milliseconds = SocketOptionValue(clamping: timeout.nanoseconds / 1_000_000)
        try? syncOptions?.setOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_USER_TIMEOUT)), value: milliseconds)
    }
}
