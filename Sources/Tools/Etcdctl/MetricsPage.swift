// Reads a member's metrics page, with TLS if the endpoint requires it.

import EtcdBase
import EtcdCertificates
import EtcdClient
import EtcdCommandLineKit
import EtcdCondition
import EtcdGoCompatibility
import EtcdHTTPClient
import FoundationEssentials
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// A member's metrics page, with the member's clock and the expiry time of its certificate, which the same connection reveals.
package struct MetricsPage: Sendable {
    let text: String
    /// How far the member's clock is ahead of the local one; nil if the response has no date.
    var clock: ClockReading?
    /// The expiry time of the member's certificate, in seconds since 1970; nil without TLS.
    var certificateEnd: Int64?
    /// The code of a member that serves no clients.
    var waitingCode: Finding.Code?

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

    /// What is wrong with the member's continuous backup; nil if it works, or if the member writes none.
    var backupProblem: String? {
        let snapshot = value(of: "etcd_backup_has_full_snapshot")
        return BackupAge.problem(
            isFailing: value(of: "etcd_backup_failing") == 1, hasFullSnapshot: snapshot != 0, seconds: value(of: "etcd_backup_age_seconds"))
    }

    /// The codes of the member's findings.
    var findingCodes: [String] {
        lines(beginningWith: "etcd_server_finding{code=\"").filter { $0.hasSuffix("} 1") }.map { String($0.prefix { $0 != "\"" }) }
    }

    /// What a member that serves no clients yet answers instead of its metrics.
    var waitingReason: String? { lines(beginningWith: "this member serves no clients: ").first.map(String.init) }

    var isOfMember: Bool { waitingReason != nil || value(of: "etcd_server_has_leader") != nil }

    /// The lines that begin with `beginning`, without this beginning.
    private func lines(beginningWith beginning: String) -> [Substring] {
        text.split(whereSeparator: \.isNewline).filter { $0.hasPrefix(beginning) }.map { $0.dropFirst(beginning.count) }
    }

    static func fetch(at endpoint: String, security: TransportSecurity?, timeout: Duration = .seconds(10)) async throws(CommandExit)
        -> MetricsPage
    {
        let address = endpoint.contains("://") ? endpoint : (security == nil ? "http://" : "https://") + endpoint
        guard let url = URL(string: address), let host = url.host, let scheme = url.scheme,
            ["http", "https"].contains(scheme)
        else {
            throw CommandExit(ExitCode.error, "fetch error: \(endpoint) is not an HTTP address")
        }
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let certificateEnd = loop.makePromise(of: Int64?.self)
        do {
            let tls = scheme == "https" ? try (security ?? TransportSecurity()).context(protocols: []) : nil
            if tls == nil { certificateEnd.succeed(nil) }
            let sent = Date().timeIntervalSince1970
            let request: SingleRequest = try SingleRequest(
                "GET", host: host, port: url.port ?? 2379, isSecure: tls != nil, path: "/metrics")
            let response = try await request.send(on: loop, timeout: TimeAmount(timeout)) { name in
                guard let tls else { return [] }
                return [try tls.handler(host: name), CertificateReader(certificateEnd)]
            }.get()
            let date = "Date: " + (response.headers.first(name: "Date") ?? "")
            let clock = ClockReading(response: date, sent: sent, received: Date().timeIntervalSince1970)
            var page = MetricsPage(
                text: response.body.description, clock: clock, certificateEnd: try await certificateEnd.futureResult.get())
            page.waitingCode = response.headers.first(name: Finding.Code.header).flatMap(Finding.Code.init)
            return page
        } catch {
            certificateEnd.succeed(nil)
            let isSilent = [PeerRequestError.timeout, .handshakeTimeout].contains { $0 == error as? PeerRequestError }
            throw CommandExit(ExitCode.error, "fetch error: " + (isSilent ? "the member does not respond" : "\(error)"))
        }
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
