// The origin of a web page, as browsers send it in the field `Origin`, and as people write it in `--cors`.

package struct WebOrigin: Sendable, Hashable {
    private static let defaultPorts: [String: UInt16] = ["http": 80, "https": 443, "ws": 80, "wss": 443]

    package let scheme: String
    /// In lower case and without brackets. An IP address has its canonical form.
    package let host: String
    /// Nil for the default port of the scheme, which browsers leave out.
    package let port: UInt16?

    /// Reads `scheme://host[:port][/]`. Returns nil for any other text, such as the `null` of a sandboxed page or a local file.
    package init?(_ text: String) {
        let lowered: String = text.lowercased()
        scheme = String(lowered.prefix { $0 != ":" })
        let rest: Substring = lowered.dropFirst(scheme.count)
        guard !scheme.isEmpty, rest.hasPrefix("://") else { return nil }
        guard let split = HostPort(rest.dropFirst(3).dropLast(rest.hasSuffix("/") ? 1 : 0)), split.portText == nil || split.port != nil
        else {
            return nil
        }
        let name: String = split.host
        if split.isBracketed {
            guard let address = IPAddress(name) else { return nil }
            host = address.description
        } else {
            guard !name.isEmpty, name.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }) else { return nil }
            host = name
        }
        port = split.port == Self.defaultPorts[scheme] ? nil : split.port
    }
}
