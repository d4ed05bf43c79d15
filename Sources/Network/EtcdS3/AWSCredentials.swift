// Finds credentials where AWS's own tools look, in their order: variables, a web identity, the profile, the container's agent, and the
// instance's role. The first source that is set up decides, so that a broken one never leads to another identity.

import EtcdBackup
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1

struct AWSCredentials: Sendable, Equatable {
    let keyID: String
    let secret: String
    let token: String?
    /// Nil if they are not known to expire.
    let expiry: WallTime?

    /// - Parameter source: for errors.
    init(keyID: String?, secret: String?, token: String?, expiry: String? = nil, source: String) throws(BucketError) {
        guard let keyID, let secret, !keyID.isEmpty, !secret.isEmpty else {
            throw BucketError("the credentials of \(source) lack the ID of the key, or its secret")
        }
        guard (keyID + (token ?? "")).utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) else {
            throw BucketError("the credentials of \(source) have a blank, or a character that no header can carry")
        }
        (self.keyID, self.secret, self.token, self.expiry) = (keyID, secret, token == "" ? nil : token, expiry.flatMap { WallTime($0) })
    }
}

struct CredentialSearch {
    /// The agents of ECS and of EKS Pod Identity.
    private static let agents: [String] = ["169.254.170.2", "169.254.170.23", "fd00:ec2::23"]

    let settings: AWSSettings
    let usesInstanceRole: Bool
    let route: Route
    /// For each request.
    let patience: Patience
    let host: any AWSHost

    func find() throws(BucketError) -> AWSCredentials {
        let (variables, profile): ([String: String], [String: String]) = (settings.variables, settings.profile.mapValues(\.text))
        if variables["AWS_ACCESS_KEY_ID"] != nil || variables["AWS_SECRET_ACCESS_KEY"] != nil {
            return try AWSCredentials(
                keyID: variables["AWS_ACCESS_KEY_ID"], secret: variables["AWS_SECRET_ACCESS_KEY"], token: variables["AWS_SESSION_TOKEN"],
                source: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
        }
        if let path = settings["web_identity_token_file"] { return try webIdentity(path) }
        for key in ["role_arn", "sso_session", "sso_start_url"] + (settings.hasSharedKeys ? [] : ["login_session", "credential_process"]) {
            guard let setting = settings.profile[key] else { continue }
            throw BucketError(
                "the profile \(settings.profileName) has \(key) in \(setting.place), which is not supported; for a single command, run "
                    + "eval \"$(aws configure export-credentials --format env)\" first")
        }
        if profile["aws_access_key_id"] != nil || profile["aws_secret_access_key"] != nil {
            return try AWSCredentials(
                keyID: profile["aws_access_key_id"], secret: profile["aws_secret_access_key"],
                token: profile["aws_session_token"] ?? profile["aws_security_token"],
                source: "the profile \(settings.profileName)")
        }
        if let address = try containerAgent() { return try container(address) }
        if usesInstanceRole { return try instanceRole() }
        let files: String = ["AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"].compactMap { variables[$0] }.joined(separator: " or ")
        throw BucketError(
            "no credentials" + (files.isEmpty ? "" : " (found no keys for the profile \(settings.profileName) in \(files))")
                + ": set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE, or AWS_PROFILE for a profile in "
                + "~/.aws, or use the instance's role with --backup-instance-role"
                + (settings.endpoint == nil ? ". A server other than AWS also needs AWS_ENDPOINT_URL" : ""))
    }

    /// The file is read each time, because the kubelet replaces it.
    private func token(in path: String) throws(BucketError) -> String {
        guard let bytes = try host.file(path, mayBeClosed: false) else { throw BucketError("the token file \(path) does not exist") }
        return String(decoding: bytes.array, as: UTF8.self).trimmingWhiteSpace
    }

    /// - Parameters:
    ///   - secret: is removed from the server's text.
    ///   - isDistant: false for a service of this machine, which no proxy can reach or may see.
    private func body(of given: HTTPRequest, from source: String, secret: String = "", isDistant: Bool = false) throws(BucketError) -> Bytes
    {
        var (request, patience, route) = (given, patience, route)
        if !isDistant { route.proxy = nil }
        while true {
            request.silence = patience.silence(sending: 0)
            let begun = host.instant
            let cause: String
            var complaint: ServerComplaint?
            switch try host.send([request], over: route)[0] {
            case .success(let response) where response.status == 200: return response.body
            case .success(let response):
                let received = ServerComplaint(response)
                cause = received.text(without: [secret])
                complaint = received
            case .failure(let error): cause = isDistant ? error.advice : error.description
            }
            let mayPass = complaint?.refusal.scope ?? .passing == .passing
            guard mayPass, let pause = patience.failed(after: host.instant - begun, asked: complaint?.retryAfter) else {
                throw BucketError("\(source) gives no credentials: \(cause)")
            }
            host.pause(upTo: pause)
        }
    }

    private func webIdentity(_ path: String) throws(BucketError) -> AWSCredentials {
        guard let role = settings["role_arn"] else {
            throw BucketError("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")
        }
        let chosen: WebAddress? = try settings.endpoint(of: "sts")
        guard let address = chosen ?? WebAddress("https://" + settings.host(of: "sts", in: settings.region)) else {
            throw BucketError("the region \(settings.region) has no address")
        }
        let token: String = try token(in: path)
        var request: HTTPRequest = HTTPRequest("POST", address)
        request.headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
        request.body = Bytes(
            Signature.query([
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role, "WebIdentityToken": token,
                "RoleSessionName": settings["role_session_name"] ?? "etcd",
            ]))
        let answer: XMLElement? = XMLElement(parsing: try body(of: request, from: "STS", secret: token, isDistant: true))
        let found: XMLElement? = answer?["AssumeRoleWithWebIdentityResult"]?["Credentials"]
        func text(_ name: String) -> String? { found?[name]?.text.trimmingWhiteSpace }
        return try AWSCredentials(
            keyID: text("AccessKeyId"), secret: text("SecretAccessKey"), token: text("SessionToken"), expiry: text("Expiration"),
            source: "STS")
    }

    private func containerAgent() throws(BucketError) -> WebAddress? {
        let relative: String? = settings.variables["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"].map { "http://" + Self.agents[0] + $0 }
        guard let text = relative ?? settings.variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] else { return nil }
        guard let address = WebAddress(text) else { throw BucketError("the AWS_CONTAINER_CREDENTIALS_…_URI is not a URL") }
        let name: String = address.server.hostName
        let isLoopback: Bool =
            ["localhost", "::1"].contains(name) || name.hasPrefix("127.") && name.allSatisfy { $0.isNumber || $0 == "." }
        guard address.server.isSecure || isLoopback || Self.agents.contains(name) else {
            throw BucketError("AWS_CONTAINER_CREDENTIALS_FULL_URI needs https, unless it names this machine or the agent of ECS or EKS")
        }
        return address
    }

    private func container(_ address: WebAddress) throws(BucketError) -> AWSCredentials {
        var request: HTTPRequest = HTTPRequest("GET", address)
        let path: String? = settings.variables["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]
        let secret: String? = try path.map(token) ?? settings.variables["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        if let secret { try request.add("Authorization", secret: secret) }
        let source: String = "the container's agent"
        return try credentials(json: body(of: request, from: source, secret: secret ?? ""), source: source)
    }

    /// Uses version 2 of the metadata service, which a forged request of another program cannot reach.
    private func instanceRole() throws(BucketError) -> AWSCredentials {
        let (source, roles): (String, String) = ("the instance's metadata service", "/latest/meta-data/iam/security-credentials/")
        if settings.variables["AWS_EC2_METADATA_DISABLED"]?.lowercased() == "true" {
            throw BucketError("AWS_EC2_METADATA_DISABLED forbids --backup-instance-role")
        }
        let usual = settings["ec2_metadata_service_endpoint_mode"]?.lowercased() == "ipv6" ? "[fd00:ec2::254]" : "169.254.169.254"
        guard let address = WebAddress(settings["ec2_metadata_service_endpoint"] ?? "http://" + usual) else {
            throw BucketError("AWS_EC2_METADATA_SERVICE_ENDPOINT is not a URL")
        }
        var opening: HTTPRequest = HTTPRequest("PUT", address, path: "/latest/api/token")
        opening.headers.add(name: "X-aws-ec2-metadata-token-ttl-seconds", value: "600")
        let session: String = String(decoding: try body(of: opening, from: source).array, as: UTF8.self).trimmingWhiteSpace
        func get(_ path: String) throws(BucketError) -> Bytes {
            var request: HTTPRequest = HTTPRequest("GET", address, path: path)
            try request.add("X-aws-ec2-metadata-token", secret: session)
            return try body(of: request, from: source, secret: session)
        }
        let role: String = String(decoding: try get(roles).array, as: UTF8.self).trimmingWhiteSpace
        // The service takes the name of a role as it is.
        guard role.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7f }) else { throw BucketError("\(source) names no single role") }
        return try credentials(json: get(roles + role), source: source)
    }

    private func credentials(json: Bytes, source: String) throws(BucketError) -> AWSCredentials {
        let found: JSONValue? = try? JSONValue(parsing: json)
        return try AWSCredentials(
            keyID: found?["AccessKeyId"]?.string, secret: found?["SecretAccessKey"]?.string, token: found?["Token"]?.string,
            expiry: found?["Expiration"]?.string, source: source)
    }
}

extension HTTPRequest {
    fileprivate mutating func add(_ name: String, secret: String) throws(BucketError) {
        guard secret.utf8.allSatisfy({ $0 >= 0x20 && $0 < 0x7f }) else {
            throw BucketError("the token has a character that no header can carry")
        }
        headers.add(name: name, value: secret)
    }
}
