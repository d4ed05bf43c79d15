// Keeps two clusters of `etcd dev` from choosing the same ports, also while a member is down or has not opened its ports yet.

import EtcdBase
import EtcdCommandLineKit
import EtcdListener
import NIOCore

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// A Unix socket with an abstract name that contains the port. Like the port, the name belongs to the network namespace, and is free
/// again when the process ends. The socket also receives the message with which a member tells systemd that it is ready.
final class PortReservation {
    struct InUse: Error { let port: Int }

    private let descriptor: Int32
    /// The value for `NOTIFY_SOCKET`.
    let name: String

    /// - Throws: ``InUse`` if another `etcd dev` has the port, or a program listens on it.
    init(port: Int) throws {
        name = "@etcd-dev-\(port)"
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue), 0)
        guard descriptor >= 0 else { throw CommandExit(1, "socket: \(systemText(errno))") }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes = [0] + name.utf8.dropFirst()
        // SAFETY: The name has at most 15 bytes, `sun_path` has 108, and `bind` reads only the family and the name.
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let size = socklen_t(MemoryLayout<sa_family_t>.size + bytes.count)
        let failure = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, size) == 0 ? 0 : errno }
        }
        do {
            if failure != 0 { throw IOError(errnoCode: failure, reason: "bind") }
            try Listener(SocketAddress(ipAddress: "127.0.0.1", port: port)).close()
        } catch let error as IOError {
            if error.errnoCode == EADDRINUSE { throw InUse(port: port) }
            throw CommandExit(1, "cannot listen on 127.0.0.1:\(port): \(systemText(error.errnoCode))")
        }
    }

    deinit { close(descriptor) }

    /// Whether the member has said that it is ready since the last call. A slow start sends its status, too. Does not wait.
    func takeReadiness() -> Bool {
        let wanted = Array("READY=1".utf8)
        var message = wanted
        var isReady = false
        // SAFETY: `recv` writes at most as many bytes as the array has, and drops the rest of the message.
        while case let count = recv(descriptor, &message, wanted.count, 0), count >= 0 {
            if message.prefix(count).elementsEqual(wanted) { isReady = true }
        }
        return isReady
    }
}
