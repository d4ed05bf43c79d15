// AWS's Signature Version 4, as S3 takes it: the path is encoded once, and a hash of the body is signed.

import Crypto
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1

enum Signature {
    /// Percent-encodes all but the unreserved characters of RFC 3986.
    static func encoded(_ text: String, keepsSlashes: Bool = false) -> String {
        var result: String = ""
        for byte in text.utf8 {
            let character: Character = Character(Unicode.Scalar(byte))
            if byte < 0x80, character.isLetter || character.isNumber || "-._~".contains(character) || keepsSlashes && character == "/" {
                result.append(character)
            } else {
                result += "%" + [byte].hexDigits.uppercased()
            }
        }
        return result
    }

    /// In the order that the signature needs.
    static func query(_ parameters: [String: String]) -> String {
        parameters.map { (encoded($0), encoded($1)) }.sorted { $0 < $1 }.map { "\($0)=\($1)" }.joined(separator: "&")
    }

    static func hash(_ bytes: Bytes) -> String { bytes.withUnsafeBytes { SHA256.hash(data: $0).hexDigits } }

    /// Adds the headers of the signature, which covers all others.
    /// - Parameter request: has a `Host` header, an encoded path, and a query from `query`.
    static func sign(_ request: inout HTTPRequest, _ credentials: AWSCredentials, region: String, at time: WallTime) {
        let stamp: String = time.description.prefix(19).filter { $0 != "-" && $0 != ":" } + "Z"
        // As in AWS's own clients, a body with a signed MD5 is not hashed again if TLS protects it on the way.
        let isProtected: Bool = request.server.isSecure && request.headers.contains(name: "Content-MD5")
        let bodyHash: String = isProtected ? "UNSIGNED-PAYLOAD" : hash(request.body)
        request.headers.add(contentsOf: [("x-amz-content-sha256", bodyHash), ("x-amz-date", stamp)])
        if let token = credentials.token { request.headers.add(name: "x-amz-security-token", value: token) }
        let headers: [(name: String, value: String)] = request.headers.map { ($0.name.lowercased(), $0.value) }.sorted { $0.name < $1.name }
        let names: String = headers.map(\.name).joined(separator: ";")
        let lines: String = headers.map { "\($0.name):\($0.value.split(separator: " ").joined(separator: " "))\n" }.joined()
        let canonical: String = [request.method, request.path, request.query, lines, names, bodyHash].joined(separator: "\n")
        let scope: [String] = [String(stamp.prefix(8)), region, "s3", "aws4_request"]
        let text: String = ["AWS4-HMAC-SHA256", stamp, scope.joined(separator: "/"), hash(Bytes(canonical))].joined(separator: "\n")
        let signature: [UInt8] = (scope + [text]).reduce(Array(("AWS4" + credentials.secret).utf8)) { key, part in
            Array(HMAC<SHA256>.authenticationCode(for: Array(part.utf8), using: SymmetricKey(data: key)))
        }
        request.headers.add(
            name: "Authorization",
            value: "AWS4-HMAC-SHA256 Credential=\(([credentials.keyID] + scope).joined(separator: "/")), SignedHeaders=\(names), "
                + "Signature=\(signature.hexDigits)")
    }
}
