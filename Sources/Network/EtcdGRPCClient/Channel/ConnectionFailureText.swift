// Describes why there is no connection, in the words of Go's library, which etcd's users know.

import EtcdBase
import EtcdGoCompatibility
import NIOCore
import NIOPosix

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#elseif canImport(Darwin)
import Darwin
#endif

/// - Parameter isSecure: whether the connection was to be made with TLS.
func connectionFailureText(_ error: any Error, isSecure: Bool) -> String {
    if let error = error as? NIOConnectionError {
        guard let first = error.connectionErrors.first else { return "lookup \(error.host): no such host" }
        return connectionFailureText(first.error, isSecure: isSecure)
    }
    if case .connectTimeout? = error as? ChannelError { return "i/o timeout" }
    if let error = error as? IOError, error.errnoCode != ECONNRESET { return "connect: " + systemText(error.errnoCode) }
    let description = String(describing: error)
    guard let text = tlsFailureText(description) else { return description }
    return (isSecure ? "authentication handshake failed: " : "error reading server preface: ") + text
}
