// Compares a certificate with the host that was dialled (RFC 6125). A name matches only DNS names, and an address only IP addresses.
// Neither the common name nor the address behind a name counts: whoever controls DNS could otherwise choose the certificate.

package import EtcdBase

extension ParsedCertificate {
    package var dnsNames: [String] { extensions.names.hosts.map(\.text) }
    package var addresses: [IPAddress] { extensions.names.addresses.compactMap { IPAddress(bytes: Array($0)) } }

    /// The address that a host stands for, which may be in brackets and have a zone; nil for a name.
    static func address(of host: String) -> IPAddress? {
        guard !host.utf8.contains(0) else { return nil }
        let bare = HostPort.withoutBrackets(host)[...]
        return IPAddress(String(bare.contains(":") ? bare.prefix { $0 != "%" } : bare))
    }

    package func isValid(forHost host: String) -> Bool {
        if let address = Self.address(of: host) { return addresses.contains(address) }
        let name = ArraySlice(host.utf8).inLowerCase
        let labels = (name.last == UInt8(ascii: ".") ? name.dropLast() : name).labels
        let isWellFormed = labels.allSatisfy(Self.isLabel)
        return extensions.names.hosts.contains { given in
            let pattern = given.inLowerCase
            if pattern == name { return pattern.contains { $0 != UInt8(ascii: ".") } }
            // A wildcard is the whole first label, and stands for exactly one.
            let parts = pattern.labels
            return isWellFormed && (parts == labels || parts.count > 1 && parts[0].text == "*" && parts.dropFirst() == labels.dropFirst())
        }
    }

    /// Underscores are not allowed in host names, but Docker Compose makes such names, and Go accepts them.
    private static func isLabel(_ label: ArraySlice<UInt8>) -> Bool {
        !label.isEmpty && label.first != UInt8(ascii: "-") && label.allSatisfy { $0.isAlphanumericCode || $0.isOne(of: "-_") }
    }

    /// - Throws: a sentence that says for which hosts the certificate is valid instead.
    package func check(host: String) throws(CertificateError) {
        if isValid(forHost: host) { return }
        let isAddress = Self.address(of: host) != nil
        let (valid, wanted) = (isAddress ? addresses.map(\.description) : dnsNames.map(printable), printable(host))
        if !valid.isEmpty {
            let list = valid.count > Self.listedMax ? "\(valid.count) other hosts" : valid.joined(separator: ", ")
            throw CertificateError("x509: certificate is valid for \(list), not \(wanted)")
        }
        if isAddress { throw CertificateError("x509: cannot validate certificate for \(wanted) because it doesn't contain any IP SANs") }
        if extensions.names.encoded == nil, commonName.lowercased() == host.lowercased() {
            throw CertificateError("x509: certificate relies on legacy Common Name field, use SANs instead")
        }
        throw CertificateError("x509: certificate is not valid for any names, but wanted to match \(wanted)")
    }

    /// A message lists at most this many hosts, so that a stranger's certificate cannot fill the log.
    private static let listedMax = 20
}
