// The one mask for secrets in settings, for logs, errors, and the debug pages, which need no login.

/// The flags of the member and of etcdctl whose values are secret or may contain a secret.
private let secretFlags: Set<String> = [
    "auth-jwt-token", "backup-command", "discovery", "discovery-password", "discovery-token", "discovery-user", "password", "user",
]

/// Flags for addresses, each with its scheme. People write credentials into them in forms whose end no parser finds.
private let addressFlags: [String: String] = [
    "backup-proxy": "http://", "backup-to": "s3://", "discovery-proxy": "http://", "distributed-tracing-address": "",
]

/// The mask that Go's library writes for a password in a URL.
private let mask = "xxxxx"

/// The value of a flag or of its variable, with `xxxxx` in place of a secret.
package func withoutSecrets(_ value: String, of flag: String) -> String {
    let isSecret: Bool = secretFlags.contains(flag) || addressFlags[flag].map { mayHaveCredentials(value, scheme: $0) } == true
    return isSecret && !value.isEmpty ? mask : withoutPasswords(value)
}

/// Whether an address has more than its scheme, a name or a path, and a port.
private func mayHaveCredentials(_ address: String, scheme: String) -> Bool {
    var rest: Substring = address.dropFirst(address.hasPrefix(scheme) ? scheme.count : 0)
    if let colon = rest.lastIndex(of: ":"), UInt16(rest[colon...].dropFirst()) != nil { rest = rest[..<colon] }
    return rest.contains(where: ":@?=".contains)
}

/// A command line with `xxxxx` in place of each secret.
package func withoutSecrets(_ arguments: [String]) -> [String] {
    var shown: [String] = []
    var rest: ArraySlice<String> = arguments[...]
    while let argument = rest.popFirst() {
        let parts = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let flag: String = argument.hasPrefix("-") ? String(parts[0].drop { $0 == "-" }) : ""
        if !secretFlags.contains(flag), addressFlags[flag] == nil {
            shown.append(withoutPasswords(argument))
        } else if parts.count == 2 {
            shown.append("\(parts[0])=\(withoutSecrets(String(parts[1]), of: flag))")
        } else {
            shown.append(argument)
            if let value = rest.popFirst() { shown.append(withoutSecrets(value, of: flag)) }
        }
        // A secret with blanks goes on in the next words if its quotes are missing.
        if secretFlags.contains(flag), rest.first?.hasPrefix("-") == false { return shown + rest.map { _ in mask } }
    }
    return shown
}

/// Masks the password of `scheme://user:password@host` in every URL of the text, and a private key that stands in place of its path.
package func withoutPasswords(_ text: String) -> String {
    // Each field of each log line passes here, and the search for one byte is much faster.
    guard text.utf8.contains(UInt8(ascii: "Y")), let start = text.utf8.firstRange(of: "PRIVATE KEY-----".utf8)?.upperBound else {
        return withoutURLPasswords(text)
    }
    return withoutURLPasswords(String(text[..<start])) + mask
}

private func withoutURLPasswords(_ text: String) -> String {
    guard text.utf8.contains(UInt8(ascii: "@")) else { return text }
    var output: [UInt8] = []
    var rest = Array(text.utf8)[...]
    let separator = Array("://".utf8)
    while let colon = rest.indices.first(where: { rest[$0...].starts(with: separator) }) {
        let start = colon + separator.count
        output += rest[..<start]
        let end = rest[start...].firstIndex { "/,?# \"\n".utf8.contains($0) } ?? rest.endIndex
        let authority = rest[start..<end]
        if let at = authority.lastIndex(of: UInt8(ascii: "@")), let password = authority[..<at].firstIndex(of: UInt8(ascii: ":")) {
            output += authority[...password]
            output += mask.utf8
            output += authority[at...]
        } else {
            output += authority
        }
        rest = rest[end...]
    }
    output += rest
    return String(decoding: output, as: UTF8.self)
}
