// The check `tls` of check upgrade: finds certificates that work with the present members, and that upgraded ones would refuse.

import EtcdCertificates
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import NIOCore
import NIOPosix
import NIOSSL

enum CertificateRulesCheck {
    private enum Outcome {
        case faults([String])
        case unreachable
    }

    /// How long a port may take to show its certificate. A firewall often hides peer ports from clients.
    private static let timeout = TimeAmount.seconds(5)

    /// Reviews the certificate of each `https` URL of the members, and this command's own one.
    /// - Returns: no finding for a cluster without TLS.
    static func findings(_ members: [Etcdserverpb_Member], security: TransportSecurity?) async -> [CheckFinding] {
        let urls = Set(members.flatMap { $0.clientUrls + $0.peerUrls }.filter { $0.hasPrefix("https://") }).sorted()
        guard !urls.isEmpty else { return [] }
        let anchors = security?.trustedAuthorityFile.flatMap { try? TrustAnchors(path: $0) }
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.acceptAlgorithmsOfGo()
        configuration.certificateVerification = .noHostnameVerification
        configuration.trustRoots = .certificates([])
        var faults: [String] = []
        if let path = security?.certificateFile, let key = security?.keyFile {
            try? TLSIdentity(certificateFile: path, keyFile: key).apply(to: &configuration)
            let own = (try? TLSIdentity.certificates(path: path)) ?? []
            faults += CertificateReview.faults(own, usage: .client, hosts: [], anchors: nil, now: now).map { "\(path): \($0)" }
        }
        guard let context = try? NIOSSLContext(configuration: configuration) else { return [.skipped("tls", "TLS cannot be set up")] }
        let reviews = urls.map { url in Task { await review(url, context, anchors) } }
        var unreachable: [String] = []
        for (url, review) in zip(urls, reviews) {
            switch await review.value {
            case .faults(let found): faults += found.map { "\(url): \($0)" }
            case .unreachable: unreachable.append(url)
            }
        }
        let rest = unreachable.isEmpty ? "" : "; not reached: \(unreachable.joined(separator: ", "))"
        if !faults.isEmpty {
            let repair = "reissue these certificates, with each URL's host in subjectAltName and digitalSignature in keyUsage"
            return [.failed("tls", faults.joined(separator: "; ") + rest, repair: repair)]
        }
        let count = urls.count - unreachable.count
        return [count == 0 ? .skipped("tls", "no certificate was seen" + rest) : .passed("tls", "the certificates are acceptable" + rest)]
    }

    private static var now: Int64 { Int64(Date().timeIntervalSince1970) }

    private static func review(_ url: String, _ context: NIOSSLContext, _ anchors: TrustAnchors?) async -> Outcome {
        guard let parts = URL(string: url), let host = parts.host else { return .unreachable }
        do {
            let presented = try await certificates(host: host, port: parts.port ?? 443, context)
            // Members do not verify the certificates of --peer-auto-tls, which name the hosts that they listen on.
            let isSelfMade = (try? presented.first.map { try ParsedCertificate($0) })?.isSelfMade == true
            return .faults(CertificateReview.faults(presented, usage: .server, hosts: isSelfMade ? [] : [host], anchors: anchors, now: now))
        } catch {
            // With TLS 1.3, the library refuses such a certificate before it shows it.
            return tlsFailureText("\(error)")?.hasSuffix(tlsKeyUsageText) == true ? .faults([tlsKeyUsageText]) : .unreachable
        }
    }

    /// The certificates that a port presents, in DER. The handshake is completed, so that the member logs no rejection if it accepts
    /// this command's certificate. No request is sent.
    private static func certificates(host: String, port: Int, _ context: NIOSSLContext) async throws -> [[UInt8]] {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let seen = loop.makePromise(of: [[UInt8]].self)
        let timer = loop.scheduleTask(in: timeout) { seen.fail(ChannelError.connectTimeout(timeout)) }
        defer { timer.cancel() }
        let connecting = ClientBootstrap(group: loop).connectTimeout(timeout).channelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                let observer = HandshakeObserver(seen)
                let tls = try NIOSSLClientHandler(
                    context: context, serverHostname: ClientTLSContext.serverName(host),
                    customVerificationCallback: { presented, promise in
                        observer.presented = presented.map { (try? $0.toDERBytes()) ?? [] }
                        promise.succeed(.certificateVerified)
                    })
                try channel.pipeline.syncOperations.addHandlers([tls, observer])
            }
        }.connect(host: host, port: port)
        connecting.whenFailure { seen.fail($0) }
        defer { connecting.whenSuccess { $0.close(promise: nil) } }
        return try await seen.futureResult.get()
    }

    /// Reports the certificates when the handshake has ended, also if the other side has refused ours.
    private final class HandshakeObserver: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        var presented: [[UInt8]]?
        private let seen: EventLoopPromise<[[UInt8]]>

        init(_ seen: EventLoopPromise<[[UInt8]]>) { self.seen = seen }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if let presented { seen.succeed(presented) }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            if let presented { seen.succeed(presented) } else { seen.fail(error) }
        }
    }
}
