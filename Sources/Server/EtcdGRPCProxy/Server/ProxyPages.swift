// The pages that the proxy serves over HTTP: its own health and metrics, those of the members, and profiles.

import EtcdBase
import EtcdClient
import EtcdMessages
import EtcdMetrics
import EtcdProfiling
import FoundationEssentials

/// An HTTP response.
struct ProxyPage: Sendable {
    var status = 200
    var fields: [(String, String)] = []
    var body: [UInt8] = []

    init(_ status: Int, _ type: String, _ body: [UInt8]) {
        self.status = status
        fields = [("content-type", type)]
        self.body = body
    }

    static func text(_ status: Int, _ text: String) -> ProxyPage {
        var page = ProxyPage(status, "text/plain; charset=utf-8", Array(text.utf8))
        page.fields.append(("x-content-type-options", "nosniff"))
        return page
    }

    func compressed() -> ProxyPage {
        guard let body = gzip(body) else { return self }
        var page = self
        page.fields.append(("content-encoding", "gzip"))
        page.body = body
        return page
    }
}

struct ProxyPages: Sendable {
    let services: ProxyServices
    /// Fetches the metrics page of a member.
    let memberMetrics: @Sendable () async throws -> [UInt8]
    /// Whether the proxy advertises an address. Without one, `/proxy/health` reports "no connection to proxy", as etcd's proxy
    /// does.
    let isAdvertised: Bool
    var servesProfiles = false

    /// The timeout of a health check, as in etcd's proxy.
    private static let healthTimeout = Duration.seconds(1)

    /// - Returns: nil if the task was cancelled, because the client has disconnected.
    func response(method: String, path uri: String, fields: [(name: String, value: String)], body: Bytes) async -> ProxyPage? {
        let path = String(uri.prefix { $0 != "?" })
        switch path {
        case _ where servesProfiles && ProfilePages.serve(path):
            let requested = ProfileRequest(method: method, uri: uri, body: body)
            guard let found = try? await ProfilePages.response(requested) else { return nil }
            var page = ProxyPage(found.status, "", found.body.array)
            page.fields = found.fields
            return page
        case "/metrics", "/proxy/metrics":
            let page =
                path == "/metrics"
                ? await forwardedMetrics() : ProxyPage(200, "text/plain; version=0.0.4; charset=utf-8", Array(services.metricsPage().utf8))
            return page.status == 200 && acceptsGzip(fields) ? page.compressed() : page
        case "/health", "/proxy/health":
            guard method == "GET" else {
                var page = ProxyPage.text(405, "Method Not Allowed\n")
                page.fields.append(("allow", "GET"))
                return page
            }
            return await health(ofProxy: path == "/proxy/health")
        default: return .text(404, "404 page not found\n")
        }
    }

    private func forwardedMetrics() async -> ProxyPage {
        do {
            return ProxyPage(200, "text/plain; version=0.0.4", try await memberMetrics())
        } catch {
            return .text(500, "Internal server error\n")
        }
    }

    private func health(ofProxy: Bool) async -> ProxyPage {
        var reason = ""
        if ofProxy, !isAdvertised {
            reason = "no connection to proxy"
        } else {
            do {
                try await services.probe(timeout: Self.healthTimeout)
            } catch {
                // A member that denies permission has responded, so it is healthy.
                if error != .permissionDenied { reason = "GET ERROR:\(error.message)" }
            }
        }
        let isHealthy = reason.isEmpty
        let escaped = reason.reduce(into: "") { text, character in
            switch character {
            case "\"", "\\": text += "\\\(character)"
            case let other where other.isNewline || (other.asciiValue ?? 32) < 32: text += " "
            default: text.append(character)
            }
        }
        let json = "{\"health\":\"\(isHealthy)\",\"reason\":\"\(escaped)\"}"
        return ProxyPage(isHealthy ? 200 : 503, "text/plain; charset=utf-8", Array(json.utf8))
    }
}
