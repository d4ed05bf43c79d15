// Identifies the owner of a client's verified certificate, and decides whether the client may connect.

import EtcdBase
import EtcdCertificates
import EtcdGoCompatibility
import FoundationEssentials
import Glibc
import NIOCore
import NIOSSL
import NIOTLS

/// Follows the TLS handler in the pipeline. Withholds all data from the later handlers until the client is accepted, and ends
/// handshakes that take too long.
final class IdentityCheck: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// The longest time from the start of a connection to the end of its handshake, as in Go's etcd.
    static let handshakeTimeout = TimeAmount.seconds(10)
    /// Larger certificates can make the first write fail. In TLS 1.3, BoringSSL adds two session tickets to it, each with a copy of them,
    /// and has 64 KiB for all that. swift-nio-ssl cannot turn tickets off.
    private static let safeCertificateBytes: Int = 23_000

    private let settings: TLSSettings
    private let revocation: RevocationFile
    private var identified: (String?) -> Void
    private var rejected: (String) -> Void
    private var isRefused = false
    private var handshakeTimer: Scheduled<Void>?
    /// Data that arrived while names are being resolved; nil at all other times.
    private var pausedData: [NIOAny]?
    /// Whether a read was requested while names are being resolved. The read is postponed, because a client could otherwise send
    /// without limit.
    private var isReadPending = false
    /// The size of the client's certificates, until the first write.
    private var presentedBytes: Int = 0
    /// Makes all clients present their certificates again.
    var forgetSessions: () -> Void = {}

    init(
        _ settings: TLSSettings, _ revocation: RevocationFile, identified: @escaping (String?) -> Void,
        rejected: @escaping (String) -> Void
    ) {
        self.settings = settings
        self.revocation = revocation
        self.identified = identified
        self.rejected = rejected
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        handshakeTimer = context.eventLoop.scheduleTask(in: Self.handshakeTimeout) {
            let (handler, context) = bound.value
            handler.refuse(context, "i/o timeout")
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) { endTimer() }

    private func endTimer() {
        handshakeTimer?.cancel()
        handshakeTimer = nil
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted = event as? TLSUserEvent {
            endTimer()
            check(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Decides about the certificates of a handshake. A client must be refused now and not afterwards, because it would then have a
    /// session, which it could resume without them.
    /// - Returns: the verified chain; nil if the client is refused. The TLS library then sends an alert and closes the connection.
    func admit(_ result: Result<VerifiedCertificates, any Error>) -> [ParsedCertificate]? {
        do {
            let verified = try result.get()
            if let revoked = try revocation.serials() { try Self.check(verified.presented, against: revoked) }
            try settings.allowed.check(verified.chain[0])
            presentedBytes = verified.presented.reduce(0) { $0 + $1.encoded.count }
            return verified.chain
        } catch {
            if !isRefused, !(error is ChannelError) { rejected("\(error)") }
            isRefused = true
            return nil
        }
    }

    /// Checks the client's own certificate after the handshake, which may have resumed a session.
    private func check(_ context: ChannelHandlerContext) {
        guard settings.requestsCertificate else { return }
        do {
            guard let own = try context.pipeline.syncOperations.nioSSL_peerCertificate() else {
                throw TLSError("tls: client didn't provide a certificate")
            }
            let certificate = try ParsedCertificate(own.toDERBytes())
            if certificate.notAfter < Int64(Date().timeIntervalSince1970) {
                forgetSessions()
                throw TLSError("tls: the client's certificate has expired")
            }
            if let revoked = try revocation.serials() { try Self.check([certificate], against: revoked) }
            // As in etcd, a certificate without a common name stands for a user with an empty name, who has no permissions.
            identified(certificate.commonName)
            if settings.comparesAddresses { compareAddress(certificate, context) }
        } catch {
            refuse(context, tlsFailureText("\(error)") ?? "\(error)")
        }
    }

    /// Throws an error if any certificate of a chain was revoked. Authorities are checked, too, because a certificate is invalid if
    /// the certificate of its authority was revoked.
    static func check(_ certificates: [ParsedCertificate], against revoked: Set<[UInt8]>) throws {
        for certificate in certificates {
            let serial = certificate.serialNumber
            guard revoked.contains(serial) else { continue }
            let digits = serial.hexDigits
            throw TLSError("transport: certificate serial \(digits.drop { $0 == "0" }) revoked")
        }
    }

    /// Why a certificate that lacks its client's address is refused.
    struct AddressMismatch {
        let reason: String
        /// The client is accepted all the same if its address belongs to one of these names (`HostNames.isAddress`).
        var names: [String] = []
    }

    /// As in etcd, the certificate must contain the client's address, or a name that belongs to it, or neither addresses nor names.
    static func mismatch(of certificate: ParsedCertificate, with remote: IPAddress) -> AddressMismatch? {
        let (addresses, names) = (certificate.addresses, certificate.dnsNames)
        if addresses.isEmpty && names.isEmpty || addresses.contains(remote) { return nil }
        if names.isEmpty {
            let list = addresses.map(\.description).joined(separator: ", ")
            return AddressMismatch(reason: "x509: certificate is valid for \(list), not \(remote)")
        }
        return AddressMismatch(reason: "tls: \"\(remote)\" does not match any of DNSNames \(names)", names: names)
    }

    private func compareAddress(_ certificate: ParsedCertificate, _ context: ChannelHandlerContext) {
        guard let remote = context.remoteAddress?.ipAddress.flatMap({ IPAddress($0) }),
            let mismatch = Self.mismatch(of: certificate, with: remote)
        else { return }
        if mismatch.names.isEmpty { return refuse(context, mismatch.reason) }
        // Data that arrives while names are resolved waits.
        pauseReads()
        HostNames().isAddress(remote, of: mismatch.names, on: context.eventLoop).assumeIsolated().whenSuccess { isMatch in
            self.resumeReads(context, isMatch ? nil : mismatch.reason)
        }
    }

    /// Withholds data from the following handlers, and reads no more, until `resumeReads`.
    func pauseReads() { pausedData = [] }

    /// - Parameter reason: why the client is refused; nil if it is accepted.
    func resumeReads(_ context: ChannelHandlerContext, _ reason: String?) {
        let waiting = pausedData ?? []
        pausedData = nil
        if let reason { return refuse(context, reason) }
        for data in waiting { context.fireChannelRead(data) }
        if !waiting.isEmpty { context.fireChannelReadComplete() }
        guard isReadPending else { return }
        isReadPending = false
        context.read()
    }

    func read(context: ChannelHandlerContext) {
        if pausedData == nil { context.read() } else { isReadPending = true }
    }

    /// The TLS handler closes the connection after a failed write, and tells only the promise of that write.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard presentedBytes > Self.safeCertificateBytes else { return context.write(data, promise: promise) }
        let size: Int = exchange(&presentedBytes, with: 0)
        let written: EventLoopPromise<Void> = promise ?? context.eventLoop.makePromise()
        written.futureResult.assumeIsolated().whenFailure { [rejected] _ in
            rejected("tls: cannot send session tickets for certificates of \(size) bytes; issue one with fewer names, or use TLS 1.2")
        }
        context.write(data, promise: written)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isRefused { return }
        if pausedData != nil { pausedData?.append(data) } else { context.fireChannelRead(data) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Not an error: the client closed the connection without TLS's closing message, or before it got a response.
        if let error = error as? NIOSSLError, case .uncleanShutdown = error { return context.close(promise: nil) }
        if let error = error as? ChannelError, error == .ioOnClosedChannel { return }
        // The handshake has ended, so this error did not keep the client out.
        if handshakeTimer == nil { return context.close(promise: nil) }
        let reason = tlsFailureText("\(error)") ?? "\(error)"
        // A client that leaves is not rejected. It may only check the port, or exit because another endpoint has answered. If it has
        // not read all data, its system resets the connection instead of closing it.
        let isReset: Bool = (error as? IOError).map { [ECONNRESET, EPIPE].contains($0.errnoCode) } ?? false
        if reason == tlsEndText || isReset { return context.close(promise: nil) }
        refuse(context, reason)
    }

    private func refuse(_ context: ChannelHandlerContext, _ reason: String) {
        guard !isRefused else { return }
        isRefused = true
        rejected(reason)
        context.close(promise: nil)
    }
}
