// Reads a member's metrics page with a plain HTTP/1.0 request, with TLS if the endpoint requires it.

import EtcdCertificates
import EtcdClient
import EtcdClientTLS
import EtcdCommandLineKit
import EtcdGoCompatibility
import FoundationEssentials
import NIOCore
import NIOPosix
import NIOSSL

/// A member's metrics page, with the member's clock and the expiry time of its certificate, which the same connection reveals.
package struct MetricsPage: Sendable {
    /// The whole HTTP response, including its header.
    let text: String
    /// How far the member's clock is ahead of the local one; nil if the response has no date.
    var clock: ClockReading?
    /// The expiry time of the member's certificate, in seconds since 1970; nil without TLS.
    var certificateEnd: Int64?

    /// The maximal size of a response in bytes. A metrics page has some hundred kilobytes.
    private static let bytesMax = 16 << 20
    private static let connectTimeout = TimeAmount.seconds(5)
    /// How long the TLS handshake and the first part of the page may take, and the longest pause between two parts.
    private static let silenceMax = TimeAmount.seconds(5)

    package init(text: String, clock: ClockReading? = nil, certificateEnd: Int64? = nil) {
        self.text = text
        self.clock = clock
        self.certificateEnd = certificateEnd
    }

    /// The value of a metric without labels; nil if the page does not contain it.
    package func value(of name: String) -> Double? {
        lines(beginningWith: name + " ").first.flatMap { Double($0) }
    }

    /// The cluster's version. The page has one line for each version that the cluster has had. The line of the current version has
    /// the value 1, the others have 0.
    package var clusterVersion: String? {
        lines(beginningWith: "etcd_cluster_version{cluster_version=\"").first { $0.hasSuffix("} 1") }
            .map { String($0.prefix { $0 != "\"" }) }
    }

    /// The lines that begin with `beginning`, without this beginning.
    private func lines(beginningWith beginning: String) -> [Substring] {
        text.split(whereSeparator: \.isNewline).filter { $0.hasPrefix(beginning) }.map { $0.dropFirst(beginning.count) }
    }

    static func fetch(at endpoint: String, security: TransportSecurity?) async throws(CommandExit) -> MetricsPage {
        let address = endpoint.contains("://") ? endpoint : (security == nil ? "http://" : "https://") + endpoint
        guard let url = URL(string: address), let host = url.host, let scheme = url.scheme,
            ["http", "https"].contains(scheme)
        else {
            throw CommandExit(ExitCode.error, "fetch error: \(endpoint) is no address of HTTP")
        }
        var received: [UInt8] = []
        var certificateEnd: Int64?
        var sent = Date().timeIntervalSince1970, responded = sent
        do {
            let tls = scheme == "https" ? try (security ?? TransportSecurity()).context(protocols: []) : nil
            let (channel, certificate) = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(
                connectTimeout
            ).connect(
                host: host,
                port: url.port ?? 2379
            ) { channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls { try channel.pipeline.syncOperations.addHandler(tls.handler(host: host)) }
                    let certificate = channel.eventLoop.makePromise(of: Int64?.self)
                    try channel.pipeline.syncOperations.addHandler(CertificateReader(certificate))
                    try channel.pipeline.syncOperations.addHandlers(IdleStateHandler(readTimeout: silenceMax), SilenceCloser())
                    return (
                        try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel), certificate.futureResult
                    )
                }
            }
            try await channel.executeThenClose { inbound, outbound in
                sent = Date().timeIntervalSince1970
                try await outbound.write(ByteBuffer(string: "GET /metrics HTTP/1.0\r\nHost: \(host)\r\n\r\n"))
                for try await chunk in inbound {
                    if received.isEmpty {
                        responded = Date().timeIntervalSince1970
                        certificateEnd = try await certificate.get()
                    }
                    received += chunk.readableBytesView
                    if received.count > bytesMax { throw CommandExit(ExitCode.error, "the page has no end") }
                }
            }
        } catch {
            // Once data has arrived, the error is ignored, because the server may close the connection without TLS's close_notify.
            // If the page is truncated, the metric is missing, and the caller reports that.
            if received.isEmpty { throw CommandExit(ExitCode.error, "fetch error: \(error)") }
        }
        let text = String(decoding: received, as: UTF8.self)
        let clock = ClockReading(response: text, sent: sent, received: responded)
        return MetricsPage(text: text, clock: clock, certificateEnd: certificateEnd)
    }
}

/// Fails the connection when an `IdleStateHandler` reports that the server is silent.
private final class SilenceCloser: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private struct Silence: Error, CustomStringConvertible {
        let description = "the member does not respond"
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is IdleStateHandler.IdleStateEvent else { return context.fireUserInboundEventTriggered(event) }
        context.fireErrorCaught(Silence())
        context.close(promise: nil)
    }
}

/// Reads the expiry time of the server's certificate when the first data arrives, because the server may close the connection right
/// after the data.
private final class CertificateReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let end: EventLoopPromise<Int64?>

    /// - Parameter end: receives the expiry time in seconds since 1970; nil without TLS.
    init(_ end: EventLoopPromise<Int64?>) { self.end = end }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate()
        end.succeed(certificate.map { Int64($0.notValidAfter) })
        context.fireChannelRead(data)
    }

    func handlerRemoved(context: ChannelHandlerContext) { end.succeed(nil) }
}

/// How far a member's clock is ahead of the local one, in seconds. Only bounds are known, because the member sends its time in
/// whole seconds, and the response takes time to arrive.
package struct ClockReading: Sendable, Equatable {
    let offsetMin: Double
    let offsetMax: Double

    /// - Parameters:
    ///   - date: the member's time when it responded, in whole seconds since 1970.
    ///   - sent: the local time before the request was sent.
    ///   - received: the local time after the response arrived.
    init(date: Int64, sent: Double, received: Double) {
        offsetMin = Double(date) - received
        offsetMax = Double(date) + 1 - sent
    }

    /// Reads the field `Date` of an HTTP response; nil if it is missing or malformed.
    package init?(response: String, sent: Double, received: Double) {
        let header = response.split(whereSeparator: \.isNewline).prefix(20)
        guard let field = header.first(where: { $0.lowercased().hasPrefix("date:") }),
            let date = WallTime(httpDate: field.dropFirst(5))
        else { return nil }
        self.init(date: date.unixNanoseconds / 1_000_000_000, sent: sent, received: received)
    }
}
