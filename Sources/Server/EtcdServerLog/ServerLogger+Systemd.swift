// Tells systemd that the program is ready, or what it waits for. A service with `Type=notify` counts as started only when it is ready,
// and systemd ends it if it is silent for too long before that.

import EtcdBase
import Glibc

extension ServerLogger {
    /// The size of `sun_path` on Linux, which limits the path of a socket.
    private static let unixPathBytes = 108
    /// systemd ignores a message of more than 4096 bytes, and a scalar has up to four.
    private static let statusScalarsMax: Int = 1000
    /// How long systemd waits for the next message. It is long, because a member is silent while it reads a large database.
    private static let extensionSeconds: Int = 600

    /// The path of systemd's socket; empty if systemd expects no messages.
    package static var initDaemonSocket: String { getenv("NOTIFY_SOCKET").map { String(cString: $0) } ?? "" }

    /// Shows the reason in `systemctl status`, and extends the timeout of the start. Never blocks; the caller repeats it anyway.
    /// - Parameter reason: nil removes the last one.
    package static func tellInitDaemon(waitingFor reason: String?, socket: String = initDaemonSocket) {
        // Each line of a message is an instruction, and a reason can contain the words of other members.
        let status: String = (reason ?? "").unicodeScalars.prefix(statusScalarsMax).map { $0 < " " ? " " : String($0) }.joined()
        let timeout: String = reason == nil ? "" : "\nEXTEND_TIMEOUT_USEC=\(extensionSeconds * 1_000_000)"
        _ = send("STATUS=\(status)\(timeout)", to: socket, flags: Int32(MSG_DONTWAIT))
    }

    /// Tells systemd that the program is ready, and logs the result. Does nothing else if systemd has not started the program.
    /// - Parameter socket: the path of systemd's socket; nil for the one in the variable `NOTIFY_SOCKET`.
    package func notifyInitDaemon(socket: String? = nil) {
        info("notifying init daemon")
        let path = socket ?? Self.initDaemonSocket
        if !path.isEmpty, let reason = Self.send("READY=1", to: path, flags: 0) {
            return error("failed to notify systemd for readiness", [.error(reason)])
        }
        info("successfully notified init daemon")
    }

    /// Returns the reason of a failure, or nil if the message was sent.
    private static func send(_ text: String, to path: String, flags: Int32) -> String? {
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return systemText(errno) }
        defer { _ = Glibc.close(descriptor) }
        // A `sockaddr_un`: the family, then the path.
        var family = sa_family_t(AF_UNIX)
        var address = withUnsafeBytes(of: &family) { [UInt8]($0) }
        let path = Array(path.utf8)
        guard path.count < unixPathBytes else { return "the socket's path is too long" }
        // An abstract socket begins with a zero byte.
        address += path.first == UInt8(ascii: "@") ? [0] + path.dropFirst() : path
        let message = Array(text.utf8)
        let sent = address.withUnsafeBytes { bytes -> Int in
            guard let pointer = bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self) else { return -1 }
            return sendto(descriptor, message, message.count, flags, pointer, socklen_t(bytes.count))
        }
        return sent < 0 ? systemText(errno) : nil
    }
}
