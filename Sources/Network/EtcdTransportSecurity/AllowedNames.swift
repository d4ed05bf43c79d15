// Restricts which certificates are accepted, among those that a trusted authority has issued.

import EtcdCertificates

/// The names that `--peer-cert-allowed-cn` and similar flags allow. Both sides of a connection between members check them.
package struct AllowedNames: Sendable, Equatable {
    /// The certificate's subject must have one of these common names. If the list is empty, any common name is allowed.
    package var commonNames: [String]
    /// The certificate must be valid for one of these host names or addresses. If the list is empty, any host is allowed.
    package var hosts: [String]

    package init(commonNames: [String] = [], hosts: [String] = []) {
        self.commonNames = commonNames
        self.hosts = hosts
    }

    /// - Throws: etcd's error message, which is the same for the certificates of both sides.
    func check(_ certificate: ParsedCertificate) throws {
        // The bytes are compared, because Swift's strings treat different spellings of a character as equal.
        let hasAllowedName = commonNames.isEmpty || commonNames.contains { $0.utf8.elementsEqual(certificate.commonName.utf8) }
        let hasAllowedHost = hosts.isEmpty || hosts.contains { certificate.isValid(forHost: $0) }
        if !hasAllowedName || !hasAllowedHost { throw TLSError("client certificate authentication failed") }
    }
}
