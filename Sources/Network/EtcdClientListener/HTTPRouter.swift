// Handles plain HTTP requests on the client port, over HTTP/1 and HTTP/2: health, version, metrics, and the JSON gateway.

import EtcdBase
import EtcdGoCompatibility
import EtcdHTTP2
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdProfiling
import EtcdRaft
import EtcdStateMachine
import NIOCore

struct HTTPRequest {
    var method: String
    let uri: String
    let host: String
    var fields: [(name: String, value: String)]
    var body: Bytes
    /// The path without the query. Percent escapes are replaced if the result is valid text.
    let path: String
    /// The server's end of the connection.
    let local: SocketAddress?

    init(
        method: String, uri: String, host: String, fields: [(name: String, value: String)], body: Bytes,
        local: SocketAddress? = nil
    ) {
        self.method = method
        self.uri = uri
        self.host = host
        self.fields = fields
        self.body = body
        self.local = local
        let name = String(uri[..<Self.endOfPath(uri)])
        let plain = name.utf8.contains(UInt8(ascii: "%")) ? Self.unescaped(name[...]) : nil
        path = plain.flatMap { String(validating: $0, as: UTF8.self) } ?? name
    }

    private static func endOfPath(_ uri: String) -> String.Index { uri.utf8.firstIndex(of: UInt8(ascii: "?")) ?? uri.endIndex }

    /// The unescaped path, even if its bytes are not valid UTF-8.
    var pathBytes: [UInt8] {
        let name = uri[..<Self.endOfPath(uri)]
        return Self.unescaped(name) ?? Array(name.utf8)
    }

    /// The query with its question mark.
    var rawQuery: Substring { uri[Self.endOfPath(uri)...] }

    /// Replaces the percent escapes in a path by the bytes they stand for. Returns nil if one is malformed.
    private static func unescaped(_ path: Substring) -> [UInt8]? {
        var bytes: [UInt8] = []
        var rest = path.utf8[...]
        while let next = rest.popFirst() {
            guard next == UInt8(ascii: "%") else {
                bytes.append(next)
                continue
            }
            guard let byte = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16), rest.count >= 2 else { return nil }
            bytes.append(byte)
            rest = rest.dropFirst(2)
        }
        return bytes
    }

    /// - Parameter name: in lower case.
    subscript(name: String) -> String? { fields.first { isSameFieldName($0.name, name) }?.value }

    /// The values of a parameter in the query.
    func query(_ name: String) -> [String] { queryValues(name, in: uri) }
}

package func queryValues(_ name: String, in uri: String) -> [String] {
    guard let mark = uri.firstIndex(of: "?") else { return [] }
    return uri[uri.index(after: mark)...].split(separator: "&").compactMap { pair in
        let parts = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts[0] == name else { return nil }
        return parts.count > 1 ? String(parts[1]) : ""
    }
}

/// Whether a field has this name, ignoring case.
/// - Parameter wanted: in lower case.
private func isSameFieldName(_ name: String, _ wanted: String) -> Bool {
    guard name.utf8.count == wanted.utf8.count else { return false }
    return zip(name.utf8, wanted.utf8).allSatisfy { $0 == $1 || ($0 | 0x20 == $1 && $0 >= UInt8(ascii: "A") && $0 <= UInt8(ascii: "Z")) }
}

/// Writes the response to an HTTP request.
protocol HTTPResponder: ResponseBuffer {
    var isOpen: Bool { get }
    /// True while the client expects no response, for example on a watch.
    var isIdle: Bool { get set }
    /// Header fields that are added to every response.
    var commonFields: [(String, String)] { get set }
    func start(status: Int, _ fields: [(String, String)])
    func write(_ bytes: Bytes)
    /// Writes a part of a line. Further parts follow.
    func write(unfinished bytes: Bytes)
    func end()
    /// Gives up a response that has begun, so that the client cannot take it for complete.
    func abort()
    /// Sends a complete response.
    func respond(_ status: Int, _ fields: [(String, String)], _ body: Bytes)
    /// Runs `body` once if the client disconnects before the response is complete.
    func whenClosed(_ body: @escaping () -> Void)
    /// Runs `body` once when the connection has taken the whole response, or the client has left. To be called after `respond`.
    func whenSent(_ body: @escaping () -> Void)
    /// Keeps the rest of the request's body from the application until `resumeRequests`, as far as the connection can do that.
    func pauseRequests()
    func resumeRequests()
    /// Whether the client has so many unread responses that it should get no more for now.
    var isBacklogFull: Bool { get }
    /// Runs `body` once, now or when the client has read enough of earlier responses; never if the client disconnects before that.
    func whenResponsesAreRead(_ body: @escaping () -> Void)
}

extension HTTPResponder {
    func write(unfinished bytes: Bytes) { write(bytes) }

    /// Does nothing for HTTP/1 and WebSockets, which limit only the size of the part that has to wait.
    func pauseRequests() {}
    func resumeRequests() {}

    /// False for HTTP/1, which handles a request only after the client has read most of the previous response.
    var isBacklogFull: Bool { false }

    /// Runs `body` at once, because HTTP/1 handles a request only after the previous response is written.
    func whenResponsesAreRead(_ body: @escaping () -> Void) { body() }

    func respond(_ status: Int, _ fields: [(String, String)], _ body: Bytes) { respondInParts(status, fields, body) }

    func respondInParts(_ status: Int, _ fields: [(String, String)], _ body: Bytes) {
        start(status: status, fields + [("Content-Length", String(body.count))])
        if !body.isEmpty { write(body) }
        end()
    }

    func text(_ status: Int, _ body: String, _ fields: [(String, String)] = []) {
        respond(
            status, [("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff")] + fields, Bytes(body))
    }
}

/// The connection that a request came over.
struct HTTPOrigin {
    var eventLoop: any EventLoop
    var connection: ConnectionID
    var traffic: PortTraffic
    var isSecure = false
    /// The common name of the client's verified certificate.
    var certificateName: String?
    /// The addresses of the client and the server.
    var remote: SocketAddress?
    var local: SocketAddress?
}

struct HTTPRouter {
    private let clientListener: ClientListener
    let origin: HTTPOrigin
    private var traffic: PortTraffic { origin.traffic }

    /// Clients are not redirected from longer paths, because escaping one of 64 KB takes many milliseconds.
    private static let redirectedBytesMax = 4 << 10

    init(_ clientListener: ClientListener, _ origin: HTTPOrigin) {
        self.clientListener = clientListener
        self.origin = origin
    }

    /// The largest size of one gateway request as JSON. Base64 and field names make the JSON about twice as large as the message.
    var valueBytesMax: Int { 2 * clientListener.settings.http2.messageBytesMax }

    /// Opens a gateway stream for a request whose body has not arrived yet. Returns nil if the request does not begin a stream.
    /// - Parameter unfinished: counts the requests of the connection's streams; nil if it has only one at a time.
    func openStream(
        _ request: HTTPRequest, _ responder: any HTTPResponder, _ unfinished: UnfinishedGatewayRequests? = nil
    ) -> GatewayStream? {
        guard isGatewayRequest(request), refusal(of: request) == nil,
            let stream = GatewayCall.open(request, clientListener, responder, origin, valueBytesMax: valueBytesMax, unfinished)
        else { return nil }
        responder.commonFields = commonFields(request)
        return stream
    }

    /// Whether the request is for the JSON gateway and not for a page.
    func isGatewayRequest(_ request: HTTPRequest) -> Bool {
        traffic != .metrics && clientListener.settings.servesGateway && Self.isGatewayPath(request.path)
    }

    /// Whether the status page may have names of keys and clients. Without authentication, these are for those who can read the keys.
    /// A port for HTTP alone serves no keys without the gateway, and may lack the certificates that the client port requires.
    private func mayShowNames(_ request: HTTPRequest) -> Bool {
        // After DNS rebinding, a web page reads this one without an `Origin`.
        let page = "http://" + request.host
        guard
            origin.isSecure || clientListener.isAuthEnabled()
                || clientListener.settings.origins.allows(page, host: request.host, isSecure: false)
        else { return false }
        guard traffic == .http else { return traffic != .metrics }
        return clientListener.settings.servesGateway || origin.certificateName != nil || clientListener.isAuthEnabled()
    }

    private static func isGatewayPath(_ path: String) -> Bool {
        (path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/")) && !path.contains("//")
    }

    /// Whether the request may be upgraded to a WebSocket.
    func mayBecomeWebSocket(_ request: HTTPRequest) -> Bool { isGatewayRequest(request) && refusal(of: request) == nil }

    func handle(_ request: HTTPRequest, _ responder: any HTTPResponder) {
        if let refusal = refusal(of: request) {
            if refusal.status == 421 { clientListener.hostRefused(Self.hostName(request.host)) }
            if refusal.status == 403 { clientListener.originRefused(request["origin"] ?? "") }
            responder.commonFields = dateField
            return responder.text(refusal.status, refusal.text + "\n")
        }
        if request.path == StatusPages.path, let pages = clientListener.statusPages {
            // Pages of other sites must not read this one, so there are no fields for them.
            responder.commonFields = dateField
            return pages.respond(request, origin, responder, showsNames: mayShowNames(request))
        }
        responder.commonFields = commonFields(request)
        if traffic != .metrics, request.method == "OPTIONS" { return responder.respond(200, [], Bytes()) }
        switch request.path {
        case "/version" where traffic != .metrics: version(request, responder)
        case "/health": HealthPage(clientListener).respond(request, responder)
        case "/metrics": clientListener.metricsPage.respond(responder, compresses: acceptsGzip(request.fields))
        case let path where HealthChecks(path: path) != nil:
            HealthChecks(path: path)?.respond(request, responder, clientListener)
        case "/debug/vars" where traffic != .metrics: variables(responder)
        case let path where traffic != .metrics && clientListener.settings.servesProfiles && ProfilePages.serve(path):
            profile(request, responder)
        case _ where isGatewayRequest(request):
            GatewayCall.start(request, clientListener, responder, origin, valueBytesMax: valueBytesMax)
        default:
            let isLong = request.uri.utf8.count > Self.redirectedBytesMax
            if !isLong, let plain = plainPath(of: request.pathBytes) { return redirect(request, to: plain, responder) }
            responder.text(404, "404 page not found\n")
        }
    }

    /// Refuses a request whose body is too large to keep. For the JSON gateway, the error is the one that Go's gateway passes on
    /// from the gRPC server.
    func refuse(_ request: HTTPRequest, bodyBytes: Int, _ responder: any HTTPResponder) {
        responder.commonFields = commonFields(request)
        guard isGatewayRequest(request), refusal(of: request) == nil else { return responder.text(413, "request body too large\n") }
        GatewayCall.fail(.messageTooLarge(size: bodyBytes, limit: clientListener.settings.http2.messageBytesMax), responder)
    }

    /// Refuses a request whose body was not kept, because the clients' unfinished requests already take too much memory.
    func refuseOverload(_ request: HTTPRequest, _ responder: any HTTPResponder) {
        responder.commonFields = commonFields(request)
        guard isGatewayRequest(request), refusal(of: request) == nil else { return responder.text(429, "too many requests\n") }
        GatewayCall.fail(.requestTooManyRequests, responder)
    }

    /// The path without double slashes and dot segments, for a redirection; nil if the path contains neither. `/v3` gets a slash at
    /// its end, too.
    private func plainPath(of path: [UInt8]) -> [UInt8]? {
        let slash = UInt8(ascii: "/")
        let (dot, dots) = (Array(".".utf8), Array("..".utf8))
        let all = path.split(separator: slash, omittingEmptySubsequences: false).map { Array($0) }
        var parts: [[UInt8]] = []
        for part in all where !part.isEmpty && part != dot {
            if part != dots { parts.append(part) } else { _ = parts.popLast() }
        }
        var plain: [UInt8] = [slash]
        plain.append(contentsOf: parts.joined(separator: [slash]))
        let isFolder = all.last.map { $0.isEmpty || $0 == dot || $0 == dots } ?? true
        if isFolder, !parts.isEmpty { plain.append(slash) }
        if plain == Array("/v3".utf8) && traffic != .metrics && clientListener.settings.servesGateway { plain.append(slash) }
        return plain == path ? nil : plain
    }

    private func redirect(_ request: HTTPRequest, to path: [UInt8], _ responder: any HTTPResponder) {
        let location = redirectLocation(path: path, query: request.rawQuery)
        guard request.method == "GET" || request.method == "HEAD" else {
            return responder.respond(307, [("Location", location)], Bytes())
        }
        let fields = [("Content-Type", "text/html; charset=utf-8"), ("Location", location)]
        responder.respond(307, fields, request.method == "GET" ? temporaryRedirectPage(to: location) : Bytes())
    }

    // MARK: Access checks

    /// The reason to refuse a request before it is handled; nil if there is none.
    private func refusal(of request: HTTPRequest) -> (status: Int, text: String)? {
        if traffic == .metrics { return nil }
        if let page = request["origin"], !clientListener.settings.origins.allows(page, host: request.host, isSecure: origin.isSecure) {
            return (403, OriginPolicy.refusal(of: page))
        }
        if origin.isSecure {
            // The gateway ignores the user name in a client's certificate. Clients that rely on this name are refused, because they
            // would unexpectedly have no user.
            guard clientListener.settings.trustsCertificates, let name = origin.certificateName, !name.isEmpty,
                clientListener.settings.servesGateway, Self.isGatewayPath(request.path),
                clientListener.isAuthEnabled()
            else { return nil }
            return (400, "CommonName of client sending a request against gateway will be ignored and not used as expected")
        }
        let allowed = clientListener.settings.hostNames
        if allowed.isEmpty || allowed.contains("*") { return nil }
        let name = Self.hostName(request.host)
        if allowed.contains(IPAddress.normalized(name)) { return nil }
        return (
            421,
            """

            etcd received your request, but the Host header was unrecognized.

            To fix this, choose one of the following options:
            - Enable TLS, then any HTTPS request will be allowed.
            - Add the hostname you want to use to the whitelist in settings.
              - e.g. etcd --host-whitelist \(String(decoding: JSONValue.string(name).encoded, as: UTF8.self))

            This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

            """
        )
    }

    /// The host without its port, and without the brackets of an IPv6 address that has a port.
    private static func hostName(_ host: String) -> String {
        HostPort(host).flatMap { $0.portText == nil ? nil : $0.host } ?? host
    }

    private var dateField: [(String, String)] {
        let date = clientListener.date()
        return date.isEmpty ? [] : [("Date", date)]
    }

    private func commonFields(_ request: HTTPRequest) -> [(String, String)] {
        if traffic == .metrics { return dateField }
        let policy = clientListener.settings.origins
        guard let origin = policy.allowsAll ? "*" : request["origin"], policy.lists(origin) else { return dateField }
        return [
            ("Access-Control-Allow-Headers", "accept, content-type, authorization"),
            ("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"), ("Access-Control-Allow-Origin", origin),
        ] + dateField
    }

    private func isGet(_ request: HTTPRequest, _ responder: any HTTPResponder) -> Bool {
        if request.method == "GET" { return true }
        responder.text(405, "Method Not Allowed\n", [("Allow", "GET")])
        return false
    }

    // MARK: Version and health

    private func version(_ request: HTTPRequest, _ responder: any HTTPResponder) {
        guard isGet(request, responder) else { return }
        clientListener.calls.status { responder.respond(200, [("Content-Type", "application/json")], $0.versionReport) }
    }

    /// The variables that Go's expvar page shows for a member, without the memory statistics of Go's runtime.
    private func variables(_ responder: any HTTPResponder) {
        clientListener.calls.status { showVariables($0.raft, responder) }
    }

    private func showVariables(_ raft: RaftBasicStatus, _ responder: any HTTPResponder) {
        func hexadecimal(_ id: MemberID) -> JSONValue { .string(String(id, radix: 16)) }
        let status: [JSONValue.Member] = [
            .init(key: "id", value: hexadecimal(raft.id)), .init(key: "term", value: .unsigned(raft.term)),
            .init(key: "vote", value: hexadecimal(raft.vote)), .init(key: "commit", value: .unsigned(raft.commit)),
            .init(key: "lead", value: hexadecimal(raft.lead)), .init(key: "raftState", value: .string(raft.role.description)),
            .init(key: "applied", value: .unsigned(raft.applied)),
            .init(key: "leadtransferee", value: hexadecimal(raft.leadTransferee)),
        ]
        let json = JSONValue.object([
            .init(key: "cmdline", value: .array(withoutSecrets(clientListener.settings.commandLine).map { .string($0) })),
            .init(key: "file_descriptor_limit", value: .unsigned(clientListener.settings.openFilesMax)),
            .init(key: "raft.status", value: .object(status)),
        ])
        responder.respond(200, [("Content-Type", "application/json; charset=utf-8")], Bytes(json.encoded))
    }

    /// Takes a profile on other threads and responds when it is complete. If the client disconnects, the profile ends.
    private func profile(_ request: HTTPRequest, _ responder: any HTTPResponder) {
        let requested = ProfileRequest(method: request.method, uri: request.uri, body: request.body)
        let eventLoop = origin.eventLoop
        let response = NIOLoopBound(responder, eventLoop: eventLoop)
        let task = Task {
            guard let page = try? await ProfilePages.response(requested) else { return }
            eventLoop.execute {
                if response.value.isOpen { response.value.respond(page.status, page.fields, page.body) }
            }
        }
        responder.whenClosed { task.cancel() }
    }
}
