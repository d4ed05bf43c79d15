// cert check: says why members or clients would refuse a certificate, and how to repair it. `CertificateExamination` decides.

import EtcdBase
import EtcdCertificates
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdTransportSecurity

struct CertificateCheck {
    private enum Role: String, CaseIterable {
        case server, peer, client

        var usages: [ChainVerifier.Usage] { self == .peer ? [.server, .client] : self == .server ? [.server] : [.client] }
        var usageNames: String { usages.map { $0 == .server ? "serverAuth" : "clientAuth" }.joined(separator: ",") }
    }

    static let command = Command(
        "check", "<certificate file>", "Explains why a certificate would be refused, with the checks of a member",
        example: "  etcdutl cert check peer.crt --as=peer --key=peer.key --cacert=peer-ca.crt --hosts=m1.example.com --from=10.0.0.1",
        flags: [
            Flag(
                "as", nil, .string, "", "what the certificate is for: server (--cert-file), peer (--peer-cert-file) or client; required",
                choices: Role.allCases.map(\.rawValue)),
            Flag("cacert", nil, .string, "", "the file that the other side trusts (default: the system's authorities)"),
            Flag("key", nil, .string, "", "the certificate's key"),
            Flag("hosts", nil, .stringList, "", "the names and addresses under which others connect to a server or a peer"),
            Flag("from", nil, .string, "", "the IP address from which a peer connects; names are resolved on this machine"),
            Flag("crl-file", nil, .string, "", "the other side's --client-crl-file or --peer-crl-file"),
            Flag("allowed-cn", nil, .stringList, "", "the other side's --peer-cert-allowed-cn"),
            Flag(
                "allowed-hostname", nil, .stringList, "", "the other side's --client-cert-allowed-hostname or --peer-cert-allowed-hostname"),
            Flag("certificate-validity", nil, .duration, "168h", "warn if the certificate or its authority ends within this time"),
        ]
    ) { call in
        try exactly(1, call)
        try require(["as"], call)
        let findings = try CertificateCheck(call).findings()
        Terminal.out(try findings.text(format: call.string("write-out")))
        try findings.requireSuccess()
    }

    private let call: Invocation
    private let role: Role
    private let hosts: [String]
    private let source: IPAddress?
    private let now = CertificateCommands.now

    private init(_ call: Invocation) throws(CommandExit) {
        guard let role = Role(rawValue: call.string("as")) else { throw badArguments("--as must be server, peer or client") }
        if role == .client, call.changed.contains("hosts") {
            throw badArguments("--hosts is not for --as=client, because nobody connects to a client")
        }
        if role == .server, let flag = ["from", "crl-file"].first(where: call.changed.contains) {
            throw badArguments("--\(flag) is not for --as=server, because members check it only for incoming connections")
        }
        for flag in ["cacert", "key", "crl-file", "hosts"] where call.changed.contains(flag) && call.string(flag).isEmpty {
            throw badArguments("--\(flag) must not be empty")
        }
        self.call = call
        self.role = role
        hosts = call.list("hosts")
        for host in hosts {
            do { _ = try CertificateHost(host) } catch { throw badArguments("--hosts: \(error)") }
        }
        source = IPAddress(call.string("from"))
        if source == nil, call.changed.contains("from") { throw badArguments("--from must be an IP address") }
    }

    private func findings() -> [CheckFinding] {
        let path = call.arguments[0]
        let examination: CertificateExamination
        do {
            examination = try CertificateExamination(path: path, usages: role.usages)
        } catch {
            return [.failed("file", "\(error)", repair: "name a file with a certificate in PEM")]
        }
        let leaf = examination.leaf
        let omissions =
            CertificateFile.omissions(path: path, isTrusted: false)
            + CertificateFile.omissions(path: call.string("cacert"), isTrusted: true)
        let usage = finding("usage", "allows \(role.usageNames)", examination.checkUsage) {
            "reissue it with keyUsage=digitalSignature and extendedKeyUsage=\(role.usageNames)"
        }
        let dates = finding("dates", "valid until \(CertificateCommands.day(leaf.notAfter))", { try examination.checkDates(now: now) }) {
            now < leaf.notBefore ? "correct the clock of this machine, or of the one that issued it" : "reissue it"
        }
        return [.passed("file", "common name \(leaf.commonName.quoted), issued by \(leaf.issuerName.quoted)")]
            + omissions.map { .warned("file", $0, repair: "repair or remove this block, which members ignore") }
            + [key(examination), usage, dates] + authority(examination, after: [usage, dates]) + names(leaf) + restrictions(examination)
    }

    private func finding(_ name: String, _ success: String, _ check: () throws -> Void, repair: () -> String) -> CheckFinding {
        do { try check() } catch { return .failed(name, "\(error)", repair: repair()) }
        return .passed(name, success)
    }

    private func key(_ examination: CertificateExamination) -> CheckFinding {
        let path = call.string("key")
        if path.isEmpty { return .skipped("key", "name it with --key") }
        return finding("key", "\(path) fits", { try examination.check(keyFile: path) }) { "use the certificate's own key, or reissue both" }
    }

    /// - Parameter earlier: findings about the certificate alone. The search for a chain stops at their faults, too.
    private func authority(_ examination: CertificateExamination, after earlier: [CheckFinding]) -> [CheckFinding] {
        let path = call.string("cacert")
        let anchors: TrustAnchors, chain: [ParsedCertificate]
        do {
            anchors = path.isEmpty ? .system : try TrustAnchors(path: path)
        } catch {
            return [.failed("authority", "\(error)", repair: "correct --cacert")]
        }
        do {
            chain = try examination.verify(anchors, now: now)
        } catch {
            if let cause = earlier.first(where: { $0.message == "\(error)" }) {
                return [.skipped("authority", "repair the \(cause.check) first")]
            }
            let issuer = examination.leaf.issuerName.quoted
            var repair = "reissue it from a valid authority in \(path)"
            if path.isEmpty {
                repair = "name the file that the other side trusts with --cacert; this check has used the system's authorities"
            } else if (error as? CertificateError)?.kind == .missingIssuer {
                repair =
                    "\(path) lacks the issuer \(issuer). Use the right trusted file, append the intermediate certificates, or \(repair)"
            }
            return [.failed("authority", "\(error)", repair: repair)]
        }
        let ending = chain.filter { $0.notAfter - now <= call.duration("certificate-validity").components.seconds }
        return [.passed("authority", "trusted by " + (path.isEmpty ? "the system" : path))]
            + ending.map { .warned("dates", "\($0.commonName.quoted) ends on \(CertificateCommands.day($0.notAfter))", repair: "renew it") }
    }

    private func names(_ leaf: ParsedCertificate) -> [CheckFinding] {
        if role == .client { return [] }
        if hosts.isEmpty {
            let valid = leaf.dnsNames.map(\.quoted) + leaf.addresses.map(\.description)
            if !valid.isEmpty { return [.skipped("hosts", "it has \(valid.joined(separator: ", ")); compare with --hosts")] }
        }
        // A certificate without hosts fits none. Its owner most likely expects the common name to count.
        return (hosts.isEmpty ? [leaf.commonName] : hosts).map { host in
            finding("hosts", "valid for \(host)", { try leaf.check(host: host) }) { "reissue it with this host in subjectAltName" }
        }
    }

    /// The checks that depend on the other side's settings or on the network.
    private func restrictions(_ examination: CertificateExamination) -> [CheckFinding] {
        var findings: [CheckFinding] = []
        if let source {
            findings.append(
                finding("address", "may connect to a peer port from \(source)", { try examination.check(connectingFrom: source) }) {
                    "reissue it with \(source), or with a name that resolves to this address"
                })
        } else if role == .peer {
            findings.append(.skipped("address", "name the address from which the member connects with --from"))
        }
        let list = call.string("crl-file")
        if !list.isEmpty {
            findings.append(
                finding("revocation", "not in \(list)", { try examination.check(revocationListFile: list) }) {
                    "reissue it with a new key, or correct the list"
                })
        }
        let restrictions = [
            ("allowed-cn", AllowedNames(commonNames: call.list("allowed-cn"))),
            ("allowed-hostname", AllowedNames(hosts: call.list("allowed-hostname"))),
        ]
        for (flag, allowed) in restrictions where allowed != AllowedNames() {
            findings.append(
                finding(flag, "has an allowed name", { try examination.check(allowed) }) {
                    "it has none of the names \(call.string(flag)): reissue it with one, or allow its own"
                })
        }
        return findings
    }
}
