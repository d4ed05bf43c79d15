// Certificates are renewed while programs run. Each new connection therefore uses the present content of the files.

#if TLS
import EtcdCertificates
import Synchronization

/// The TLS context for the connections to one member. It is created again when the files have changed.
final class RenewedContext: Sendable {
    private struct State {
        var files: [[UInt8]?]
        var context: ClientTLSContext
    }

    private let settings: TransportSecurity
    private let protocols: [String]
    private let state: Mutex<State>

    /// - Throws: an error that says which file or setting is invalid.
    init(_ settings: TransportSecurity, protocols: [String]) throws {
        self.settings = settings
        self.protocols = protocols
        let files = Self.read(settings)
        state = Mutex(State(files: files, context: try settings.context(protocols: protocols)))
    }

    /// The contents are compared, and not the times: if the path is a symbolic link, as in Kubernetes, its own time never changes.
    private static func read(_ settings: TransportSecurity) -> [[UInt8]?] {
        [settings.certificateFile, settings.keyFile, settings.trustedAuthorityFile].map { path in
            path.flatMap { try? CertificateInput.read($0) }
        }
    }

    /// The context for a new connection. While the files don't fit each other, because only some of them are renewed, this is the
    /// previous one.
    var current: ClientTLSContext {
        let files = Self.read(settings)
        return state.withLock { state in
            if files != state.files, let context = try? settings.context(protocols: protocols) {
                state = State(files: files, context: context)
            }
            return state.context
        }
    }
}
#endif
