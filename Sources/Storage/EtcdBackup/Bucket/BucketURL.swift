// The place of a backup in a bucket: `s3://BUCKET/PREFIX`.

package struct BucketURL: Sendable, Hashable, CustomStringConvertible {
    /// Why a URL is refused. The text follows the name of a flag, and leaves the URL out, which can have a password.
    package struct Problem: Error, Sendable, Equatable {
        package let text: String
    }

    /// A key has at most 1,024 bytes, and the name of a file about a hundred.
    private static let prefixBytesMax: Int = 900

    package let bucket: String
    /// Empty, or with a slash at its end.
    package let prefix: String

    /// Whether the text has a scheme. As a path, it would name a local directory such as `s3:`.
    package static func isURL(_ text: String) -> Bool {
        let scheme: Substring = text.prefix { $0 != ":" && $0 != "/" }
        return !scheme.isEmpty && text.dropFirst(scheme.count).utf8.starts(with: "://".utf8)
    }

    /// - Returns: nil if the text is a path.
    package init?(_ text: String) throws(Problem) {
        guard Self.isURL(text) else { return nil }
        let scheme: Substring = text.prefix { $0 != ":" }
        guard scheme.lowercased() == "s3" else {
            throw Problem(
                text: "must be a directory or s3://BUCKET/PREFIX, not a URL with \(scheme)://. For another server that speaks S3's "
                    + "protocol, set AWS_ENDPOINT_URL")
        }
        let rest: Substring.UTF8View = text.dropFirst(scheme.count).utf8.dropFirst(3)
        let parts: [String] = rest.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
        guard let name = parts.first, rest.first != UInt8(ascii: "/") else {
            throw Problem(text: "names no bucket: write s3://BUCKET/PREFIX")
        }
        // Ceph has `TENANT:BUCKET`. A port or a password must not pass for that.
        let halves = name.split(separator: ":", omittingEmptySubsequences: false)
        let signs = halves.count == 2 && !halves[1].allSatisfy(\.isNumber) && !text.contains("@") ? ".-_:" : ".-_"
        guard name.utf8.count <= 255, name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || signs.contains($0)) }),
            name.first != "."
        else {
            throw Problem(
                text: "has no valid name of a bucket. Credentials belong in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and a server's "
                    + "address in AWS_ENDPOINT_URL")
        }
        (bucket, prefix) = (name, parts.dropFirst().map { $0 + "/" }.joined())
        if prefix.utf8.contains(UInt8(ascii: "?")) { throw Problem(text: "takes no query: set AWS_REGION and AWS_ENDPOINT_URL") }
        // Servers and proxies differ in what they make of these.
        if parts.contains(where: { $0 == "." || $0 == ".." }) || prefix.utf8.contains(where: { $0 < 0x20 || $0 == 0x7f }) {
            throw Problem(text: "has a control character in its prefix, or a part that is . or ..")
        }
        if prefix.utf8.count > Self.prefixBytesMax { throw Problem(text: "has a prefix of more than \(Self.prefixBytesMax) bytes") }
    }

    package var description: String { "s3://" + String(decoding: "\(bucket)/\(prefix)".utf8.dropLast(), as: UTF8.self) }
}
