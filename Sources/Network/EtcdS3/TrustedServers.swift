// The TLS settings for S3 and STS.

import EtcdBackup
import EtcdBase
import EtcdCertificates
import EtcdThreads
import NIOSSL
import Synchronization

enum TrustedServers {
    /// A bundle has a hundred certificates, too many to read for each request. But a member runs for longer than a bundle lasts.
    private static let lifetime: Duration = .seconds(300)
    private static let contexts: Mutex<[String?: (context: ClientTLSContext, until: Instant)]> = Mutex([:])

    /// - Parameter authorities: nil for those of the system.
    static func context(_ authorities: String?) throws(BucketError) -> ClientTLSContext {
        if let known = contexts.withLock({ $0[authorities] }), HostClock.now() < known.until { return known.context }
        var configuration: TLSConfiguration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        do {
            let context: ClientTLSContext = try ClientTLSContext(
                configuration, identity: nil, trustedFile: authorities, skipsVerification: false)
            contexts.withLock { $0[authorities] = (context, HostClock.now() + lifetime) }
            return context
        } catch {
            throw BucketError("cannot use the authorities of \(authorities == nil ? "the system" : "AWS_CA_BUNDLE"): \(error)")
        }
    }
}
