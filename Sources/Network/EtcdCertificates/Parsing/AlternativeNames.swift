// The subject's alternative names (RFC 5280, section 4.2.1.6), and the forms of names that constraints apply to.

struct AlternativeNames: Sendable {
    /// The tags of `GeneralName`.
    static let emailTag = DERTag.primitive(1), dnsTag = DERTag.primitive(2), uriTag = DERTag.primitive(6), addressTag = DERTag.primitive(7)

    /// The whole extension; nil if it is missing.
    private(set) var encoded: ArraySlice<UInt8>?
    private(set) var hosts: [ArraySlice<UInt8>] = []
    /// Four or sixteen bytes each.
    private(set) var addresses: [ArraySlice<UInt8>] = []
    private(set) var emails: [ArraySlice<UInt8>] = []
    /// The host of each URI, without its port; empty if it has none.
    private(set) var uriHosts: [ArraySlice<UInt8>] = []

    var count: Int { hosts.count + addresses.count + emails.count + uriHosts.count }
    var isEmpty: Bool { count == 0 }

    init() {}

    init(_ element: DERElement) throws {
        encoded = element.encoded
        for name in try element.children() {
            switch name.tag {
            case Self.emailTag: emails.append(try name.ascii(name.tag))
            case Self.dnsTag: hosts.append(try name.ascii(name.tag))
            case Self.uriTag:
                let uri = try name.ascii(name.tag)
                guard let host = Self.host(ofURI: uri) else { throw CertificateError("x509: cannot parse URI \(printable(uri.text))") }
                uriHosts.append(host)
            case Self.addressTag:
                let address = try name.content(name.tag)
                guard address.count == 4 || address.count == 16 else {
                    throw CertificateError("x509: cannot parse IP address of length \(address.count)")
                }
                addresses.append(address)
            default: break
            }
        }
    }

    /// Whether a name is empty, or consists of labels of visible characters.
    static func isDomain(_ name: ArraySlice<UInt8>) -> Bool {
        name.isEmpty || name.allSatisfy { (0x21...0x7E).contains($0) } && !name.labels.contains { $0.isEmpty }
    }

    /// - Returns: nil if the URI is malformed (RFC 3986, section 3).
    private static func host(ofURI uri: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard !uri.contains(where: { $0 < 0x20 || $0 == 0x7F }) else { return nil }
        var rest = uri.prefix { !$0.isOne(of: "?#") }
        if let colon = rest.prefix(while: { !$0.isOne(of: "/") }).firstIndex(of: UInt8(ascii: ":")) {
            guard let first = rest[..<colon].first, first.isAlphanumericCode, !first.isDigitCode,
                rest[..<colon].allSatisfy({ $0.isAlphanumericCode || $0.isOne(of: "+-.") })
            else { return nil }
            rest = rest[(colon + 1)...]
        }
        guard rest.starts(with: "//".utf8) else { return [] }
        var host = rest.dropFirst(2).prefix { !$0.isOne(of: "/") }
        if let at = host.lastIndex(of: UInt8(ascii: "@")) {
            guard host[..<at].allSatisfy({ $0.isAlphanumericCode || $0.isOne(of: "-._:~!$&'()*+,;=%@") }) else { return nil }
            host = host[(at + 1)...]
        }
        guard isDomain(host), host.allSatisfy({ $0.isAlphanumericCode || $0.isOne(of: "-._~!$&'()*+,;=:[]<>\"%") }) else { return nil }
        // The only escape in a host is the one before the zone of an IPv6 address (RFC 6874).
        if let escape = host.firstIndex(of: UInt8(ascii: "%")) {
            guard host.first == UInt8(ascii: "["), host[escape...].starts(with: "%25".utf8),
                let end = host.lastIndex(of: UInt8(ascii: "]")),
                end > escape + 3, !host[(escape + 1)...].contains(UInt8(ascii: "%"))
            else { return nil }
        }
        guard host.last != UInt8(ascii: "]"), let colon = host.lastIndex(of: UInt8(ascii: ":")) else { return host }
        return host[(colon + 1)...].allSatisfy(\.isDigitCode) ? host[..<colon] : nil
    }
}

/// An email address (RFC 5321, section 4.1.2), without its quotes and escapes.
struct Mailbox: Sendable, Equatable {
    private(set) var local: [UInt8] = []
    /// In lower case.
    let domain: ArraySlice<UInt8>

    init?(_ address: ArraySlice<UInt8>) {
        let isQuoted = address.first == UInt8(ascii: "\"")
        var rest = address.dropFirst(isQuoted ? 1 : 0)
        var local: [UInt8] = []
        while true {
            guard var byte = rest.popFirst() else { return nil }
            if byte.isOne(of: isQuoted ? "\"" : "@") { break }
            if byte.isOne(of: "\\") {
                guard let escaped = rest.popFirst() else { return nil }
                byte = escaped
            } else if isQuoted ? byte.isOne(of: "\t") : !byte.isAlphanumericCode && !byte.isOne(of: "!#$%&'*+-/=?^_`{|}~.") {
                return nil
            }
            if byte == 0 || byte.isOne(of: "\n\r") { return nil }
            local.append(byte)
        }
        let isLocalValid = isQuoted ? rest.popFirst() == UInt8(ascii: "@") : !local[...].labels.contains { $0.isEmpty }
        guard isLocalValid, AlternativeNames.isDomain(rest) else { return nil }
        self.local = local
        domain = rest.inLowerCase
    }
}
