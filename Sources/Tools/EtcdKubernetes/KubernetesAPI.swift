// Requests to the API of Kubernetes, as the pod's service account.

import EtcdBase
import EtcdCertificates
import EtcdClient
import EtcdCommandLineKit
import EtcdHTTPClient
import EtcdThreads
import FoundationEssentials
import NIOHTTP1

struct KubernetesAPI: Sendable {
    enum Kind: String {
        case statefulSet = "statefulsets", pod = "pods", claim = "persistentvolumeclaims", configMap = "configmaps"
        case job = "jobs", account = "serviceaccounts", role = "roles", roleBinding = "rolebindings"
        case deployment = "deployments"

        var root: String {
            switch self {
            case .pod, .claim, .configMap, .account: "/api/v1"
            case .statefulSet, .deployment: "/apis/apps/v1"
            case .job: "/apis/batch/v1"
            case .role, .roleBinding: "/apis/rbac.authorization.k8s.io/v1"
            }
        }
    }

    private static let accountFolder = "/var/run/secrets/kubernetes.io/serviceaccount/"
    /// Webhooks may delay a request by ten seconds each.
    private static let timeout = Duration.seconds(30)
    /// As kubectl asks for them.
    private static let itemsPerPage: Int = 500

    private let server: HTTPEndpoint
    let namespace: String

    init() throws(CommandExit) {
        let variables = ProcessEnvironment.variables
        guard let host = variables["KUBERNETES_SERVICE_HOST"], let port = variables["KUBERNETES_SERVICE_PORT"].flatMap({ Int($0) }) else {
            throw badArguments("this command runs in a hook of the Helm chart: KUBERNETES_SERVICE_HOST and _PORT are not set")
        }
        namespace = try Self.accountFile("namespace")
        do {
            let tls = try TransportSecurity(trustedAuthorityFile: Self.accountFolder + "ca.crt").context(protocols: [])
            server = HTTPEndpoint(host: host, port: port, tls: tls)
        } catch {
            throw CommandExit(ExitCode.io, "\(error)")
        }
    }

    private static func accountFile(_ name: String) throws(CommandExit) -> String {
        guard let data = FileManager.default.contents(atPath: accountFolder + name) else {
            throw CommandExit(ExitCode.io, "cannot read \(accountFolder + name): the pod needs the token of its service account")
        }
        return String(decoding: data, as: UTF8.self).trimmingWhiteSpace
    }

    /// - Returns: nil if there is no such object.
    func get(_ kind: Kind, _ name: String) async throws -> JSONValue? { try await send("GET", kind, "/" + name) }

    /// - Parameters:
    ///   - selector: a selector of labels, encoded for a URL.
    ///   - names: only these objects are kept, because the namespace may have many of other programs. Nil keeps all.
    func list(_ kind: Kind, named names: Set<String>?, selector: String? = nil) async throws -> [JSONValue] {
        let query: String = "?limit=\(Self.itemsPerPage)" + (selector.map { "&labelSelector=" + $0 } ?? "")
        var (found, next): ([JSONValue], String) = ([], "")
        repeat {
            let page: JSONValue? = try await send("GET", kind, query + (next.isEmpty ? "" : "&continue=" + next))
            guard let items = page?["items"]?.array else {
                throw PassingFailure(description: "Kubernetes has sent no list of \(kind.rawValue)")
            }
            found += items.filter { names?.contains($0.objectName ?? "") != false }
            next = (page?["metadata"]?["continue"]?.string ?? "").utf8.map { ($0 < 16 ? "%0" : "%") + String($0, radix: 16) }.joined()
        } while !next.isEmpty
        return found
    }

    func create(_ kind: Kind, _ object: JSONValue) async throws { _ = try await send("POST", kind, "", object) }

    func patch(_ kind: Kind, _ name: String, _ change: JSONValue) async throws {
        _ = try await send("PATCH", kind, "/" + name, change, type: "application/merge-patch+json")
    }

    /// Creates or updates an object. Unlike `create`, this needs no right for other names.
    func apply(_ kind: Kind, _ name: String, _ object: JSONValue) async throws {
        _ = try await send("PATCH", kind, "/\(name)?fieldManager=etcdctl", object, type: "application/apply-patch+yaml")
    }

    /// - Parameter uid: keeps a successor of the same name from being deleted.
    func delete(_ kind: Kind, _ name: String, uid: String) async throws {
        let options = JSONValue.object(["preconditions": .object(["uid": .string(uid)]), "propagationPolicy": .string("Background")])
        _ = try await send("DELETE", kind, "/" + name, options)
    }

    private func send(_ method: String, _ kind: Kind, _ rest: String, _ body: JSONValue? = nil, type: String = "application/json")
        async throws -> JSONValue?
    {
        let path = "\(kind.root)/namespaces/\(namespace)/\(kind.rawValue)\(rest)"
        var response: PeerResponse = try await exchange(method, path, body, type: type)
        // The request is repeated here, because the step would begin a list at its first page again.
        let begun: ContinuousClock.Instant = .now
        while response.status == 429 || response.status >= 500,
            let seconds = response.headers.first(name: "Retry-After").flatMap(Int32.init)
        {
            try await Task.sleep(for: min(.seconds(max(seconds, 1)), Self.timeout))
            if .now - begun >= Self.timeout { break }
            response = try await exchange(method, path, body, type: type)
        }
        let object = try? JSONValue(parsing: response.body)
        if (200..<300).contains(response.status), let object { return object }
        if response.status == 404, method == "GET" || method == "DELETE" { return nil }
        let text = "\(method) \(path): status \(response.status): \(object?["message"]?.string ?? response.body.description)"
        // A new account and its role take a moment to reach all API servers, so 401 and 403 may pass, too.
        if [400, 404, 422].contains(response.status) { throw CommandExit(ExitCode.error, text) }
        throw PassingFailure(description: text)
    }

    private func exchange(_ method: String, _ path: String, _ body: JSONValue?, type: String) async throws -> PeerResponse {
        // The kubelet renews the token while the pod runs.
        let headers: HTTPHeaders = [
            "Authorization": "Bearer \(try Self.accountFile("token"))", "Accept": "application/json", "Content-Type": type,
            "User-Agent": "etcdctl",
        ]
        do {
            return try await server.send(method, path, headers: headers, body: body, timeout: Self.timeout)
        } catch let error as PeerRequestError {
            throw PassingFailure(description: "\(method) \(path): \(error)")
        }
    }
}
