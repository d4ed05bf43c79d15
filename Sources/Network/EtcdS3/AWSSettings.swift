// What AWS's usual variables and its two files say about the server. A variable comes before the profile, as in AWS's own tools.

import EtcdBackup
import EtcdBase
import EtcdHTTPClient
import EtcdServerConfiguration

struct AWSSettings: Sendable {
    /// The beginning of a region's name, its domain, and that of its addresses with IPv6.
    private static let partitions: [(prefix: String, domain: String, dualStack: String)] = [
        ("cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"), ("eusc-", "amazonaws.eu", "api.amazonwebservices.eu"),
        ("us-iso-", "c2s.ic.gov", "api.aws.ic.gov"), ("us-isob-", "sc2s.sgov.gov", "api.aws.scloud"),
        ("eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"), ("us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"),
    ]

    /// Without empty values, and without the line feed that a secret often has at its end.
    let variables: [String: String]
    /// The keys of the chosen profile, from both files.
    let profile: AWSFile.Section
    let profileName: String
    /// Whether the file of credentials has the profile's keys.
    let hasSharedKeys: Bool
    private let config: AWSFile?
    let region: String
    /// Nil for AWS itself.
    private(set) var endpoint: WebAddress?

    /// The variable of this name, or the key of the profile.
    subscript(key: String) -> String? { variables["AWS_" + key.uppercased()] ?? profile[key]?.text }

    var attemptsMax: Int? { self["max_attempts"].flatMap { Int($0) } }

    init(_ environment: [String: String], _ host: any AWSHost) throws(BucketError) {
        let variables = environment.mapValues(\.trimmingWhiteSpace).filter { !$0.value.isEmpty }
        func file(_ variable: String, otherwise name: String) throws(BucketError) -> AWSFile? {
            let path = Self.expanded(variables[variable] ?? "~/.aws/" + name, variables)
            // A service's home may be closed to it.
            guard let bytes = try host.file(path, mayBeClosed: variables[variable] == nil) else { return nil }
            return try AWSFile(bytes, path: path)
        }
        let chosen = variables["AWS_PROFILE"] ?? variables["AWS_DEFAULT_PROFILE"]
        self.variables = variables
        profileName = chosen ?? "default"
        config = try file("AWS_CONFIG_FILE", otherwise: "config")
        var configured = try config?.section("profile", profileName)
        let secret = try file("AWS_SHARED_CREDENTIALS_FILE", otherwise: "credentials")?.section(nil, profileName)
        if let chosen, configured == nil, secret == nil {
            throw BucketError(
                "AWS's files have no profile \(chosen), which AWS_PROFILE names. Its title is [profile NAME] in the file config, and "
                    + "[NAME] in the file credentials")
        }
        hasSharedKeys = secret?["aws_access_key_id"] != nil
        // A token belongs to its key.
        if hasSharedKeys { configured = configured?.filter { !["aws_session_token", "aws_security_token"].contains($0.key) } }
        let merged = (configured ?? [:]).merging(secret ?? [:]) { $1 }
        profile = merged
        let regionVariable = ["AWS_REGION", "AWS_DEFAULT_REGION"].first { variables[$0] != nil }
        region = regionVariable.flatMap { variables[$0] } ?? merged["region"]?.text ?? "us-east-1"
        guard Self.isRegion(region) else {
            throw BucketError("\(regionVariable ?? merged["region"]?.place ?? "") is not the name of a region")
        }
        endpoint = try endpoint(of: "s3")
        // The requests would go to AWS in place of the server that is meant.
        if endpoint == nil, let setting = profile["s3.endpoint_url"] {
            throw BucketError("\(setting.place) names the server for a plugin of AWS's tools: move endpoint_url out of 's3 ='")
        }
    }

    /// Replaces `~`, `$NAME` and `${NAME}`, which systemd and Kubernetes leave as they are.
    private static func expanded(_ path: String, _ variables: [String: String]) -> String {
        let parts = path.split(separator: "$", omittingEmptySubsequences: false)
        let text = parts.dropFirst().reduce(String(parts[0])) { text, part in
            let hasBraces = part.first == "{"
            let name = part.dropFirst(hasBraces ? 1 : 0).prefix { $0.isLetter || $0.isNumber || $0 == "_" }
            guard let value = variables[String(name)] else { return "\(text)$\(part)" }
            return text + value + part.dropFirst(name.count + (hasBraces ? 2 : 0))
        }
        guard text.hasPrefix("~/"), let home = variables["HOME"] else { return text }
        return home + text.dropFirst()
    }

    /// A region becomes a part of a host name and of a header.
    static func isRegion(_ text: String) -> Bool {
        (1...63).contains(text.utf8.count) && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
    }

    private func isOn(_ key: String) -> Bool { self[key]?.lowercased() == "true" }

    /// - Parameter service: `s3` or `sts`.
    /// - Returns: nil for AWS itself.
    func endpoint(of service: String) throws(BucketError) -> WebAddress? {
        if isOn("ignore_configured_endpoint_urls") { return nil }
        let variable = ["AWS_ENDPOINT_URL_" + service.uppercased(), "AWS_ENDPOINT_URL"].first { variables[$0] != nil }
        var setting = profile["endpoint_url"]
        if variable == nil, let name = profile["services"] {
            guard let services = try config?.section("services", name.text) else {
                throw BucketError("\(name.place) names services, but the file config has no such section [services NAME]")
            }
            if let stray = services["endpoint_url"], services[service + ".endpoint_url"] == nil, setting == nil {
                throw BucketError("\(stray.place) belongs to no service: indent it below '\(service) ='")
            }
            setting = services[service + ".endpoint_url"] ?? setting
        }
        guard let text = variable.flatMap({ variables[$0] }) ?? setting?.text else { return nil }
        guard let address = WebAddress(text.trimmingFinalSlashes), !text.contains("?") else {
            let source = variable ?? "the endpoint_url in \(setting?.place ?? "")"
            throw BucketError("\(source) must look like https://HOST or http://HOST:PORT, without a password")
        }
        return address
    }

    /// AWS's own host for `s3` or `sts`.
    func host(of service: String, in region: String) -> String {
        let partition = Self.partitions.first { region.hasPrefix($0.prefix) } ?? ("", "amazonaws.com", "api.aws")
        let name = service + (isOn("use_fips_endpoint") ? "-fips" : "")
        guard service == "s3" else {
            if isOn("use_dualstack_endpoint") { return "\(name).\(region).\(partition.dualStack)" }
            // All of GovCloud's STS meets FIPS.
            return "\(region.hasPrefix("us-gov-") ? service : name).\(region).\(partition.domain)"
        }
        let stack = isOn("use_dualstack_endpoint") || isOn("s3.use_dualstack_endpoint") ? ".dualstack" : ""
        return "\(name)\(stack).\(region).\(partition.domain)"
    }

    /// Where the objects of a bucket are: their keys follow the path.
    func address(of bucket: String, in region: String) -> WebAddress? {
        let style = profile["s3.addressing_style"]?.text
        // A wildcard certificate covers only one label.
        let isLabel = bucket.utf8.count <= 63 && bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
        let scheme = endpoint?.server.isSecure == false ? "http" : "https"
        let host = endpoint.map { $0.host + $0.path } ?? host(of: "s3", in: region)
        let isNumeric = host.first == "[" || endpoint?.server.hostName.allSatisfy { $0.isNumber || $0 == "." } == true
        let isVirtual = endpoint == nil ? style != "path" && isLabel : style == "virtual" && !isNumeric && !bucket.contains(":")
        return WebAddress(isVirtual ? "\(scheme)://\(bucket).\(host)" : "\(scheme)://\(host)/\(Signature.encoded(bucket))")
    }
}
