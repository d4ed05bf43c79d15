// The names for which an authority may issue certificates (RFC 5280, section 4.2.1.10), as Go interprets them.

import EtcdBase

struct NameConstraints: Sendable {
    /// The permitted or the excluded names. Domains are in lower case.
    private struct Subtrees: Sendable {
        var hosts: [ArraySlice<UInt8>] = []
        /// An address, followed by its mask.
        var networks: [ArraySlice<UInt8>] = []
        var mailboxes: [Mailbox] = []
        var emailDomains: [ArraySlice<UInt8>] = []
        var uriHosts: [ArraySlice<UInt8>] = []
        var unknownCount = 0

        var count: Int { hosts.count + networks.count + mailboxes.count + emailDomains.count + uriHosts.count + unknownCount }

        init(_ list: ArraySlice<DERElement>) throws {
            for subtree in list {
                let name = try subtree.inner(.sequence)
                switch name.tag {
                case AlternativeNames.dnsTag: hosts.append(try Self.domain(name))
                case AlternativeNames.addressTag: networks.append(try Self.network(name))
                case AlternativeNames.emailTag:
                    let text = try name.ascii(name.tag)
                    if !text.contains(UInt8(ascii: "@")) {
                        emailDomains.append(try Self.domain(name))
                    } else {
                        guard let mailbox = Mailbox(text) else { throw MalformedElement() }
                        mailboxes.append(mailbox)
                    }
                case AlternativeNames.uriTag:
                    let host = try Self.domain(name)
                    guard IPAddress(host.text) == nil else { throw MalformedElement() }
                    uriHosts.append(host)
                default: unknownCount += 1
                }
            }
        }

        private static func domain(_ name: DERElement) throws -> ArraySlice<UInt8> {
            let text = try name.ascii(name.tag)
            let bare = text.count > 1 && text.first == UInt8(ascii: ".") ? text.dropFirst() : text
            guard AlternativeNames.isDomain(bare) else { throw MalformedElement() }
            return text.inLowerCase
        }

        private static func network(_ name: DERElement) throws -> ArraySlice<UInt8> {
            let bytes = try name.content(name.tag)
            // A mask is a run of ones and then a run of zeros.
            let tail = bytes.suffix(bytes.count / 2).drop { $0 == 0xFF }
            let edge = tail.first ?? 0
            guard bytes.count == 8 || bytes.count == 32, edge.nonzeroBitCount + edge.trailingZeroBitCount == 8,
                tail.dropFirst().allSatisfy({ $0 == 0 })
            else { throw MalformedElement() }
            return bytes
        }
    }

    private let permitted: Subtrees, excluded: Subtrees

    /// Each name is compared with each constraint. This limit keeps an authority from making that expensive; no real one is near it.
    private static let comparisonsMax = 250_000

    /// Whether some constraints are about other forms of names, such as directory names. Those are not enforced.
    var hasUnknownForms: Bool { permitted.unknownCount + excluded.unknownCount > 0 }

    init(_ element: DERElement) throws {
        var fields = try element.children()
        permitted = try Subtrees(fields.next(if: .constructed(0))?.children(.constructed(0)) ?? [])
        excluded = try Subtrees(fields.next(if: .constructed(1))?.children(.constructed(1)) ?? [])
        guard fields.isEmpty, permitted.count + excluded.count > 0 else { throw MalformedElement() }
    }

    /// Checks the names of a certificate below the authority. If some names of a form are permitted, all others of that form are not.
    func check(_ names: AlternativeNames) throws(CertificateError) {
        guard names.count * (permitted.count + excluded.count) <= Self.comparisonsMax else { throw Self.refusal("too many constraints") }
        for address in names.addresses {
            // An IPv4 address in the form of IPv6 matches an IPv4 host, so it must not escape the exclusions of IPv4.
            let plain = IPAddress(bytes: Array(address))
            let short = plain?.bytes[...] ?? address
            try Self.judge(
                "IP address", plain?.description ?? "",
                isPermitted: permitted.networks.isEmpty || short == address && Self.covers(networks: permitted.networks, address),
                isExcluded: Self.covers(networks: excluded.networks, address) || Self.covers(networks: excluded.networks, short))
        }
        for host in names.hosts { try Self.judge("DNS name", domain: host, permitted.hosts, excluded.hosts) }
        for host in names.uriHosts {
            guard !host.isEmpty, IPAddress(host.text) == nil, !host.contains(where: { $0.isOne(of: "[:") }) else {
                throw Self.refusal("a URI without a host name cannot be matched against constraints")
            }
            try Self.judge("URI host", domain: host, permitted.uriHosts, excluded.uriHosts)
        }
        for email in names.emails {
            guard let mailbox = Mailbox(email) else { throw Self.refusal("cannot parse email address \(printable(email.text))") }
            let isOpen = permitted.mailboxes.isEmpty && permitted.emailDomains.isEmpty
            try Self.judge(
                "email address", email.text,
                isPermitted: isOpen || permitted.mailboxes.contains(mailbox) || Self.covers(permitted.emailDomains, mailbox.domain),
                isExcluded: excluded.mailboxes.contains(mailbox) || Self.touches(excluded.emailDomains, mailbox.domain))
        }
    }

    private static func judge(
        _ form: String, domain: ArraySlice<UInt8>, _ permitted: [ArraySlice<UInt8>], _ excluded: [ArraySlice<UInt8>]
    ) throws(CertificateError) {
        guard AlternativeNames.isDomain(domain) else { throw refusal("cannot parse \(form) \(printable(domain.text))") }
        let name = domain.inLowerCase
        try judge(form, domain.text, isPermitted: permitted.isEmpty || covers(permitted, name), isExcluded: touches(excluded, name))
    }

    private static func judge(_ form: String, _ name: String, isPermitted: Bool, isExcluded: Bool) throws(CertificateError) {
        if !isPermitted { throw refusal("\(form) \(printable(name)) is not permitted by any constraint") }
        if isExcluded { throw refusal("\(form) \(printable(name)) is excluded by a constraint") }
    }

    private static func refusal(_ reason: String) -> CertificateError {
        CertificateError("x509: a root or intermediate certificate is not authorized to sign for this name: \(reason)")
    }

    /// A domain covers itself and the names below it. With a dot in front, it covers only those below. An empty one covers all.
    private static func covers(_ domains: [ArraySlice<UInt8>], _ name: ArraySlice<UInt8>) -> Bool {
        domains.contains { domain in
            guard let first = domain.first else { return true }
            guard name.suffix(domain.count) == domain else { return false }
            return first == UInt8(ascii: ".") || (name.dropLast(domain.count).last ?? UInt8(ascii: ".")) == UInt8(ascii: ".")
        }
    }

    /// Whether a domain covers the name, or the name is a wildcard that may stand for one of the domains.
    private static func touches(_ domains: [ArraySlice<UInt8>], _ name: ArraySlice<UInt8>) -> Bool {
        func parent(_ name: ArraySlice<UInt8>) -> ArraySlice<UInt8> { name.drop { $0 != UInt8(ascii: ".") } }
        if covers(domains, name) { return true }
        let wanted = parent(name)
        return name.first == UInt8(ascii: "*") && !wanted.isEmpty && domains.contains { parent($0) == wanted }
    }

    private static func covers(networks: [ArraySlice<UInt8>], _ address: ArraySlice<UInt8>) -> Bool {
        networks.contains { network in
            network.count == 2 * address.count
                && zip(zip(network, address), network.suffix(address.count)).allSatisfy { pair, mask in (pair.0 ^ pair.1) & mask == 0 }
        }
    }
}
