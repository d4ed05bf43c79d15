// What AWS's usual variables and its two files say about the server. A variable comes before the profile, as in AWS's own tools.

import EtcdBackup
import EtcdBase
import EtcdHTTPClient
import EtcdServerConfiguration

struct AWSSettings: Sendable {
    /// Without empty values, and without the line feed that a secret often has at its end.
    let variables: [String: String]
    /// The keys of the chosen profile, from both files.
    let profile: [String: String]
    let profileName: String
    let region: String
    /// Nil for AWS itself.
    let endpoint: WebAddress?

    var authorities: String? { variables["AWS_CA_BUNDLE"] ?? profile["ca_bundle"] }

    init(_ environment: [String: String], _ host: any AWSHost) throws(BucketError) {
        let variables: [String: String] = environment.mapValues(\.trimmingWhiteSpace).filter { !$0.value.isEmpty }
        let chosen: String? = variables["AWS_PROFILE"] ?? variables["AWS_DEFAULT_PROFILE"]
        let name: String = chosen ?? "default"
        func section(_ titles: [String], in variable: String, otherwise file: String) throws(BucketError) -> [String: String]? {
            if let path = variables[variable] {
                return try host.file(path).map { (bytes) throws(BucketError) in try Self.section(titles, of: bytes, path: path) } ?? nil
            }
            // A service's home may be closed to it.
            guard let path = variables["HOME"].map({ "\($0)/.aws/\(file)" }), let bytes = try? host.file(path) else { return nil }
            return try Self.section(titles, of: bytes, path: path)
        }
        let configured: [String: String]? = try section(
            ["profile \(name)"] + (name == "default" ? [name] : []), in: "AWS_CONFIG_FILE", otherwise: "config")
        let secret: [String: String]? = try section([name], in: "AWS_SHARED_CREDENTIALS_FILE", otherwise: "credentials")
        if chosen != nil, configured == nil, secret == nil {
            throw BucketError("AWS's files have no profile \(name), which AWS_PROFILE names")
        }
        (self.variables, profileName, profile) = (variables, name, (configured ?? [:]).merging(secret ?? [:]) { $1 })
        region = variables["AWS_REGION"] ?? variables["AWS_DEFAULT_REGION"] ?? profile["region"] ?? "us-east-1"
        guard Self.isRegion(region) else { throw BucketError("AWS_REGION, or the profile's region, is not the name of a region") }
        endpoint = try Self.endpoint(of: "S3", variables, profile)
        // The requests would go to AWS in place of the server that is meant.
        if endpoint == nil, profile["services"] != nil || profile["s3.endpoint_url"] != nil {
            throw BucketError("the profile \(name) names its server for each service, which is not read: set AWS_ENDPOINT_URL")
        }
    }

    /// A region becomes a part of a host name and of a header.
    static func isRegion(_ text: String) -> Bool {
        (1...63).contains(text.utf8.count) && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
    }

    static func endpoint(of service: String, _ variables: [String: String], _ profile: [String: String]) throws(BucketError) -> WebAddress?
    {
        let name: String? = ["AWS_ENDPOINT_URL_" + service, "AWS_ENDPOINT_URL"].first { variables[$0] != nil }
        guard let text = name.flatMap({ variables[$0] }) ?? profile["endpoint_url"] else { return nil }
        guard let address = WebAddress(text.trimmingFinalSlashes), !text.contains("?") else {
            throw BucketError("\(name ?? "the profile's endpoint_url") must look like https://HOST or http://HOST:PORT, without a password")
        }
        return address
    }

    static func address(of service: String, in region: String) -> String {
        "\(service).\(region).amazonaws.com" + (region.hasPrefix("cn-") ? ".cn" : "")
    }

    /// Where the objects of a bucket are: their keys follow the path.
    func address(of bucket: String, in region: String) -> WebAddress? {
        let style: String? = profile["s3.addressing_style"]
        // A wildcard certificate covers only one label.
        let isLabel: Bool = bucket.utf8.count <= 63 && bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
        let (scheme, host): (String, String) =
            endpoint.map { ($0.server.isSecure ? "https" : "http", $0.host + $0.path) } ?? ("https", Self.address(of: "s3", in: region))
        let isVirtual: Bool = style == "virtual" || style != "path" && endpoint == nil && isLabel
        return WebAddress(isVirtual ? "\(scheme)://\(bucket).\(host)" : "\(scheme)://\(host)/\(bucket)")
    }

    /// Reads a file in the format of INI. An indented key below `s3 =` is named `s3.KEY`.
    /// - Returns: nil if the file has no section with one of these titles.
    static func section(_ titles: [String], of bytes: Bytes, path: String) throws(BucketError) -> [String: String]? {
        guard let text = TextEncoding.text(bytes.array) else { throw BucketError("\(path) is not a text file") }
        var (values, isChosen, parent): ([String: String]?, Bool, (key: String, indent: Int)?) = (nil, false, nil)
        let lines: [Substring] = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (number, indented) in lines.enumerated() {
            let line: String = String(indented).trimmingWhiteSpace
            if line.isEmpty || line.first == "#" || line.first == ";" { continue }
            if line.first == "[", let end = line.firstIndex(of: "]") {
                let title: String = line[..<end].dropFirst().split(whereSeparator: \.isWhitespace).joined(separator: " ")
                (isChosen, parent) = (titles.contains(title), nil)
                if isChosen { values = values ?? [:] }
                continue
            }
            guard isChosen else { continue }
            // The line itself may have a secret.
            guard let sign = line.firstIndex(of: "=") else {
                throw BucketError("line \(number + 1) of \(path) is not of the form key = value")
            }
            let (key, value): (String, String) = (
                String(line[..<sign]).trimmingWhiteSpace.lowercased(), Self.value(line[sign...].dropFirst())
            )
            let indent: Int = indented.prefix(while: \.isWhitespace).count
            if let outer = parent, indent > outer.indent {
                values?["\(outer.key).\(key)"] = value
            } else {
                parent = value.isEmpty ? (key, indent) : nil
                values?[key] = value.isEmpty ? nil : value
            }
        }
        return values
    }

    /// Drops a comment after the value, and quotes around it.
    private static func value(_ text: Substring) -> String {
        let comment: Substring.Index? = text.indices.dropFirst(2).first {
            "#;".contains(text[$0]) && text[text.index(before: $0)].isWhitespace
        }
        let value: String = String(text[..<(comment ?? text.endIndex)]).trimmingWhiteSpace
        let isQuoted: Bool = value.count >= 2 && value.first == value.last && (value.first == "\"" || value.first == "'")
        return isQuoted ? String(value.dropFirst().dropLast()) : value
    }
}
